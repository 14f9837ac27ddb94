//! `transform_table`: rewrites every record of a table and installs a new schema.
//!
//! A transformation is a [migration](crate::admin::migration): it copies the converted records into a hidden table while
//! reads and writes continue, and then switches to that table. A failure therefore leaves the table unchanged.

use mnemon_term::{Record, RecordRef};

use super::record_change::{RecordChange, one_by_one, row_mapping};
use crate::admin::Admin;
use crate::admin::migration::migrate_locally;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::protection;
use crate::schema::{Reshape, Schema};

impl Admin {
    /// Rewrites every record with `change` and activates `schema`. Returns the original number of records; in
    /// a bag, records that become equal are merged. The table's name, kind and limits cannot change, and
    /// `change` must preserve each key. It is called again for records that are written meanwhile.
    ///
    /// Takes O(n) time and temporarily doubles the table's memory use. It
    /// continues if the future is dropped, reports progress through [`Admin::changes`], and can be
    /// cancelled. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The table is unchanged after these errors: `BadSchema` if the name, kind or limits differ; `BadRecord`
    /// if `change` returns an invalid record or alters a key; any error from `change`; `Aborted` if it
    /// panics; `Protected` if an attribute is removed; `OutOfMemory`; `Cancelled`.
    /// Also `NoTable`, `Unsupported` for `db0`…`db15`, and `Transforming` if another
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
            if self.directory().is_replicated_user_table(source.name()) {
                check_fixed_settings(&source, &schema)?;
                return self.reshape_replicated(source, schema, Some(reshape)).await;
            }
            transform_anywhere(self, source, schema, one_by_one(move |record| reshape.apply(record))).await
        })
    }
}

/// Transforms a local or replicated table.
fn transform_anywhere(admin: &Admin, source: Schema, schema: Schema, change: RecordChange) -> Boxed<'_, u64> {
    Box::pin(async move {
        let schema = schema.with_keys_of(&source);
        check_fixed_settings(&source, &schema)?;
        let mapping = row_mapping(schema.clone(), change);
        if admin.directory().is_replicated_user_table(source.name()) {
            return Box::pin(admin.transform_replicated(source, schema, mapping)).await;
        }
        let table = admin.directory().user_table(source.name())?;
        table.check_schema_is(&source)?;
        let transformation = admin.detach(|admin| async move {
            let listed = admin.register_change(&table.name(), "transform".to_owned());
            let changing = admin.changing.lock().await;
            listed.check_cancelled()?;
            // Another change may have taken effect while this one waited for the lock.
            table.check_exists()?;
            table.check_schema_is(&source)?;
            listed.end(migrate_locally(&admin, changing, schema, Some(mapping), &listed).await)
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::{Kind, ManualClock};
    use mnemon_term::{Term, TermRef};

    use super::*;
    use crate::catalog::Catalog;
    use crate::query::Query;
    use crate::schema::AttributeType;
    use crate::table::Table;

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
