//! Builds the operations that write one key, and applies the writes that the router has delivered.

use mnemon_store::{ExpireWhen, Expiry, Op, Outcome, When};
use mnemon_term::{RecordRef, Term};

use super::LocalTable;
use crate::error::TableError;
use crate::operations::writes::{counted, delete_op, removed, stored};
use crate::prepared::Prepared;
use crate::router::remote::{Reply, Write};

fn put_op<'r>(key: &'r [u8], record: RecordRef<'r>, expiry: Expiry, when: When) -> Op<'r> {
    Op::Put { key: key.into(), body: record.as_bytes().into(), expiry, when, over_bytes_only: false }
}

fn delete_object_op<'r>(key: &'r [u8], record: RecordRef<'r>) -> Op<'r> {
    Op::DeleteObject { key: key.into(), body: record.as_bytes().into() }
}

impl LocalTable {
    /// Validates a record and writes it with `perform`, which is `perform` or `perform_now`.
    #[inline]
    pub(crate) fn put<R>(
        &self,
        perform: impl FnOnce(&Self, u64, &Op<'_>) -> R,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
        expiry: Expiry,
        when: When,
    ) -> Result<R, TableError> {
        // Read the schema epoch before validating the record, so that a schema change in between rejects the
        // write.
        let epoch = self.schema_epoch().min(schema_epoch);
        Ok(perform(self, epoch, &put_op(&self.record_key(record)?, record, expiry, when)))
    }

    /// Validates a record and deletes the stored record equal to it.
    pub(crate) fn delete_record<R>(
        &self,
        perform: impl FnOnce(&Self, u64, &Op<'_>) -> R,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
    ) -> Result<R, TableError> {
        let epoch = self.schema_epoch().min(schema_epoch);
        Ok(perform(self, epoch, &delete_object_op(&self.record_key(record)?, record)))
    }

    pub(crate) fn count<R>(
        &self,
        perform: impl FnOnce(&Self, u64, &Op<'_>) -> R,
        key: &Term,
        Prepared { value: attribute, schema_epoch }: Prepared<u16>,
        by: i64,
    ) -> Result<R, TableError> {
        let epoch = self.schema_epoch().min(schema_epoch);
        Ok(perform(self, epoch, &self.counter_op(key, attribute, by)?))
    }

    /// Clears this node's replica.
    pub(crate) async fn clear_here(&self) -> Result<i64, TableError> {
        counted(self.perform(self.schema_epoch(), &Op::Clear).await)
    }

    /// Applies a write from the router to this node's replica. It was prepared in schema epoch `epoch`.
    pub(crate) async fn write_here(&self, write: &Write, epoch: u64) -> Result<Reply, TableError> {
        let (record, expiry, when) = match write {
            Write::Put { record, ttl_ms } => (record, self.expiry(*ttl_ms), When::Always),
            Write::PutIf { record, ttl_ms, when } => (record, self.expiry(*ttl_ms), *when),
            Write::InsertNew(record) => (record, self.default_expiry(), When::Absent),
            Write::Delete(key) => {
                return removed(self.perform(self.schema_epoch(), &delete_op(&self.key(key))).await)
                    .map(Reply::Flag);
            }
            Write::DeleteObject(record) => {
                let record = Prepared::new(epoch, record.as_ref());
                return removed(self.delete_record(Self::perform, record)?.await).map(Reply::Flag);
            }
            Write::Count { key, attribute, by } => {
                let attribute = Prepared::new(epoch, *attribute);
                return counted(self.count(Self::perform, key, attribute, *by)?.await).map(Reply::Count);
            }
        };
        stored(self.put(Self::perform, Prepared::new(epoch, record.as_ref()), expiry, when)?.await)
            .map(Reply::Flag)
    }

    /// Replies with a negative count if the key does not expire.
    pub(crate) async fn time_to_live_here(&self, key: &Term) -> Result<Reply, TableError> {
        self.row_barrier(Some(key)).await?;
        let expires_at = self.row(&self.key(key))?.and_then(|row| row.expires_at());
        Ok(expires_at.map_or(Reply::Count(-1), |at_ms| Reply::of_count(at_ms.saturating_sub(self.now_ms()))))
    }

    pub(crate) async fn expire_here(&self, key: &Term, ttl_ms: Option<u64>) -> Result<Reply, TableError> {
        let at_ms = ttl_ms.map(|ttl_ms| self.now_ms().saturating_add(ttl_ms));
        let op = Op::ExpireAt { key: self.key_bytes(key).into(), at_ms, when: ExpireWhen::Always };
        Ok(Reply::Flag(matches!(self.perform(self.schema_epoch(), &op).await?, Outcome::Changed(true))))
    }
}
