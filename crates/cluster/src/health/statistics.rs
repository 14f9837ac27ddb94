//! Measurements of this node's part in replication.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_api::{Lag, Replication};
use mnemon_control::JobLog as _;
use mnemon_disc::log::LogStatistics;
use mnemon_replica::RaftReplica;
use mnemon_store::GroupId;

use super::status::ClusterStatus;

/// The sums of the counters of several replicas.
#[derive(Clone, Default)]
pub(crate) struct ReplicaTotals {
    logs: LogStatistics,
    elections_won: u64,
    entries: u64,
}

impl ReplicaTotals {
    pub(crate) fn add(&mut self, replica: &RaftReplica) {
        self.logs.add(&replica.log_statistics());
        self.elections_won += replica.elections_won();
        self.entries += replica.entries_built();
    }
}

impl ClusterStatus {
    /// The counters of the logs of all replicas that this node has had since it started.
    pub fn log_statistics(&self) -> LogStatistics {
        self.copies.totals().logs
    }

    /// This node's replication metrics.
    pub fn replication(&self) -> Replication {
        let ReplicaTotals { elections_won, entries, .. } = self.copies.totals();
        let mut report = Replication {
            elections_won,
            entries,
            messages: self.peers.links().writes(),
            forwarded: self.controller.services.traffic.sent.load(Relaxed),
            received: self.controller.services.traffic.received.load(Relaxed),
            ..Replication::default()
        };
        let mut lags = BTreeMap::new();
        for copy in self.copies.all() {
            let (replica, leader) = (&copy.member, copy.member.leader());
            if copy.links.group() == GroupId::MAIN {
                let jobs = replica.jobs();
                let jobs = jobs.borrow();
                (report.jobs, report.jobs_submitted) = (jobs.unfinished().count() as u64, jobs.submitted());
                report.has_quorum = leader.is_some();
            } else if self.catalog.directory().tables_of_group(copy.links.group()).is_empty() {
                continue;
            }
            report.replicas += 1;
            report.leaderless += u64::from(leader.is_none());
            if leader == Some(replica.membership().member) {
                report.leaders += 1;
                add_lags(replica, &mut lags);
            }
        }
        Replication { lags: lags.into_values().collect(), ..report }
    }
}

fn add_lags(leader: &RaftReplica, worst: &mut BTreeMap<u128, Lag>) {
    let (lags, status) = (leader.follower_lags(), leader.status());
    for member in status.borrow().members.iter().filter(|member| member.number != leader.membership().member)
    {
        let lag = lags.get(&member.number).copied().unwrap_or_default();
        let worst =
            worst.entry(member.node).or_insert_with(|| Lag { node: member.name.clone(), ..Lag::default() });
        (worst.entries, worst.ms) = (worst.entries.max(lag.entries), worst.ms.max(lag.ms));
    }
}
