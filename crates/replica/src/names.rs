//! Global names, replicated by the main group. Each is held by one member at a time.
//!
//! Invariant: a name has at most one holder. The holder keeps checking that it can reach a quorum, and stops
//! the named process after [`NAME_LEASE`] without one. The leader releases the name only
//! after [`NAME_RELEASE_TIMEOUT`]. A member loses its names when it stops, leaves or restarts.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use mnemon_store::StoreError;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::entry::{Body, Proposer};
use crate::members::MemberId;
use crate::proposals::Answer;
use crate::raft_replica::{RaftReplica, ended};

/// How long a holder may keep its names without reaching a quorum, measured from the start of its last
/// successful check.
pub const NAME_LEASE: Duration = Duration::from_secs(6);
/// How long a member must be silent before the leader releases its names.
pub(crate) const NAME_RELEASE_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of names. They are all in the snapshot metadata that a new member must receive first.
pub const NAMES_MAX: usize = 65_536;

/// A member's claim to a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    by: Proposer,
    number: u64,
}

impl Claim {
    /// The member that has the name.
    #[must_use]
    pub fn member(&self) -> MemberId {
        self.by.member
    }

    /// A sequence number that increases across all claims.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }
}

/// All names that are taken.
pub type Names = BTreeMap<String, Claim>;

/// A change to the names. Only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NameChange {
    /// Claims a name for the proposer.
    Take(String),
    /// Releases one claim.
    Free { name: String, claim: u64 },
    /// Releases a silent member's claims up to number `up_to`.
    FreeAll { member: MemberId, up_to: u64 },
}

/// The replicated state of the names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claims {
    names: Names,
    /// Total number of claims ever made.
    made: u64,
}

impl Claims {
    pub(crate) fn names(&self) -> &Names {
        &self.names
    }

    /// Whether this member has names.
    pub(crate) fn has(&self, member: MemberId) -> bool {
        self.names.values().any(|claim| claim.by.member == member)
    }

    pub(crate) fn made(&self) -> u64 {
        self.made
    }

    /// Applies a change. Returns the name's resulting claim and whether it is new, or `None` for a release or
    /// when the name limit is reached.
    pub(crate) fn change(
        &mut self,
        change: NameChange,
        by: Proposer,
        publisher: &watch::Sender<Names>,
    ) -> Option<(Claim, bool)> {
        match change {
            NameChange::Take(name) => {
                if let Some(held) = self.names.get(&name) {
                    return Some((*held, false));
                }
                if self.names.len() >= NAMES_MAX {
                    return None;
                }
                self.made += 1;
                let claim = Claim { by, number: self.made };
                publisher.send_modify(|names| {
                    names.insert(name.clone(), claim);
                });
                let earlier = self.names.insert(name, claim);
                debug_assert!(earlier.is_none(), "a name has at most one holder");
                Some((claim, true))
            }
            NameChange::Free { name, claim } => {
                if self.names.get(&name).is_some_and(|held| held.number == claim) {
                    self.names.remove(&name);
                    publisher.send_modify(|names| {
                        names.remove(&name);
                    });
                }
                None
            }
            NameChange::FreeAll { member, up_to } => {
                self.free(publisher, |claim| claim.by.member == member && claim.number <= up_to);
                None
            }
        }
    }

    /// Releases the names of a member that was removed or has restarted.
    pub(crate) fn release_member_names(&mut self, member: MemberId, publisher: &watch::Sender<Names>) {
        self.free(publisher, |claim| claim.by.member == member);
    }

    fn free(&mut self, publisher: &watch::Sender<Names>, is_free: impl Fn(&Claim) -> bool) {
        let held = self.names.len();
        self.names.retain(|_, claim| !is_free(claim));
        if self.names.len() < held {
            publisher.send_modify(|names| names.retain(|_, claim| !is_free(claim)));
        }
    }
}

impl RaftReplica {
    /// Watches the names and their holders. Only the main group has names.
    #[must_use]
    pub fn names(&self) -> watch::Receiver<Names> {
        self.shared.names.subscribe()
    }

    /// Claims a name for this member if it is free. Returns the name's resulting claim and whether it is new,
    /// or `None` if there are already [`NAMES_MAX`] names.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn take_name(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<(Claim, bool)>, StoreError>> + Send + use<> {
        self.propose_name_change(NameChange::Take(name.to_owned()))
    }

    /// Releases a name.
    ///
    /// # Errors
    /// As [`take_name`](Self::take_name).
    pub fn free_name(
        &self,
        name: &str,
        claim: u64,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let freed = self.propose_name_change(NameChange::Free { name: name.to_owned(), claim });
        async move { freed.await.map(drop) }
    }

    /// Releases the names that this member held before it restarted.
    ///
    /// # Errors
    /// As [`take_name`](Self::take_name).
    pub async fn free_earlier_names(&self) -> Result<(), StoreError> {
        let own = self.shared.proposals.lock().proposer();
        let is_earlier = |claim: &Claim| claim.by.member == own.member && claim.by.start < own.start;
        if self.shared.names.borrow().values().any(is_earlier) {
            // The first proposal after a restart releases the claims of earlier starts.
            self.confirm_members().await?;
        }
        Ok(())
    }

    fn propose_name_change(
        &self,
        change: NameChange,
    ) -> impl Future<Output = Result<Option<(Claim, bool)>, StoreError>> + Send + use<> {
        let proposed = self.propose(self.applied(), &Body::Name(change));
        async move {
            match proposed?.await {
                Ok(Answer::Name(claim)) => Ok(claim),
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_holder_until_its_claim_ends() {
        let (mut claims, publisher) = (Claims::default(), watch::Sender::new(Names::new()));
        let by = |member, start| Proposer { member, start };
        let mut change =
            |change, by| claims.change(change, by, &publisher).map(|(held, is_new)| (held.by, is_new));
        let take = || NameChange::Take("counter".to_owned());
        assert_eq!(change(take(), by(MemberId(2), 1)), Some((by(MemberId(2), 1), true)));
        assert_eq!(
            change(take(), by(MemberId(2), 1)),
            Some((by(MemberId(2), 1), false)),
            "a node has a name once"
        );
        assert_eq!(change(take(), by(MemberId(3), 1)), Some((by(MemberId(2), 1), false)));
        change(NameChange::Free { name: "counter".to_owned(), claim: 1 }, by(MemberId(2), 1));
        assert_eq!(change(take(), by(MemberId(3), 1)), Some((by(MemberId(3), 1), true)));
        change(NameChange::Free { name: "counter".to_owned(), claim: 1 }, by(MemberId(2), 1));
        change(NameChange::FreeAll { member: MemberId(3), up_to: 1 }, by(MemberId(1), 1));
        assert_eq!(
            change(take(), by(MemberId(2), 1)),
            Some((by(MemberId(3), 1), false)),
            "those were earlier claims"
        );
        claims.release_member_names(MemberId(3), &publisher);
        assert!(claims.names().is_empty());
        assert_eq!(*publisher.borrow(), *claims.names());
    }

    #[test]
    fn the_number_of_names_is_limited() {
        let (mut claims, publisher) = (Claims::default(), watch::Sender::new(Names::new()));
        let mut take = |name: usize| {
            claims.change(
                NameChange::Take(name.to_string()),
                Proposer { member: MemberId(1), start: 1 },
                &publisher,
            )
        };
        assert!((0..NAMES_MAX).all(|name| take(name).is_some()));
        assert_eq!(take(NAMES_MAX), None);
        assert!(take(0).is_some(), "a name that is held is still reported");
    }
}
