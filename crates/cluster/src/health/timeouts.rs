//! Raises an alarm if requests keep timing out on this node.
//!
//! On a congested network, every group can have a leader and make progress while no request completes in time, so
//! the checks in `outages.rs` find nothing.

use std::time::Duration;

use mnemon_api::{Alarm, Severity};
use tokio::time::Instant;

use super::Health;
use crate::network::group_links::GroupCopy;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a timeout counts as recent. This exceeds the default request timeout, so that a client that keeps
/// retrying always has a recent one.
const RECENT: Duration = Duration::from_secs(8);
/// How long there must be recent timeouts. This exceeds `RECENT`, so that a single timeout raises no alarm.
const ALARM_AFTER: Duration = Duration::from_secs(10);

impl Health {
    /// Updates [`Self::timeouts`] until the node stops.
    pub(crate) async fn watch_timeouts(self) {
        let mut since = None;
        loop {
            mnemon_platform::next_round(CHECK_EVERY).await;
            since = self.is_timing_out().then(|| since.unwrap_or_else(Instant::now));
            *self.timeouts.lock() = since.is_some_and(|since| since.elapsed() >= ALARM_AFTER).then(alarm);
        }
    }

    /// Whether a request has recently timed out. `false` while a node is absent, which has its own alarm.
    fn is_timing_out(&self) -> bool {
        let is_recent = |copy: &GroupCopy| copy.member.since_timeout().is_some_and(|since| since < RECENT);
        self.peers.absent().is_empty() && self.copies.all().iter().any(is_recent)
    }
}

fn alarm() -> Alarm {
    Alarm {
        name: "timeouts".to_owned(),
        severity: Severity::Critical,
        text: "requests for replicated tables keep timing out on this node, although it is connected to all \
             other nodes"
            .to_owned(),
        cure: "Check the bandwidth between the nodes, and their disks and CPUs. Reduce the load, or cancel \
             table changes; `mnemon ctl changes` lists them."
            .to_owned(),
        ..Alarm::default()
    }
}
