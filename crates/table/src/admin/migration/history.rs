//! Copies the history of a migration's source, so that cursors stay valid in the target.
//!
//! The target adopts changes while it is filled, and records none. Behind the fence, it receives the last ones, and is
//! advanced past every stamp that a reader of the source can have seen.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use mnemon_store::history::{Change, HistoryLimits, HistoryStatus, HistoryStep, Position};

use super::target::Target;
use crate::error::TableError;
use crate::history::{self, Period, Question};
use crate::router::Destination;
use crate::schema::Schema;
use crate::table::Table;

/// One partition of the source.
struct Part {
    to: Destination,
    /// The target has the changes up to here.
    copied: Position,
    status: HistoryStatus,
}

pub(super) struct HistoryCopy {
    /// The source's epoch when the copy began.
    epoch: u64,
    /// The number of the source's setting.
    setting: u64,
    /// The limits of each partition of the target.
    limits: HistoryLimits,
    parts: Vec<Part>,
}

impl HistoryCopy {
    /// Prepares an empty target. Returns `None` if the source's current schema asks for no history.
    pub(super) async fn begin(
        (source, schema): (&Table, &Schema),
        target: &Target<'_>,
    ) -> Result<Option<Self>, TableError> {
        let Some((setting, limits)) = history::share_of_setting(source, schema, target.parts()) else {
            return Ok(None);
        };
        let part = async |to: Destination| {
            let status = history::ask(source, to.clone(), &Question::STATUS).await?.status;
            Ok::<_, TableError>(Part { to, copied: Position::default(), status })
        };
        let parts = try_join_all(Vec::from_iter(source.destinations().into_iter().map(part))).await?;
        let mut copy = Self { epoch: 0, setting, limits, parts };
        copy.epoch = copy.period().epoch;
        for part in 0..target.parts() {
            target
                .change_history(source, part, HistoryStep::Adopt { limits, changes: Default::default() })
                .await?;
        }
        Ok(Some(copy))
    }

    /// Copies the changes that the source has when this is called, if they are closed.
    pub(super) async fn catch_up(&mut self, source: &Table, target: &Target<'_>) -> Result<(), TableError> {
        let limits = self.limits;
        try_join_all(Vec::from_iter(self.parts.iter_mut().map(|part| part.catch_up(source, target, limits))))
            .await?;
        Ok(())
    }

    /// Lets the target continue the history. The last call of `catch_up` must have been made behind the current fence.
    pub(super) async fn finish(self, source: &Table, target: &Target<'_>) -> Result<(), TableError> {
        let period = self.period();
        if period.epoch != self.epoch {
            // The source was recovered meanwhile, so the target begins another history after the switch.
            return Ok(());
        }
        if self.parts.iter().any(|part| part.copied < Position::after(part.status.newest)) {
            return Err(TableError::Transforming(source.name()));
        }
        let last = self.parts.iter().map(|part| part.status.last).max().unwrap_or_default();
        let activate = |part| {
            // A table's epoch is the sum of its partitions' epochs.
            let epoch = if part == 0 { self.epoch } else { 0 };
            let step = HistoryStep::Activate { setting: self.setting, epoch, start: period.start, last };
            target.change_history(source, part, step)
        };
        try_join_all(Vec::from_iter((0..target.parts()).map(activate))).await.map(drop)
    }

    fn period(&self) -> Period {
        Period::of(self.parts.iter().map(|part| &part.status))
    }
}

impl Part {
    async fn catch_up(
        &mut self,
        source: &Table,
        target: &Target<'_>,
        limits: HistoryLimits,
    ) -> Result<(), TableError> {
        let (mut goal, mut start) = (None, self.status.start);
        loop {
            let answer =
                history::ask(source, self.to.clone(), &Question::all_after(self.copied.clone())).await?;
            // Each replica trims on its own, and the next page may come from one that has kept more.
            start = start.max(answer.status.start);
            self.status = HistoryStatus { start, ..answer.status };
            let mut by_part = BTreeMap::<usize, Vec<&Change>>::new();
            for change in &answer.changes {
                by_part.entry(target.part_of(change.key())).or_default().push(change);
            }
            let mut adoptions = Vec::new();
            for (part, changes) in by_part {
                let step = HistoryStep::Adopt { limits, changes: Change::encode_all(changes)?.into() };
                adoptions.push(target.change_history(source, part, step));
            }
            try_join_all(adoptions).await?;
            self.copied = answer.horizon().max(self.copied.clone());
            let goal = *goal.get_or_insert(answer.status.closed);
            if answer.next.is_none() || self.copied >= Position::after(goal) {
                return Ok(());
            }
        }
    }
}
