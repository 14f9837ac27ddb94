//! `transform_table`: rewrites every record of a table and installs a new schema.
//!
//! During a transformation, reads continue, writes fail with `Transforming`, and transactions wait. All new
//! records are computed first, so a failure leaves the table unchanged. They are then written in batches,
//! because a single commit would hold every lock for seconds; a reader without a snapshot may see both
//! shapes. A disk-only table may not fit in memory, so it is instead copied page by page into a new table.
//! Finally the new schema is activated, and transactions that began under the old one are retried.
//!
//! A replicated table is transformed by a migration instead (`admin/migration.rs`), and stays writable.

use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_store::{Cause, Check, Commit, Expiry, Kind, Op, Row, SchemaJob, TableOp, When};
use mnemon_term::{Record, RecordRef};

use super::record_change::{RecordChange, bodies, new_bodies, one_by_one, row_mapping};
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::view::{CurrentView, Span, View as _, Walk};
use crate::protection;
use crate::router::remote::Alteration;
use crate::schema::{Reshape, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

/// Keys that one commit of a transformation rewrites.
const BATCH_KEYS: usize = 256;

/// The new records of a key, and their expiry.
struct Reshaped {
    key: Vec<u8>,
    bodies: Vec<Vec<u8>>,
    expires_at: Option<u64>,
}

impl Reshaped {
    /// The original records of a row, for rollback.
    fn unchanged(row: &Row) -> Self {
        let bodies = bodies(row).into_iter().map(<[u8]>::to_vec).collect();
        Self { key: row.key().to_vec(), bodies, expires_at: row.expires_at() }
    }
}

/// The state of a running rewrite of a write-locked table.
struct Rewriting<'r> {
    table: &'r Table,
    /// The schema version that was set when the table was write-locked. The locked table accepts only commits
    /// that check this version.
    sealed: u64,
    job: &'r Arc<SchemaJob>,
    /// The rows overwritten so far.
    undo: Vec<Row>,
}

impl Admin {
    /// Rewrites every record with `change` and activates `schema`. Returns the original number of records; in
    /// a bag, records that become equal are merged. The table's name, kind and limits cannot change, and
    /// `change` must preserve each key. Takes O(n) time and temporarily doubles the table's memory use. It
    /// continues if the future is dropped, reports progress through [`Admin::changes`], and can be
    /// cancelled. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The table is unchanged after these errors: `BadSchema` if the name, kind or limits differ; `BadRecord`
    /// if `change` returns an invalid record or alters a key; any error from `change`; `Aborted` if it
    /// panics; `Protected` if an attribute is removed; `Cancelled`. Also `NoTable`, `Unsupported` for `db0`…`db15`, and `Transforming` if another
    /// schema change takes effect first.
    pub async fn transform_table<F>(&self, name: &str, schema: Schema, change: F) -> Result<u64, TableError>
    where
        F: Fn(RecordRef<'_>) -> Result<Record, TableError> + Send + 'static,
    {
        let table = if self.directory().is_replicated_user_table(name) {
            self.directory.get(name)
        } else {
            self.directory().user_table(name)
        };
        let source = Schema::clone(&table?.schema());
        self.transform_from(source, schema, change).await
    }

    /// Same as [`Admin::transform_table`], for a `schema` and `change` that were derived from `source`, the
    /// table's schema at that time. Of several transformations from the same source, on any nodes, at most
    /// one takes effect.
    ///
    /// # Errors
    /// Same as `transform_table`. After `Transforming` nothing was changed: derive both from the current
    /// schema and retry.
    pub async fn transform_from<F>(
        &self,
        source: Schema,
        schema: Schema,
        change: F,
    ) -> Result<u64, TableError>
    where
        F: Fn(RecordRef<'_>) -> Result<Record, TableError> + Send + 'static,
    {
        self.transform_in_batches(source, schema, one_by_one(change)).await
    }

    /// Same as [`Admin::transform_from`], for a `change` that takes many records at once.
    ///
    /// # Errors
    /// Same as `transform_from`.
    pub fn transform_in_batches(
        &self,
        source: Schema,
        schema: Schema,
        change: RecordChange,
    ) -> Boxed<'_, u64> {
        // The function is opaque, so only the names show that an attribute is discarded.
        match protection::check_transformation(&source, &schema, |_, name| schema.place_of(name).is_some()) {
            Ok(()) => transform_anywhere(self, source, schema, change),
            Err(refused) => Box::pin(std::future::ready(Err(refused))),
        }
    }

    async fn transform(
        &self,
        table: &Arc<Table>,
        schema: Schema,
        change: RecordChange,
        job: &Arc<SchemaJob>,
    ) -> Result<u64, TableError> {
        let old = Schema::clone(&table.schema());
        // Wait for running commits. From here on only this transformation can write.
        let sealed = table.next_schema_version();
        table.set_version(sealed, true).await?;
        let after = schema.alter().version(sealed + 1).build()?;
        let rewriting = Rewriting { table, sealed, job, undo: Vec::new() };
        let done = self.transform_locked(table.clone(), &after, rewriting, change).await;
        let after = if done.is_ok() { after } else { old.alter().version(sealed + 1).build()? };
        // The outcome is already persisted: either the new schema or the old one.
        let enforced = self.enforce(table, after).await;
        table.end_layout_change();
        let count = done?;
        Ok(enforced.map(|()| count)?)
    }

    async fn transform_locked(
        &self,
        table: Arc<Table>,
        schema: &Schema,
        mut rewriting: Rewriting<'_>,
        change: RecordChange,
    ) -> Result<u64, TableError> {
        let old = Schema::clone(&table.schema());
        let (shape, job) = (schema.clone(), rewriting.job.clone());
        let source = table.clone();
        let reshaped = mnemon_platform::spawn_blocking(move || reshape(&source, &shape, &change, &job)).await;
        let reshaped = reshaped.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))?;
        // A crash or a full disk must not leave a partial transformation, so nothing is logged until it is
        // complete.
        self.local.store().begin_rewrite(table.id())?;
        let done = self.rewrite_and_commit(&mut rewriting, schema, reshaped).await;
        if done.is_err() {
            self.roll_back_rows(rewriting, &old).await?;
        }
        self.local.store().end_rewrite(table.id())?;
        done
    }

    async fn rewrite_and_commit(
        &self,
        rewriting: &mut Rewriting<'_>,
        schema: &Schema,
        reshaped: Vec<Reshaped>,
    ) -> Result<u64, TableError> {
        let count = self.rewrite_with_indexes(rewriting, schema, reshaped).await?;
        if schema.storage() == Storage::Disc {
            self.publish_rewrite(rewriting.table, schema, rewriting.job).await?;
        } else {
            rewriting.job.decide()?;
            self.define(rewriting.table, schema).await?;
        }
        Ok(count)
    }

    /// Restores the overwritten rows. This is not logged, so a disk error cannot make it fail.
    async fn roll_back_rows(&self, rewriting: Rewriting<'_>, old: &Schema) -> Result<(), TableError> {
        let Rewriting { table, sealed, undo, .. } = rewriting;
        let before = undo.iter().map(Reshaped::unchanged).collect();
        drop(undo);
        let job = Arc::new(SchemaJob::default());
        let mut back = Rewriting { table, sealed, job: &job, undo: Vec::new() };
        self.rewrite_with_indexes(&mut back, old, before).await.map(drop)
    }

    /// Writes the records and rebuilds the schema's indexes.
    async fn rewrite_with_indexes(
        &self,
        rewriting: &mut Rewriting<'_>,
        schema: &Schema,
        reshaped: Vec<Reshaped>,
    ) -> Result<u64, TableError> {
        let table = rewriting.table;
        for index in table.local()?.copy().indexed() {
            self.drop_index(table, &index).await?;
        }
        table.begin_layout_change(schema);
        let count = self.rewrite(rewriting, reshaped).await?;
        for index in schema.index_ids() {
            self.build_index(table, index, rewriting.job).await?;
        }
        Ok(count)
    }

    async fn rewrite(
        &self,
        rewriting: &mut Rewriting<'_>,
        reshaped: Vec<Reshaped>,
    ) -> Result<u64, TableError> {
        let Rewriting { table, sealed, job, undo } = rewriting;
        let table = table.local()?;
        job.enter("writing", reshaped.len() as u64);
        let mut count = 0;
        let mut rest = reshaped.into_iter();
        loop {
            // Free each batch after writing it, to offset the replaced rows that are kept for rollback.
            let batch: Vec<Reshaped> = rest.by_ref().take(BATCH_KEYS).collect();
            if batch.is_empty() {
                return Ok(count);
            }
            job.check()?;
            let mut ops = Vec::new();
            for Reshaped { key, bodies, expires_at } in &batch {
                count += bodies.len() as u64;
                ops.extend(rewrite_ops(table, key, bodies, *expires_at));
            }
            undo.extend(batch.iter().filter_map(|of| table.store().get(table.copy(), &of.key)));
            let checks = vec![Check::Schema { table: table.id(), version: *sealed }];
            table
                .replica()
                .commit(&Commit { time_ms: table.now_ms(), checks, ops, with_before: false })
                .await?;
            batch.iter().for_each(|row| table.evict_if_over_limit(Some(&row.key)));
            job.advance(batch.len() as u64);
            tokio::task::yield_now().await;
        }
    }
}

/// Transforms a local or replicated table.
fn transform_anywhere(admin: &Admin, source: Schema, schema: Schema, change: RecordChange) -> Boxed<'_, u64> {
    Box::pin(async move {
        let schema = schema.with_keys_of(&source);
        if admin.directory().is_replicated_user_table(source.name()) {
            check_fixed_settings(&source, &schema)?;
            let mapping = row_mapping(schema.clone(), change);
            return Box::pin(admin.transform_replicated(source, schema, mapping)).await;
        }
        let table = admin.directory().user_table(source.name())?;
        table.check_schema_is(&source)?;
        if table.schema().storage() == Storage::Disc {
            // Fail early if there is no data directory.
            admin.storage_controller(&table)?;
        }
        check_fixed_settings(&source, &schema)?;
        let transformation = admin.detach(|admin| async move {
            let listed = admin.register_change(&table.name(), "transform".to_owned());
            let changing = admin.changing.lock().await;
            listed.check_cancelled()?;
            // Another change may have taken effect while this one waited for the lock.
            table.check_exists()?;
            table.check_schema_is(&source)?;
            if table.schema().storage() == Storage::DiscOnly {
                let mapping = row_mapping(schema.clone(), change);
                return listed.end(admin.transform_on_disc(changing, schema, mapping, &listed).await);
            }
            listed.begin()?;
            listed.end(admin.transform(&table, schema, change, listed.job()).await)
        });
        transformation.await
    })
}

/// Checks that a transformation keeps the table's name, kind, limits and storage.
///
/// # Errors
/// `BadSchema`.
fn check_fixed_settings(source: &Schema, schema: &Schema) -> Result<(), TableError> {
    if schema.name() == source.name() && schema.copy_spec() == source.copy_spec() {
        return Ok(());
    }
    let cause = "a transformation cannot change the table's name, kind, size limits or storage".to_owned();
    Err(TableError::BadSchema(cause))
}

/// Applies `change` to all records and checks the results against the new schema.
fn reshape(
    table: &Table,
    schema: &Schema,
    change: &RecordChange,
    job: &SchemaJob,
) -> Result<Vec<Reshaped>, TableError> {
    let rows = all_rows(table)?;
    job.enter("computing", rows.len() as u64);
    let mut reshaped = Vec::with_capacity(rows.len());
    for batch in rows.chunks(BATCH_KEYS) {
        job.check()?;
        for (row, bodies) in batch.iter().zip(new_bodies(schema, batch, change)?) {
            reshaped.push(Reshaped { key: row.key().to_vec(), bodies, expires_at: row.expires_at() });
        }
        job.advance(batch.len() as u64);
    }
    Ok(reshaped)
}

/// Builds the operations that replace a key's records. They set the expiry explicitly. With `Expiry::Keep`, a
/// row that expired during the transformation would be recreated without any expiry.
fn rewrite_ops<'a>(
    table: &TableVersion,
    key: &'a [u8],
    bodies: &'a [Vec<u8>],
    expires_at: Option<u64>,
) -> Vec<TableOp<'a>> {
    let id = table.id();
    let expiry = expires_at.map_or(Expiry::Never, Expiry::At);
    let puts = bodies.iter().map(move |body| TableOp {
        table: id,
        op: Op::Put {
            key: key.into(),
            body: body.as_slice().into(),
            expiry,
            when: When::Always,
            over_bytes_only: false,
        },
    });
    if table.kind() != Kind::Bag {
        return puts.collect();
    }
    let delete = Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 };
    std::iter::once(TableOp { table: id, op: delete }).chain(puts).collect()
}

impl Admin {
    /// Like [`Admin::transform_from`], but another node resumes it after a failure, and it can add attributes to an
    /// eventual table.
    ///
    /// # Errors
    /// Same as `transform_from`.
    pub fn reshape_table(&self, source: Schema, schema: Schema, reshape: Reshape) -> Boxed<'_, u64> {
        Box::pin(async move {
            let schema = schema.with_keys_of(&source);
            protection::check_transformation(&source, &schema, |place, _| reshape.keeps(place))?;
            if source.is_eventual() && self.directory().is_replicated_user_table(source.name()) {
                check_fixed_settings(&source, &schema)?;
                let defaults = reshape
                    .appended_to(&source, &schema)
                    .ok_or_else(|| TableError::fixed_attributes(source.name()))?;
                return Box::pin(
                    self.add_eventual_attributes(&source, schema.with_defaults(&source, &defaults)?),
                )
                .await;
            }
            if self.directory().is_replicated_user_table(source.name())
                && self.router.has_level(FormatLevel::RESUMED_JOBS)
            {
                check_fixed_settings(&source, &schema)?;
                return self.reshape_replicated(source, schema, Some(reshape)).await;
            }
            if !self.is_altered_elsewhere(source.name()) {
                let change = one_by_one(move |record| reshape.apply(record));
                return transform_anywhere(self, source, schema, change).await;
            }
            let json = |schema: &Schema| {
                serde_json::to_string(schema).map_err(|cause| TableError::BadSchema(cause.to_string()))
            };
            let alteration =
                Alteration::Reshape { source: json(&source)?, schema: json(&schema)?, columns: reshape.0 };
            self.forward_alteration(source.name(), alteration).await?.size()
        })
    }
}

/// Returns all rows. The table must be write-locked.
fn all_rows(table: &TableVersion) -> Result<Vec<Row>, TableError> {
    let mut rows: Vec<Row> = Vec::new();
    CurrentView(table.store()).walk(table.local()?, &Span::all(), &mut |row| {
        rows.push(row.clone());
        Walk::On
    })?;
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;
    use mnemon_term::{Term, TermRef};

    use super::*;
    use crate::catalog::Catalog;
    use crate::query::Query;
    use crate::schema::AttributeType;

    fn shape(names: &[&str], index: &str, kind: Kind) -> Schema {
        let builder = names.iter().fold(Schema::builder("t").kind(kind), |builder, name| {
            builder.attribute(*name, AttributeType::Any)
        });
        builder.index(index).build().unwrap()
    }

    async fn filled(kind: Kind) -> (Arc<Catalog>, Arc<Table>) {
        let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(1))));
        let table = catalog.admin().create(shape(&["id", "age", "name"], "age", kind)).await.unwrap();
        for i in 0..1_000i64 {
            let record = Record::new([TermRef::from(i), TermRef::from(i % 7), TermRef::from("x")]).unwrap();
            table.write(record.as_ref()).await.unwrap();
        }
        (catalog, table)
    }

    #[tokio::test]
    async fn records_get_the_new_shape_and_indexes_follow_their_attribute() {
        for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
            let (catalog, table) = filled(kind).await;
            let new = shape(&["id", "email", "age"], "age", kind);
            let reshape = Reshape::by_name(&table.schema(), &new);
            let count =
                catalog.admin().transform_table("t", new, move |record| reshape.apply(record)).await.unwrap();
            assert_eq!(count, 1_000);
            assert_eq!(table.schema().attribute_names(), ["id", "email", "age"]);
            assert_eq!(table.index_read("age", &Term::Int(3)).await.unwrap().len(), 143);
            let all = table.select(&Query::all()).await.unwrap();
            assert!(all.iter().all(|object| object.record().arity() == 3));
            assert!(all.iter().all(|object| object.record().get(1).is_some_and(TermRef::is_nil)));
        }
    }

    #[tokio::test]
    async fn a_record_that_cannot_be_transformed_leaves_everything_as_it_was() {
        let (catalog, table) = filled(Kind::Set).await;
        let new = shape(&["id", "age"], "age", Kind::Set);
        let keyless =
            |record: RecordRef<'_>| Ok(Record::new([record.get(1).unwrap_or(TermRef::NIL), TermRef::NIL])?);
        let refused = catalog.admin().transform_table("t", new.clone(), keyless).await;
        assert!(matches!(refused, Err(TableError::BadRecord { .. })));
        let panicking = |_: RecordRef<'_>| -> Result<Record, TableError> { panic!("boom") };
        let refused = catalog.admin().transform_table("t", new, panicking).await;
        assert!(matches!(refused, Err(TableError::Aborted(_))));
        assert_eq!(table.schema().arity(), 3);
        assert_eq!(table.index_read("age", &Term::Int(3)).await.unwrap().len(), 143);
        let record = Record::new([TermRef::from(5_000i64), TermRef::from(3i64), TermRef::from("x")]).unwrap();
        table.write(record.as_ref()).await.unwrap();
        assert_eq!(table.index_read("age", &Term::Int(3)).await.unwrap().len(), 144);
    }
}
