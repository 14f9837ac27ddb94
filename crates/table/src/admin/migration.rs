//! The migration, which copies a table's rows into a new table while it is in use, and then switches to that table.
//! It changes placement, partition count, storage and record shape.
//!
//! 1. *Copy:* all rows are streamed to the target, which no client can see.
//! 2. *Catch up:* the rows that have changed meanwhile are copied again, until few remain.
//! 3. *Fence:* the source rejects writes, which wait in the router, and the last changes are copied. If that takes
//!    too long, the fence is lifted and the migration catches up again.
//! 4. *Switch:* once a quorum of the target's nodes has the rows, one log entry replaces the source with the target.
//!
//! The source is unchanged until the switch, so an interrupted migration needs no rollback. `cleanup.rs` lifts its
//! fences, and `garbage.rs` deletes whichever rows are no longer needed.

mod attempt;
pub(super) mod copy_change;
mod duplicates;
mod eventual;
mod fence;
pub(super) mod fencing;
mod history;
pub(super) mod layout_changes;
mod local;
mod plan;
mod reshaping;
mod restoring;
mod rewriting;
mod staging;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use mnemon_control::AttemptId;
use mnemon_store::{GroupId, SchemaJob};

use super::Admin;
use super::alter::record_change::RowMapping;
use crate::error::TableError;
use crate::rekeying::Rekeying;
use crate::router::remote::FencePurpose;
use crate::router::row_stream::{RowChange, RowStream};
use crate::schema::Schema;
use crate::table::Table;
use fence::Fenced;
use history::HistoryCopy;
use target::Target;

pub(super) use duplicates::Duplicates;
pub(super) use local::migrate_locally;
pub use plan::LayoutChange;
pub(super) use reshaping::Reshaping;
pub use restoring::{Restore, RestoreInto};

/// The source is fenced after a round that has copied at most this many rows.
const FEW_ROWS: u64 = 256;
/// The source is also fenced after this many rounds that were no shorter than all earlier ones.
const STALLED_ROUNDS_MAX: u32 = 3;
/// How often the copy starts again while writes continue, for example because the source was cleared.
const RESTARTS_MAX: u32 = 3;
/// Lets the groups lift their fences, and the waiting writes run, before the next fence.
const PAUSE_BETWEEN_FENCES: Duration = Duration::from_secs(1);
/// The number of partitions that are read concurrently.
const CONCURRENT_STREAMS: usize = 64;

/// A migration from one source.
struct Migration<'m, 's> {
    admin: &'m Admin,
    source: &'s Arc<Table>,
    /// The source's schema, from which that of the target was derived.
    before: &'s Schema,
    progress: &'s SchemaJob,
    attempt: AttemptId,
}

/// The state of a running migration.
struct Copying<'m> {
    target: Target<'m>,
    mapping: Option<RowMapping>,
    rekeying: Option<Rekeying>,
    /// Absent if the source has no history, or if the records change.
    history: Option<HistoryCopy>,
    fenced: Option<Fenced<'m>>,
    /// The number of fences that have exceeded their time limit.
    lifted_fences: u8,
    /// Rows that are written last, by key; see [`Copying::write`].
    deferred: BTreeMap<Box<[u8]>, RowChange>,
}

/// The amount that one round has copied.
#[derive(Default)]
struct Round {
    rows: u64,
    records: u64,
}

impl<'m> Migration<'m, '_> {
    /// Runs the steps before the switch. Also returns the number of records in the first round.
    async fn fill(&self, mut copying: Copying<'m>) -> Result<(Copying<'m>, u64), TableError> {
        // Fail before the rows are copied, if possible.
        self.await_quorum(copying.target.groups(self.admin)).await?;
        if copying.mapping.is_none() && copying.rekeying.is_none() {
            let history = HistoryCopy::begin((self.source, self.before), &copying.target).await;
            copying.history = history.map_err(TableError::before_switch)?;
        }
        let mut restarts = 0;
        loop {
            match self.copy(&mut copying).await {
                Err(TableError::SnapshotExpired(_)) if restarts <= RESTARTS_MAX => restarts += 1,
                copied => return Ok((copying, copied.map_err(TableError::before_switch)?)),
            }
            copying.deferred.clear();
            copying.rekeying.iter_mut().for_each(Rekeying::clear);
            copying.target.clear(self.source).await.map_err(TableError::before_switch)?;
            if restarts > RESTARTS_MAX {
                self.fence(&mut copying, FencePurpose::Move).await?;
            }
        }
    }

    /// Waits until a quorum of each group's nodes has the rows written so far. The switch deletes the old rows, so
    /// one crash could otherwise lose the table.
    async fn await_quorum(&self, groups: BTreeSet<GroupId>) -> Result<(), TableError> {
        let mut waits = Vec::new();
        for group in groups {
            waits.push(self.admin.allocator(self.before.name())?.await_quorum(group));
        }
        try_join_all(waits).await.map(drop)
    }

    async fn switch(
        &self,
        Copying { mut target, fenced, deferred, .. }: Copying<'m>,
    ) -> Result<(), TableError> {
        debug_assert!(deferred.is_empty(), "the target has every row before the switch");
        self.progress.decide()?;
        match fenced {
            Some(Fenced::Replicated(fence)) => target.switch(Some(fence)).await,
            Some(Fenced::InSession) => target.switch(None).await,
            Some(Fenced::Local(lock)) => {
                lock.give_up().await?;
                target
                    .switch(None)
                    .await
                    .inspect_err(|_| self.admin.directory.write().close_if_given_up(self.source))
            }
            None => Err(TableError::Transforming(self.source.name())),
        }
    }

    /// Fills an empty target. On success, the source is fenced and the target has all its rows.
    async fn copy(&self, copying: &mut Copying<'m>) -> Result<u64, TableError> {
        let phase = if copying.mapping.is_some() { "transforming" } else { "copying records" };
        self.progress.enter(phase, self.source.count_rows().await?);
        let open = |to| RowStream::live(self.source, to);
        let mut streams =
            try_join_all(Vec::from_iter(self.source.destinations().into_iter().map(open))).await?;
        let Round { rows, records } = self.round(&mut streams, copying).await?;
        loop {
            // If the target's replicas lag or lack a quorum, wait or fail while writes continue.
            self.await_quorum(copying.target.groups(self.admin)).await?;
            self.catch_up(&mut streams, copying, rows).await?;
            self.progress.enter("switching", 0);
            if self.fenced_round(&mut streams, copying).await? {
                if let Some(history) = copying.history.take() {
                    history.finish(self.source, &copying.target).await?;
                }
                return Ok(records);
            }
            tokio::time::sleep(PAUSE_BETWEEN_FENCES).await;
        }
    }

    /// Copies rounds until few rows remain. Always copies one, because a few large rows can take long to copy.
    async fn catch_up(
        &self,
        streams: &mut [RowStream],
        copying: &mut Copying<'m>,
        all_rows: u64,
    ) -> Result<(), TableError> {
        let (mut fewest, mut stalled) = (all_rows, 0);
        loop {
            self.progress.enter("catching up", 0);
            let rows = self.copy_changes(streams, copying).await?;
            stalled += u32::from(rows >= fewest);
            fewest = fewest.min(rows);
            if rows <= FEW_ROWS || stalled == STALLED_ROUNDS_MAX {
                return Ok(());
            }
        }
    }

    /// Copies a round of changed rows, and returns their number. Also retries the deferred rows, most of which then fit.
    async fn copy_changes(
        &self,
        streams: &mut [RowStream],
        copying: &mut Copying<'m>,
    ) -> Result<u64, TableError> {
        if let Some(history) = &mut copying.history {
            history.catch_up(self.source, &copying.target).await?;
        }
        let Round { rows, .. } = self.round(streams, copying).await?;
        let deferred = copying.take_deferred();
        copying.write(self.source, deferred).await.map(|()| rows)
    }

    /// Copies one round of every stream.
    async fn round(&self, streams: &mut [RowStream], copying: &mut Copying<'m>) -> Result<Round, TableError> {
        let mut round = Round::default();
        for streams in streams.chunks_mut(CONCURRENT_STREAMS) {
            let mut unfinished = Vec::from_iter(streams);
            while !unfinished.is_empty() {
                let pages = Vec::from_iter(unfinished.iter_mut().map(|stream| stream.next_page()));
                let changes: Vec<RowChange> = try_join_all(pages).await?.into_iter().flatten().collect();
                unfinished.retain(|stream| !stream.has_ended_round);
                for change in &changes {
                    round.rows += 1;
                    if let RowChange::Put(row) = change {
                        round.records += row.as_collection().map_or(1, |records| records.len() as u64);
                    }
                }
                let mut changes = copying.map(changes).await?;
                if let Some(rekeying) = &mut copying.rekeying {
                    changes = rekeying.convert_changes(&changes)?;
                }
                self.progress.advance(changes.len() as u64);
                copying.write(self.source, changes).await?;
                self.progress.check()?;
                // The pages of a large row on this node are ready at once.
                tokio::task::yield_now().await;
            }
        }
        Ok(round)
    }

    /// Fails if the source's schema has changed, because the switch would undo that change.
    async fn check_schema(&self) -> Result<(), TableError> {
        let (schema, _) = self.admin.current_schema(self.source).await?;
        if schema == *self.before { Ok(()) } else { Err(TableError::Transforming(self.source.name())) }
    }
}

impl<'m> Copying<'m> {
    fn new(target: Target<'m>, mapping: Option<RowMapping>) -> Self {
        Self {
            target,
            mapping,
            rekeying: None,
            history: None,
            fenced: None,
            lifted_fences: 0,
            deferred: BTreeMap::new(),
        }
    }

    /// Writes changes to the target. Its rows were read at different times, so two may have the same unique values
    /// although they never did in the source. Such rows are deferred until all others are current.
    async fn write(&mut self, source: &Table, changes: Vec<RowChange>) -> Result<(), TableError> {
        changes.iter().for_each(|change| drop(self.deferred.remove(change.key())));
        match self.target.write(source, &changes).await {
            Err(TableError::Duplicate { .. }) => {}
            written => return written,
        }
        let deletions = Vec::from_iter(changes.iter().map(|change| RowChange::Delete(change.key().into())));
        self.deferred.extend(changes.into_iter().map(|change| (change.key().into(), change)));
        self.target.write(source, &deletions).await
    }

    /// Writes the deferred rows once all others are final, so a duplicate is an error.
    async fn write_deferred(&mut self, source: &Table) -> Result<(), TableError> {
        let deferred = self.take_deferred();
        self.target.write(source, &deferred).await?;
        let Target::Partitions(partitions) = &self.target else { return Ok(()) };
        partitions.duplicates.check(source.now_ms())
    }

    fn take_deferred(&mut self) -> Vec<RowChange> {
        std::mem::take(&mut self.deferred).into_values().collect()
    }

    /// Applies the mapping, on a blocking thread because it may be slow.
    async fn map(&mut self, mut changes: Vec<RowChange>) -> Result<Vec<RowChange>, TableError> {
        let Some(mapping) = self.mapping.take_if(|_| !changes.is_empty()) else { return Ok(changes) };
        let mapped = mnemon_platform::spawn_blocking(move || {
            let rows = Vec::from_iter(changes.iter_mut().filter_map(|change| match change {
                RowChange::Put(row) => Some(row),
                RowChange::Delete(_) => None,
            }));
            let mapped = mapping(&Vec::from_iter(rows.iter().map(|row| (**row).clone())));
            let mapped = mapped.map(|new| rows.into_iter().zip(new).for_each(|(row, new)| *row = new));
            (mapping, mapped.map(|()| changes))
        });
        let (mapping, changes) = mapped.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))?;
        self.mapping = Some(mapping);
        changes
    }
}
