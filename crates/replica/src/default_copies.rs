//! The main group's record of where tables are placed if their definition does not say.

use mnemon_store::StoreError;
use serde::{Deserialize, Serialize};

use crate::entry::Body;
use crate::members::MemberId;
use crate::raft_replica::RaftReplica;

/// The default placement of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultCopies {
    /// The placement, in its text form.
    pub placement: String,
    /// The highest member ID when an operator chose it, or 0 if the cluster was founded with it.
    pub last_member: MemberId,
}

impl RaftReplica {
    /// The default placement. A cluster that an earlier version has founded has none until one is set.
    #[must_use]
    pub fn default_copies(&self) -> Option<DefaultCopies> {
        self.shared.default_copies.borrow().clone()
    }

    /// Sets the default placement. Needs [level 19](mnemon_control::FormatLevel::SAFE_DEFAULTS).
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub async fn set_default_copies(&self, placement: String) -> Result<(), StoreError> {
        debug_assert!(
            self.shared.status.borrow().level >= mnemon_control::FormatLevel::SAFE_DEFAULTS,
            "`DefaultCopies` is proposed before its format level is committed"
        );
        self.propose_and_wait(&Body::DefaultCopies(placement)).await
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_postcard::<super::DefaultCopies>("default_copies");
    }
}
