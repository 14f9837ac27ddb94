//! Observes two-phase commits through the trace events of their coordinators, so that faults can be aimed at them.

use std::sync::LazyLock;

use tokio::sync::watch::Sender;

/// For each phase, the machine that has completed it last.
static COORDINATORS: LazyLock<[Sender<usize>; 2]> = LazyLock::new(Default::default);

/// The channel for the events of a tracing target, if they mark a phase.
pub(crate) fn channel(target: &str) -> Option<&'static Sender<usize>> {
    ["mnemon::prepared", "mnemon::decided"]
        .iter()
        .position(|known| *known == target)
        .map(|phase| &COORDINATORS[phase])
}

/// Waits until a transaction is prepared or decided, and returns its coordinator.
pub(crate) async fn next(is_decided: bool) -> usize {
    let mut coordinator = COORDINATORS[usize::from(is_decided)].subscribe();
    // The sender is never dropped.
    drop(coordinator.changed().await);
    *coordinator.borrow()
}
