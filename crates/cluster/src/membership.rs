//! Founds, joins and leaves a cluster.

pub(crate) mod changes;
pub(crate) mod disposable;
pub(crate) mod format_level;
pub(crate) mod founding;
pub(crate) mod hash_seed;
pub(crate) mod joining;
pub(crate) mod last_copies;
pub(crate) mod leave_job;
pub(crate) mod leaving;
pub(crate) mod outdated;
pub(crate) mod registration;
pub(crate) mod rejoining;
pub(crate) mod renewal;
pub(crate) mod replacement;
pub(crate) mod standing;
pub(crate) mod stopping;

use tokio::sync::watch;

/// The node's membership state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Still joining, with the reason for the wait.
    Entering(String),
    /// The node is a member and has loaded its tables.
    In,
    /// Joining failed permanently.
    Refused(String),
    /// The node was removed while it was down or unreachable.
    Removed(String),
    /// The node has left the cluster.
    Left,
}

/// Publishes a new state. `Removed` and `Left` are final and are never overwritten.
pub(crate) fn announce(state_sender: &watch::Sender<State>, state: State) {
    state_sender.send_if_modified(|known| {
        let is_new = !matches!(known, State::Removed(_) | State::Left) && *known != state;
        if is_new {
            *known = state;
        }
        is_new
    });
}
