//! No task panics, and no node stops making progress or sends an invalid message. `cluster.rs` reports nodes that
//! exit with an error.

use std::backtrace::Backtrace;
use std::time::Duration;

use super::Invariant;
use crate::timeline;

/// How long one tick may take in real time. The last tick of a run checks the whole history.
const TICK_WITHIN: Duration = Duration::from_secs(45);

/// Makes a panic on any thread end the run, even if a supervisor would have caught it, and starts a watchdog
/// for deadlocks and endless loops.
pub(crate) fn watch() {
    std::panic::set_hook(Box::new(|panic| {
        timeline::note("panic", Backtrace::force_capture());
        Invariant::NoCrashes.violated(None, panic.to_string());
    }));
    #[expect(clippy::disallowed_methods, reason = "the watchdog runs outside of the simulation")]
    std::thread::spawn(|| {
        let mut last_ms = None;
        loop {
            std::thread::sleep(TICK_WITHIN);
            let now_ms = Some(timeline::with_report(|report| report.simulated_ms));
            if std::mem::replace(&mut last_ms, now_ms) == now_ms {
                Invariant::NoCrashes.violated(None, "a node is deadlocked or in an endless loop".to_owned());
            }
        }
    });
}

/// The simulated network corrupts nothing, so an invalid message is a fault of its sender.
pub(crate) fn check_log(event: &tracing::Metadata<'_>, line: &str) {
    if event.name() == "invalid_message" {
        Invariant::NoCrashes.violated(None, line.to_owned());
    }
}
