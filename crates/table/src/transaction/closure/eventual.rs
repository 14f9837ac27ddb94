//! A closure on one eventual table or partition that has no replica on this node. As on a replica, it may read or write,
//! but not both.

use std::sync::Arc;

use mnemon_store::{Applied, Commit, CommitResult};

use super::snapshots::Snapshots;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::{Read, Reply, Request};
use crate::table::Table;
use crate::transaction::cross_group::ReadState;
use crate::transaction::turn::UsedRows;
use crate::transaction::{Attempt, Committing, Rejection, Stop};

pub(super) struct EventualRows {
    /// Serves the reads that do not depend on the attempt's writes.
    snapshots: Snapshots,
    used: Option<(Arc<Table>, Destination)>,
    has_read: bool,
}

impl EventualRows {
    pub(super) fn new(snapshots: Snapshots) -> Self {
        Self { snapshots, used: None, has_read: false }
    }

    fn bind(&mut self, table: &Arc<Table>, to: &Destination) -> Result<(), TableError> {
        let (_, first) = self.used.get_or_insert_with(|| (table.clone(), to.clone()));
        if first == to { Ok(()) } else { Err(TableError::CrossPartition(table.name())) }
    }

    /// Runs a read after the attempt's encoded writes, if it has any.
    pub(super) async fn read(
        &mut self,
        table: &Arc<Table>,
        to: Destination,
        read: Read,
        writes: Option<Vec<u8>>,
    ) -> Result<Vec<(Destination, Result<Reply, TableError>)>, Stop> {
        self.bind(table, &to)?;
        self.has_read = true;
        let Some(writes) = writes else {
            return self.snapshots.read(table.first_version(), vec![(to, read)]).await;
        };
        let request = Request::ReadIn(ReadState::After(writes.into()), Some(read));
        Ok(vec![(to.clone(), Ok(table.ask_at(to, request).await?))])
    }

    pub(super) fn prepare_write(
        &mut self,
        table: &Arc<Table>,
        key: &[u8],
        needs_row: bool,
    ) -> Result<(), Stop> {
        self.bind(table, &table.destination_of_row(key))?;
        if needs_row { Err(TableError::eventual(&table.name()).into()) } else { Ok(()) }
    }

    pub(super) fn commit(&self, attempt: &mut Attempt<'_>) -> Committing {
        let (table, to) = self.used.clone().expect("a write has been prepared");
        let encoded =
            Commit { ops: attempt.writes(), ..Commit::default() }.encode().map_err(TableError::from);
        let turn = std::mem::take(&mut attempt.turn);
        match encoded {
            _ if self.has_read => {
                CommitResult::Ready(Err(Rejection::failed(TableError::eventual(&table.name()))))
            }
            Err(cause) => CommitResult::Ready(Err(Rejection::failed(cause))),
            Ok(commit) => CommitResult::Later(Box::pin(async move {
                let committed = table.ask_at(to, Request::Commit(commit)).await;
                committed
                    .map(|_| Applied::default())
                    .map_err(|cause| turn.reject(cause.into(), UsedRows::default()))
            })),
        }
    }
}
