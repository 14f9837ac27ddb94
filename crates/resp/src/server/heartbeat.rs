//! The server's heartbeat: updates the coarse clock, checks memory and enforces client timeouts.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::MissedTickBehavior;

use crate::host::Host;

/// Interval between clock updates and memory checks.
const BEAT: Duration = Duration::from_millis(100);
/// Number of beats between client checks.
const CHECK_CLIENTS_EVERY: u32 = 10;

/// Runs the heartbeat indefinitely.
pub(super) async fn beat(host: Arc<Host>) {
    let mut ticks = tokio::time::interval(BEAT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut left = CHECK_CLIENTS_EVERY;
    loop {
        ticks.tick().await;
        host.beat();
        left -= 1;
        if left == 0 {
            left = CHECK_CLIENTS_EVERY;
            host.check_clients();
        }
    }
}
