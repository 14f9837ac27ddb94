//! Changes the collations of a table, and rebuilds the key or the indexes that are sorted by them.

use std::sync::Arc;

use mnemon_term::Collation;

use crate::admin::Admin;
use crate::admin::migration::migrate_locally;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::router::remote::Alteration;
use crate::schema::Schema;

/// New collations, each with the name of its attribute.
type Collations = [(String, Collation)];

impl Admin {
    /// Gives attributes new collations. A new collation of the key copies the table, as a transformation does.
    ///
    /// # Errors
    /// The table is unchanged after these: `BadRecord` or `Duplicate` if two keys or unique values would
    /// be equal; `Unsupported` for the key of an eventual table; `Transforming` if another change interferes.
    pub fn change_collations<'f>(&'f self, name: &'f str, collations: &'f Collations) -> Boxed<'f, ()> {
        Box::pin(async move {
            let (source, _) = self.current_schema(&*self.directory.open(name).await?).await?;
            let schema = collated(&source, collations);
            if schema == source {
                return Ok(());
            }
            // As in `add_index`, an index that a partition could reject is built on a copy.
            let may_be_rejected = source.partitions().is_some()
                && (!schema.unique_indexes().eq(source.unique_indexes())
                    || source.has_disc_only_replica() && schema.index_ids() != source.index_ids());
            if schema.collation(0) == source.collation(0) && !may_be_rejected {
                let here = Box::pin(self.collate_in_place(name, collations));
                self.alter_anywhere(name, Alteration::Collations(collations.to_vec()), here).await
            } else if source.is_eventual() {
                let cause = "the keys of an eventually consistent table cannot be rebuilt; copy its records to a new table";
                Err(TableError::Unsupported { table: name.to_owned(), cause })
            } else if self.directory().is_replicated(name) {
                self.reshape_replicated(source, schema, None).await.map(drop)
            } else {
                self.detach(|admin| admin.rekey_local_table(source, schema)).await
            }
        })
    }

    /// Changes collations other than that of the key. Continues if the future is dropped.
    pub(super) async fn collate_in_place(
        &self,
        name: &str,
        collations: &Collations,
    ) -> Result<(), TableError> {
        let (name, collations) = (name.to_owned(), collations.to_vec());
        let change = self.detach(|admin| async move {
            let change = |schema: &Schema| collated(schema, &collations).with_keys_of(schema).alter().build();
            admin.change_settings(&name, &Arc::default(), &change).await
        });
        change.await
    }

    async fn rekey_local_table(self: Arc<Self>, source: Schema, schema: Schema) -> Result<(), TableError> {
        let listed = self.register_change(source.name(), "rebuild".to_owned());
        let changing = self.changing.lock().await;
        listed.check_cancelled()?;
        self.directory().user_table(source.name())?.check_schema_is(&source)?;
        listed.end(migrate_locally(&self, changing, schema, None, &listed).await.map(drop))
    }
}

fn collated(schema: &Schema, collations: &Collations) -> Schema {
    schema.with_collations(|place| {
        let new = collations.iter().find(|(name, _)| schema.place_of(name) == Some(place));
        new.map_or(schema.collation(place), |(_, collation)| collation).clone()
    })
}
