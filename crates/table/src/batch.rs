//! Several operations in one commit: of an `EXEC`, and of an import.

use mnemon_store::{Applied, Before, Cause, Change, Check, Commit, CommitResult, Expiry, Op, TableOp, When};
use mnemon_term::{Record, RecordRef};

use crate::catalog::{Catalog, is_database};
use crate::error::TableError;
use crate::schema::Kind;
use crate::table_version::TableVersion;

impl Catalog {
    /// Submits operations as one commit that runs once: all of them are applied, each with its own outcome, unless
    /// something in `checks` has changed. What was prepared by a table's schema comes with a [`Check::SchemaEpoch`]. Gives way to
    /// transactions as [`TableVersion::submit_at`] does.
    ///
    /// # Errors
    /// `Conflict`, `NoTable`, `Transforming`.
    pub fn submit<'a>(
        &self,
        checks: Vec<Check<'a>>,
        ops: Vec<TableOp<'a>>,
    ) -> CommitResult<Result<Applied, TableError>> {
        let commit = Commit { time_ms: self.store().now_ms(), checks, ops, with_before: false };
        if self.retry_queues.are_any_closed()
            && let Ok(group) = self.replica_for(&commit)
            && let Some(later) =
                self.retry_queues.submit_after(group.as_ref().unwrap_or(&self.replica), &commit)
        {
            return self.explained(&commit, CommitResult::Later(later));
        }
        self.explained(&commit, self.submit_commit(&commit))
    }

    /// As [`Catalog::submit`], for one of several commits that are under way together: they are applied in the order of these calls.
    /// `None`, and nothing is submitted, when it may have to give way to a transaction.
    pub fn submit_in_order<'a>(
        &self,
        checks: Vec<Check<'a>>,
        ops: Vec<TableOp<'a>>,
    ) -> Option<CommitResult<Result<Applied, TableError>>> {
        if self.retry_queues.are_any_closed() {
            return None;
        }
        let commit = Commit { time_ms: self.store().now_ms(), checks, ops, with_before: false };
        Some(self.explained(&commit, self.submit_commit(&commit)))
    }

    /// What the checks of operations begin with: to be asked before the schemas are looked at by which they are prepared. See
    /// [`epoch_checks`]. One read of memory.
    #[must_use]
    pub fn schema_epoch(&self) -> u64 {
        self.store().schema_epoch()
    }
}

/// The checks of operations that were prepared by the schemas of this epoch: one for each user's table that they write. The
/// databases keep their shape.
#[must_use]
pub fn epoch_checks<'a>(epoch: u64, ops: &[TableOp<'_>]) -> Vec<Check<'a>> {
    let mut checks: Vec<Check<'a>> = Vec::new();
    for TableOp { table, op } in ops {
        if !op.is_read() && !is_database(*table) && checks.iter().all(|check| check.table() != *table) {
            checks.push(Check::SchemaEpoch { table: *table, epoch });
        }
    }
    checks
}

impl TableVersion {
    /// Writes records as one commit, all of them or none, each with the table's own time to live. Of equal keys the last one
    /// stays; a bag takes all. O(records), with the locks of the rows' shards held: some hundreds are a good number.
    ///
    /// # Errors
    /// `BadRecord`, `ReadOnly`, `NoTable`, `Transforming`, `Loading`, `DiscFull`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), mnemon_table::TableError> {
    /// # use mnemon_table::{Catalog, schema::Schema};
    /// # use mnemon_store::SystemClock;
    /// use mnemon_term::{Record, Term};
    /// # let catalog = Catalog::local(Box::new(SystemClock));
    /// let table = catalog.create(Schema::builder("t").build()?).await?;
    /// let record = |key: i64| Record::new(&[Term::from(key), Term::from("value")]);
    /// table.write_all(&[record(1)?, record(2)?]).await?;
    /// assert_eq!(table.size(), 2);
    /// # Ok(()) }
    /// ```
    pub async fn write_all(&self, records: &[Record]) -> Result<(), TableError> {
        let records: Vec<_> = records.iter().map(|record| (record.as_ref(), None)).collect();
        self.write_each(&records).await
    }

    /// As [`TableVersion::write_all`], each with its own expiry where there is one. One that is past leaves no record.
    ///
    /// # Errors
    /// As [`TableVersion::write_all`].
    pub async fn write_each(&self, records: &[(RecordRef<'_>, Option<Expiry>)]) -> Result<(), TableError> {
        self.check_writable()?;
        let ops = self.puts(records)?;
        self.submit_checked(self.schema_epoch(), ops, false).await.map(drop)
    }

    /// As [`TableVersion::write_each`], also for a table whose rows are on other nodes, and for records that were made by the table's schema a while ago, as those of a long text are:
    /// `schema_epoch` is what [`TableVersion::schema_epoch`] said before. Gives how many records of others they took the place of. In a partitioned table they
    /// are one commit in each partition.
    ///
    /// # Errors
    /// As [`TableVersion::write_all`]; `Transforming` also when the records have got another shape since.
    pub async fn write_prepared(
        &self,
        schema_epoch: u64,
        records: &[(RecordRef<'_>, Option<Expiry>)],
    ) -> Result<u64, TableError> {
        let ops = self.puts(records)?;
        self.submit_checked(schema_epoch, ops, true).await
    }

    fn puts(&self, records: &[(RecordRef<'_>, Option<Expiry>)]) -> Result<Vec<Op<'static>>, TableError> {
        self.check_takes_rows()?;
        let own = self.default_expiry();
        let put = |(record, expiry): &(RecordRef<'_>, Option<Expiry>)| {
            Ok(Op::Put {
                key: self.record_key(*record)?.to_vec().into(),
                body: record.as_bytes().to_vec().into(),
                expiry: expiry.unwrap_or(own),
                when: When::Always,
                over_bytes_only: false,
            })
        };
        records.iter().map(put).collect()
    }

    /// Submits operations as one commit, all of them or none; they are not held against the schema, so they must fit it. For
    /// imports into `db0`…`db15`. Gives how many values they took the place of.
    ///
    /// # Errors
    /// `Refused` for the first operation that its value refuses; otherwise as [`TableVersion::write_all`].
    pub async fn submit_all(&self, ops: Vec<Op<'_>>) -> Result<u64, TableError> {
        let schema_epoch = self.schema_epoch();
        self.check_takes_rows()?;
        self.submit_checked(schema_epoch, ops, true).await
    }

    /// `counts`: whether it is to say how many rows were replaced.
    async fn submit_checked(&self, epoch: u64, ops: Vec<Op<'_>>, counts: bool) -> Result<u64, TableError> {
        let table = self.id();
        if self.is_remote() {
            return self.commit_elsewhere(ops.into_iter().map(|op| TableOp { table, op }).collect()).await;
        }
        let keys: Vec<Vec<u8>> = ops.iter().filter_map(|op| op.key().map(<[u8]>::to_vec)).collect();
        let commit = Commit {
            time_ms: self.store().now_ms(),
            checks: vec![Check::SchemaEpoch { table, epoch }],
            ops: ops.into_iter().map(|op| TableOp { table, op }).collect(),
            with_before: counts,
        };
        let later = self.retry_queues.submit_after(self.replica(), &commit);
        let result = later.map_or_else(|| self.replica().commit(&commit), CommitResult::Later);
        let applied = result.await.map_err(|error| self.explain(error))?;
        let replaced = self.count_replaced(applied.before);
        for outcome in applied.outcomes {
            outcome.map_err(|cause| TableError::Refused { table: self.name(), cause })?;
        }
        keys.iter().for_each(|key| self.make_room(Some(key)));
        Ok(replaced)
    }

    /// How many rows a commit has written over.
    pub(crate) fn count_replaced(&self, before: Option<Box<Before>>) -> u64 {
        // The rows of a bag stand beside each other.
        let changes =
            before.filter(|_| self.kind() != Kind::Bag).map_or_else(Vec::new, |before| before.changes);
        let is_replaced = |change: &Change| {
            matches!(change, Change::Row { cause: Cause::Write, old: Some(_), new: Some(_), .. })
        };
        changes.iter().filter(|(_, change)| is_replaced(change)).count() as u64
    }

    /// As `check_writable`, also for rows that other nodes have.
    fn check_takes_rows(&self) -> Result<(), TableError> {
        match self.check_writable() {
            Err(TableError::NoCopy { .. } | TableError::Unsupported { .. }) if self.is_remote() => {
                if self.is_read_only() { Err(TableError::ReadOnly(self.name())) } else { Ok(()) }
            }
            answer => answer,
        }
    }
}
