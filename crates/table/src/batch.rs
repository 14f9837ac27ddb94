//! Commits of multiple operations, used by `EXEC` and imports.

use mnemon_store::{Before, Cause, Change, Check, Commit, CommitResult, Expiry, Op, TableOp, When};
use mnemon_term::{Record, RecordRef};

use crate::directory::{NOT_IN_PARTITIONS, is_numbered};
use crate::error::TableError;
use crate::prepared::Prepared;
use crate::schema::Kind;
use crate::table_version::TableVersion;

/// Returns one schema epoch check for each table that `ops` write. The numbered databases need no check,
/// because their schema never changes. An `epoch` of `u64::MAX` means that no schema was read.
#[must_use]
pub fn epoch_checks<'a>(epoch: u64, ops: &[TableOp<'_>]) -> Vec<Check<'a>> {
    let mut checks: Vec<Check<'a>> = Vec::new();
    if epoch == u64::MAX {
        return checks;
    }
    for TableOp { table, op } in ops {
        if !op.is_read() && !is_numbered(*table) && checks.iter().all(|check| check.table() != *table) {
            checks.push(Check::SchemaEpoch { table: *table, epoch });
        }
    }
    checks
}

impl TableVersion {
    /// Writes records in one atomic commit, with the table's time to live. The last record with a given key
    /// wins, except in a bag, which keeps all. O(records) while holding the shard locks, so a few hundred
    /// records is a good batch size.
    ///
    /// # Errors
    /// `BadRecord`, `ReadOnly`, `NoTable`, `Transforming`, `Loading`, `DiscFull`; `Unsupported` if the table is
    /// partitioned.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), mnemon_table::TableError> {
    /// # use mnemon_table::{Catalog, schema::Schema};
    /// # use mnemon_store::SystemClock;
    /// use mnemon_term::{Record, Term};
    /// # let catalog = Catalog::local(Box::new(SystemClock));
    /// let table = catalog.admin().create(Schema::builder("t").build()?).await?;
    /// let record = |key: i64| Record::new(&[Term::from(key), Term::from("value")]);
    /// table.write_all(&[record(1)?, record(2)?]).await?;
    /// assert_eq!(table.count_rows().await?, 2);
    /// # Ok(()) }
    /// ```
    pub async fn write_all(&self, records: &[Record]) -> Result<(), TableError> {
        let records: Vec<_> = records.iter().map(|record| (record.as_ref(), None)).collect();
        self.write_each(&records).await
    }

    /// Like [`TableVersion::write_all`], with an optional expiry per record. An expiry in the past leaves no
    /// record.
    ///
    /// # Errors
    /// Same as [`TableVersion::write_all`].
    pub async fn write_each(&self, records: &[(RecordRef<'_>, Option<Expiry>)]) -> Result<(), TableError> {
        if self.partitions().is_some() {
            return Err(TableError::Unsupported { table: self.name(), cause: NOT_IN_PARTITIONS });
        }
        let ops = self.puts(records)?;
        self.submit_checked(self.schema_epoch(), ops, false).await.map(drop)
    }

    /// Like [`TableVersion::write_each`], but also supports partitioned tables and records that were encoded
    /// earlier, as in a long import. `schema_epoch` is the value that [`TableVersion::schema_epoch`] had
    /// before the records were encoded. Returns the number of records replaced. A partitioned table uses one
    /// commit per partition.
    ///
    /// # Errors
    /// Same as [`TableVersion::write_all`]. Also `Transforming` if the table's shape has changed since
    /// `schema_epoch`.
    pub async fn write_prepared(
        &self,
        schema_epoch: u64,
        records: &[(RecordRef<'_>, Option<Expiry>)],
    ) -> Result<u64, TableError> {
        let ops = self.puts(records)?;
        self.submit_checked(schema_epoch, ops, true).await
    }

    fn puts(&self, records: &[(RecordRef<'_>, Option<Expiry>)]) -> Result<Vec<Op<'static>>, TableError> {
        self.check_accepts_writes()?;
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

    /// Submits operations as one atomic commit, for imports into `db0`…`db15`. They are not validated, so the
    /// caller must ensure that they match the schema. Returns the number of values replaced.
    ///
    /// # Errors
    /// `Refused` for the first operation that is invalid for the stored value; otherwise as
    /// [`TableVersion::write_all`].
    pub async fn submit_all(&self, ops: Vec<Op<'_>>) -> Result<u64, TableError> {
        let schema_epoch = self.schema_epoch();
        self.check_accepts_writes()?;
        self.submit_checked(schema_epoch, ops, true).await
    }

    /// Commits `ops` unless the schema has changed since `epoch`. If `counts` is set, returns the number of
    /// rows replaced.
    async fn submit_checked(&self, epoch: u64, ops: Vec<Op<'_>>, counts: bool) -> Result<u64, TableError> {
        let table = self.id();
        let Some(rows) = self.here() else {
            let ops = ops.into_iter().map(|op| TableOp { table, op }).collect();
            return self.commit_elsewhere(Prepared::new(epoch, ops)).await;
        };
        let keys: Vec<Vec<u8>> = ops.iter().filter_map(|op| op.key().map(<[u8]>::to_vec)).collect();
        let commit = Commit {
            time_ms: self.store().now_ms(),
            checks: vec![Check::SchemaEpoch { table, epoch }],
            ops: ops.into_iter().map(|op| TableOp { table, op }).collect(),
            with_before: counts,
        };
        let later = self.retry_queues.submit_after(self.replica(), &commit);
        let result = later.map_or_else(|| self.replica().commit(&commit), CommitResult::Later);
        let applied = match result.await.map_err(|error| self.explain(error)) {
            Err(refused) if Box::pin(self.is_refused_by_move(&refused)).await => {
                return self.commit_elsewhere(Prepared::new(epoch, commit.ops)).await;
            }
            applied => applied?,
        };
        let replaced = self.count_replaced(applied.before);
        for outcome in applied.outcomes {
            outcome.map_err(|cause| TableError::Refused { table: self.name(), cause })?;
        }
        keys.iter().for_each(|key| rows.evict_if_over_limit(Some(key)));
        Ok(replaced)
    }

    /// Counts the rows that a commit overwrote.
    pub(crate) fn count_replaced(&self, before: Option<Box<Before>>) -> u64 {
        // Writes to a bag never replace records.
        let changes =
            before.filter(|_| self.kind() != Kind::Bag).map_or_else(Vec::new, |before| before.changes);
        let is_replaced = |change: &Change| {
            matches!(change, Change::Row { cause: Cause::Write, old: Some(_), new: Some(_), .. })
        };
        changes.iter().filter(|(_, change)| is_replaced(change)).count() as u64
    }

    /// Checks that the table accepts writes. Unlike `check_writable`, it accepts a table whose rows are on
    /// other nodes.
    fn check_accepts_writes(&self) -> Result<(), TableError> {
        match self.check_writable() {
            Err(TableError::NoCopy { .. } | TableError::Unsupported { .. }) if self.is_remote() => {}
            // The commit follows the move.
            Err(TableError::Transforming(_)) if self.has_gone_on() => {}
            answer => return answer,
        }
        if self.is_read_only() { Err(TableError::ReadOnly(self.name())) } else { Ok(()) }
    }
}
