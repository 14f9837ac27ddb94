//! The workload on a connection's order: one client sends a pipeline of writes, and another reads its rows meanwhile.

use std::cell::Cell;
use std::time::Duration;

use super::TableClient;
use super::rows::{number_in, write_command};
use crate::client::Failure;
use crate::invariants::connection_order::Pipeline;
use crate::timeline;

/// The number of writes in a pipeline.
const WRITES: usize = 5;
/// The most times that its rows are read.
const READS: usize = 8;

impl TableClient {
    /// Writes new rows to this table and to the strong replicated tables of records.
    pub(super) async fn send_pipeline(&mut self) -> Result<(), Failure> {
        let cluster = self.cluster.clone();
        let is_shared = |index: usize| {
            let table = &cluster.tables[index];
            table.home().is_none() && !table.is_eventual() && table.is_served_by(self.client.node)
        };
        let may_join = |other: &usize| {
            *other == self.table
                || is_shared(self.table) && is_shared(*other) && cluster.tables[*other].database().is_none()
        };
        let tables = Vec::from_iter((0..cluster.tables.len()).filter(may_join));
        let other_node = cluster.running_member(self.random.index(cluster.nodes.len()));
        let can_read = is_shared(self.table) && !cluster.nodes[other_node].may_leave.get();
        let mut reader =
            Self::new(&cluster, self.table, if can_read { other_node } else { self.client.node });

        let row = |_| (self.random.pick(&tables), format!("ordered{}", cluster.history.new_value()));
        let rows = Vec::from_iter((0..WRITES).map(row));
        let eras = Vec::from_iter(rows.iter().map(|(table, _)| (*table, cluster.tables[*table].era())));
        let write = |(table, key): &(usize, String)| write_command(&cluster.tables[*table], key, 1, 0);
        let (commands, is_over) = (Vec::from_iter(rows.iter().map(write)), Cell::new(false));
        let writes = async {
            let results = self.client.pipeline(&commands).await;
            is_over.set(true);
            results
        };
        let reads = async {
            let mut states = Vec::new();
            for _ in (0..READS).take_while(|_| !is_over.get()) {
                tokio::time::sleep(Duration::from_millis(reader.random.below(20))).await;
                if let Ok(replies) = reader.read_together(&rows).await {
                    states.push(replies.iter().map(|reply| number_in(reply).is_some()).collect());
                }
            }
            states
        };
        let (results, states) = tokio::join!(writes, reads);
        let acknowledged = results.iter().map(Result::is_ok).collect();
        let pipeline = Pipeline { commands, eras, acknowledged, states, end: timeline::now() };
        cluster.history.pipelines.borrow_mut().push(pipeline);
        results.into_iter().try_for_each(|result| result.map(drop)).map_err(Failure::on_several_tables)
    }
}
