//! Runs a join. Records are read only when the caller asks for the next page.

use mnemon_term::Term;

use super::batch::{BATCH_ROWS, Batch};
use super::groups::Groups;
use super::memory::{Memory, record_bytes};
use super::page::{OwnedRow, Page, Rows};
use super::passes::Pass;
use super::plan::{Method, Plan, Source};
use super::reader::{Context, Reader};
use super::sorter::Sorter;
use super::stage::Stage;
use super::table_order::best_plan;
use super::{Join, MAX_TABLES};
use crate::boxed::Boxed;
use crate::cancellation;
use crate::error::TableError;
use crate::pinned::Pinned;
use crate::query::Query;
use crate::transaction::Transaction;

/// The maximum number of restarts after a lost snapshot. It allows one move for each table of the largest join.
const RESTARTS_MAX: usize = MAX_TABLES;

/// A running join. It holds its snapshots until it is dropped.
pub struct Cursor {
    plan: Plan,
    max_bytes: usize,
    limit: usize,
    context: Context,
    outer: Option<Reader>,
    /// Reads the first table instead of `outer`.
    pass: Option<Pass>,
    /// One stage for each table after the first.
    stages: Vec<Stage>,
    /// The rows that were grouped or sorted, and not yet returned.
    collected: std::vec::IntoIter<OwnedRow>,
    /// The maximum number of rows that are still to be produced.
    remaining: usize,
    /// Zero in a transaction, and once rows have been returned.
    restarts_left: usize,
}

impl Join {
    /// Plans the join. With a transaction, all reads are part of it. Otherwise they see one state of all local and
    /// strong tables, which is taken when the first page is read.
    ///
    /// # Errors
    /// Same as [`explain`](Self::explain).
    pub fn open(&self, transaction: Option<Transaction>) -> Result<Cursor, TableError> {
        let limit = self.limit.unwrap_or(usize::MAX);
        Ok(Cursor {
            limit,
            plan: best_plan(self)?,
            max_bytes: self.max_bytes,
            restarts_left: if transaction.is_some() { 0 } else { RESTARTS_MAX },
            context: Context { transaction, pinned: Vec::new(), memory: Memory::new(self.max_bytes) },
            outer: None,
            pass: None,
            stages: (1..self.inputs.len()).map(|_| Stage::default()).collect(),
            collected: Vec::new().into_iter(),
            remaining: limit,
        })
    }
}

impl Cursor {
    /// The next rows, or `None` at the end. Do not call this again after an error, or after cancelling a call.
    ///
    /// # Errors
    /// `JoinTooLarge`; `BadQuery` for an invalid sum; `Transforming` if a table changes its attributes; the errors of
    /// queries and of the transaction.
    pub async fn next_page(&mut self) -> Result<Option<Page>, TableError> {
        loop {
            match self.read_page().await {
                Err(TableError::SnapshotExpired(_)) if self.restarts_left > 0 => self.restart(),
                page => {
                    self.restarts_left = 0;
                    return page;
                }
            }
        }
    }

    /// Adds every page to a result. Unlike a caller of [`next_page`](Self::next_page), it can start again at any page if a
    /// snapshot is lost.
    ///
    /// # Errors
    /// Returns any error from `add` or `next_page`.
    pub async fn collect<A: Default>(
        mut self,
        mut add: impl FnMut(&mut A, &Page) -> Result<(), TableError>,
    ) -> Result<A, TableError> {
        let mut result = A::default();
        loop {
            match self.read_page().await {
                Ok(Some(page)) => add(&mut result, &page)?,
                Ok(None) => return Ok(result),
                Err(TableError::SnapshotExpired(_)) if self.restarts_left > 0 => {
                    self.restart();
                    result = A::default();
                }
                Err(cause) => return Err(cause),
            }
        }
    }

    fn restart(&mut self) {
        self.restarts_left -= 1;
        self.remaining = self.limit;
        self.outer = None;
        self.stages.fill_with(Stage::default);
        self.context.pinned.clear();
        self.context.memory = Memory::new(self.max_bytes);
    }

    /// Opens the snapshots of all tables.
    async fn pin(&mut self) -> Result<(), TableError> {
        let wanted = |source: &Source| match source.step.method {
            Method::Lookup => (source.table.clone(), Query::all()),
            Method::Outer | Method::Hash => (source.table.clone(), source.filter.clone()),
        };
        let wanted = self.plan.sources.iter().map(wanted).collect();
        self.context.pinned = Pinned::open(wanted).await?;
        Ok(())
    }

    fn read_page(&mut self) -> Boxed<'_, Option<Page>> {
        Box::pin(async move {
            if self.remaining > 0 && (self.plan.is_grouped || !self.plan.order.is_empty()) {
                self.collected = self.collect_rows().await?.into_iter();
                self.remaining = 0;
            }
            if self.remaining == 0 {
                let rows: Vec<OwnedRow> = self.collected.by_ref().take(BATCH_ROWS).collect();
                return Ok((!rows.is_empty()).then(|| self.page(Rows::Collected(rows))));
            }
            let Some(mut batch) = self.next_batch().await? else { return Ok(None) };
            let rows = batch.rows().min(self.remaining);
            batch.positions.truncate(rows * batch.records.len());
            self.remaining -= rows;
            Ok(Some(self.page(Rows::Streamed(batch))))
        })
    }

    fn page(&self, rows: Rows) -> Page {
        Page { rows, columns: self.plan.columns.clone(), positions: self.plan.positions }
    }

    async fn collect_rows(&mut self) -> Result<Vec<OwnedRow>, TableError> {
        if self.plan.is_row_count()
            && self.context.transaction.is_none()
            && let Some(count) = self.plan.sources[0].table.count_unless_expiring().await?
        {
            return Ok(vec![OwnedRow {
                records: Vec::new(),
                values: vec![Term::unsigned(count.into()); self.plan.columns.len()],
            }]);
        }
        let mut sorter = Sorter { rows: Vec::new(), limit: self.remaining };
        let mut groups = self.plan.is_grouped.then(|| Groups::new(self.plan.columns.clone()));
        for pass in 0..self.plan.passes.len().max(1) {
            self.pass = self.plan.passes.get(pass).cloned();
            while let Some(batch) = self.next_batch().await? {
                self.pass.iter_mut().for_each(|pass| pass.count(&batch));
                match &mut groups {
                    Some(groups) => groups.add(&batch, &mut self.context.memory)?,
                    None => sorter.add(&batch, &self.plan, &mut self.context.memory)?,
                }
            }
        }
        if let Some(groups) = groups {
            sorter.rows = groups.finish()?;
        }
        Ok(sorter.finish(&self.plan))
    }

    /// The next rows that have passed all stages. The last stage with input runs first, so each holds one batch.
    async fn next_batch(&mut self) -> Result<Option<Batch>, TableError> {
        loop {
            tokio::task::coop::consume_budget().await;
            cancellation::check()?;
            let busy = self.stages.iter().rposition(Stage::has_input);
            let batch = if let Some(at) = busy {
                self.stages[at].next_batch(&self.plan.sources[at + 1], &mut self.context).await?
            } else {
                let Some(batch) = self.read_outer().await? else { return Ok(None) };
                batch
            };
            if batch.rows() > 0 {
                let joined = batch.records.len();
                let Some(stage) = self.stages.get_mut(joined - 1) else { return Ok(Some(batch)) };
                stage.feed(batch, &self.plan.sources[joined], &mut self.context).await?;
            }
        }
    }

    /// Combines small pages, so that a selective filter does not cause a lookup per record.
    async fn read_outer(&mut self) -> Result<Option<Batch>, TableError> {
        if self.context.transaction.is_none() && self.context.pinned.is_empty() {
            self.pin().await?;
        }
        let source = &self.plan.sources[0];
        if let Some(pass) = &mut self.pass {
            let records = pass.next_page(source, &self.context).await?;
            return Ok((!records.is_empty()).then(|| Batch::new(records)));
        }
        let reader = match self.outer.take() {
            Some(reader) => reader,
            None => source.open(&mut self.context).await?,
        };
        let (reader, mut records) = (self.outer.insert(reader), Vec::new());
        let (mut bytes, max_bytes) = (0, self.context.memory.piece_bytes());
        while records.len() < BATCH_ROWS / 2 && bytes <= max_bytes {
            let Some(page) = reader.next_page(source, &mut self.context.memory).await? else { break };
            bytes += record_bytes(&page);
            records.extend(page);
        }
        Ok((!records.is_empty()).then(|| Batch::new(records)))
    }
}

impl std::fmt::Debug for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cursor").finish_non_exhaustive()
    }
}
