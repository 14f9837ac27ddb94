//! Finds the entries that stay due while no other node works on them. Their owner may lack a quorum, run older code, or see other owners.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures_util::future::join_all;
use mnemon::Term;
use tokio::time::Instant;

use crate::entry::EntryId;
use crate::routing;
use crate::service::Service;
use crate::wire::{Origin, Request, Response};

/// How long another node's entry may stay due before this node asks about it.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(3);
const INQUIRY_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of entries that are watched at a time.
const MAX_WATCHED: usize = 4_096;

/// When each watched entry was first seen to be due.
#[derive(Default)]
pub(crate) struct Takeover {
    seen: HashMap<EntryId, Instant>,
    /// The entries that the current pass has not reached. They keep their places, so that each entry gets its turn.
    awaited: HashMap<EntryId, Instant>,
}

impl Takeover {
    /// Starts a pass over all due entries. Those that it does not report are forgotten.
    pub(crate) fn begin_full_pass(&mut self) {
        self.awaited.extend(self.seen.drain());
    }

    /// Reports a due entry of another node, and returns whether it has waited for too long.
    pub(crate) fn is_overdue(&mut self, id: &EntryId, now: Instant) -> bool {
        let since = self.awaited.remove(id).unwrap_or(now);
        let is_overdue = now - since >= TAKE_OVER_AFTER;
        if !is_overdue && self.seen.len() + self.awaited.len() < MAX_WATCHED {
            self.seen.insert(id.clone(), since);
        }
        is_overdue
    }

    pub(crate) fn end_pass(&mut self) {
        self.awaited = HashMap::new();
    }
}

/// Returns those of the overdue entries on whose keys no node of a higher rank is working. Any node may claim an effect.
pub(crate) async fn abandoned(service: &Service, mut overdue: Vec<EntryId>) -> Vec<EntryId> {
    let members = &routing::members(service);
    let is_busy = async |key: Term| {
        let hash = routing::hash(service, &key);
        let request = Request { key, message: Term::nil(), origin: Origin::Inquiry, sent_ms: 0 };
        let own_rank = routing::rank(service.node.name(), hash);
        let higher = members.iter().filter(|member| routing::rank(member.node(), hash) > own_rank);
        let responses = join_all(higher.map(|member| member.call_within(&request, INQUIRY_TIMEOUT))).await;
        responses.iter().any(|response| matches!(response, Ok(Response::Blocked(_)))).then_some(request.key)
    };
    let mut seen = HashSet::new();
    let keys =
        overdue.iter().filter(|id| !id.is_effect() && seen.insert(id.key())).map(|id| id.key().clone());
    let busy = HashSet::<Term>::from_iter(
        join_all(keys.map(is_busy).collect::<Vec<_>>()).await.into_iter().flatten(),
    );
    overdue.retain(|id| !busy.contains(id.key()));
    overdue
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_entry_is_tried_even_if_more_stay_due_than_can_be_watched() {
        let entries =
            Vec::from_iter((0..3 * MAX_WATCHED).map(|n| EntryId::timer(Term::from("key"), &n.to_string())));
        let (mut takeover, mut tried, start) = (Takeover::default(), HashSet::new(), Instant::now());
        for second in 0..15 {
            let now = start + Duration::from_secs(second);
            takeover.begin_full_pass();
            tried.extend(entries.iter().filter(|id| takeover.is_overdue(id, now)));
            takeover.end_pass();
            assert!(takeover.seen.len() <= MAX_WATCHED);
            assert_eq!(tried.is_empty(), now - start < TAKE_OVER_AFTER);
        }
        assert_eq!(tried.len(), entries.len());
    }
}
