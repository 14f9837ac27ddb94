//! Typed `transform_table`: converts every record to a new Rust type.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use mnemon_table::schema::{Attribute, AttributeType, Schema};
use mnemon_table::{Catalog, TableError as Error};
use mnemon_term::RecordRef;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Node;
use crate::audit::audited;
use crate::decode_sample::DecodeSample;
use crate::field_info::fields_of;
use crate::layout::{Layout, fits, order_of, unknown_attributes, with_fields};
use crate::shape::{Shape, names_of, shape_of};
use crate::spans;
use crate::table::{Table, collated};
use crate::table_wait::TableWait;

/// The delay before retrying a transformation that conflicted with another schema change.
const RETRY_EVERY: Duration = Duration::from_millis(20);

impl Node {
    /// Migrates a table to a new version of its type by converting every record with `change`, which must
    /// preserve the key. The attributes are named after the fields of `New`; an attribute that keeps its name
    /// also keeps its type and index.
    ///
    /// The call can stay in the program until the type changes again: if the records can be read as `New` but
    /// no longer as `Old`, the table is just opened. If both types can read the same records, a completed
    /// migration cannot be detected and every call converts them again; a named
    /// [`migration`](crate::TableBuilder::migration) avoids this. Adding fields with defaults needs no migration: see [`Node::open_or_create`].
    ///
    /// Overlapping calls, on one node or several, behave as if made one after another: the first converts the records, and the others
    /// wait for it and open the table.
    ///
    /// The table accepts reads and writes during the migration, so `change` may be called more than once for a key.
    ///
    /// Afterwards, handles of the old type may return [`Error::Term`]; use the handle that this call returns. Takes O(n)
    /// time and temporarily doubles the table's memory use. The migration continues if the future is dropped.
    ///
    /// # Errors
    /// The table is unchanged after these errors: [`Error::BadRecord`] if `change` alters a key;
    /// [`Error::BadSchema`] if `New` is not a record type, has a different number of fields without naming
    /// them, or lacks an indexed attribute (drop the index first); [`Error::Term`] if a record is not an
    /// `Old`; [`Error::Aborted`] if `change` panics. Also [`Error::NoTable`], and [`Error::Unsupported`] for
    /// `db0`…`db15` and eventual tables.
    /// [`Error::Transforming`] if another job of the table keeps being interrupted for a minute.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::Node;
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct User { id: u32, name: String }
    /// #[derive(Debug, PartialEq, Serialize, Deserialize)]
    /// struct UserV2 { id: u32, name: String, email: Option<String> }
    ///
    /// let node = Node::builder().start().await?;
    /// let users = node.create_table::<User>("users").index("name").await?;
    /// users.write(&User { id: 1, name: "Ada".into() }).await?;
    ///
    /// let users = node
    ///     .transform_table("users", |old: User| UserV2 { id: old.id, name: old.name, email: None })
    ///     .await?;
    /// assert_eq!(users.read(&1).await?, Some(UserV2 { id: 1, name: "Ada".into(), email: None }));
    /// # Ok(()) }
    /// ```
    pub async fn transform_table<Old, New, F>(&self, name: &str, change: F) -> Result<Table<New>, Error>
    where
        Old: DeserializeOwned,
        New: Serialize + DeserializeOwned,
        F: Fn(Old) -> New + Send + 'static,
    {
        // The closure is shared between attempts. The mutex exists only to make it `Sync`.
        let change = Arc::new(Mutex::new(change));
        let mut wait = TableWait::new(name);
        loop {
            let change = change.clone();
            let change = move |old: Old| (change.lock().unwrap_or_else(PoisonError::into_inner))(old);
            match spans::slow("transform_table", Some(name), self.transform_unless_done(name, change)).await {
                // Another schema change is running or has just finished. It may be this same transformation.
                Err(Error::Transforming(_)) => wait.check(self.catalog())?,
                result => return result,
            }
            tokio::time::sleep(RETRY_EVERY).await;
        }
    }

    /// One attempt of [`Node::transform_table`]. Fails with `Transforming` if the schema changes before the attempt takes effect.
    async fn transform_unless_done<Old, New, F>(&self, name: &str, change: F) -> Result<Table<New>, Error>
    where
        Old: DeserializeOwned,
        New: Serialize + DeserializeOwned,
        F: Fn(Old) -> New + Send + 'static,
    {
        let table = self.catalog().open(name).await?;
        let shape = table.shape();
        let old = Schema::clone(&table.schema());
        let is_done = order_of::<New>(&old).is_ok()
            && (order_of::<Old>(&old).is_err()
                || unknown_attributes::<Old>(&old).len() > unknown_attributes::<New>(&old).len()
                || DecodeSample::anywhere::<Old>(&table).await?.fails()
                    && DecodeSample::anywhere::<New>(&table).await?.fits());
        if shape % 2 == 1 || table.shape() != shape {
            // The sampled records may belong to a transformation that is still running.
            return Err(Error::Transforming(name.to_owned()));
        }
        let fields = fields_of::<New>(&[]);
        if is_done {
            return Table::of(self.catalog(), table, fields);
        }
        let schema = collated::<New>(&reshaped::<New>(&old)?, &fields)?;
        rewrite(self.catalog(), old, schema, move |old| Ok(change(old))).await?;
        Table::of(self.catalog(), self.catalog().get(name)?, fields)
    }
}

/// Converts a table's records from `Old` to `New` and installs `schema`. Fields of `Old` that the records
/// lack take their defaults. Fails with `Transforming` if `old` is no longer the table's schema.
pub(crate) async fn rewrite<Old, New, F>(
    catalog: &Arc<Catalog>,
    old: Schema,
    schema: Schema,
    change: F,
) -> Result<(), Error>
where
    Old: DeserializeOwned,
    New: Serialize + DeserializeOwned,
    F: Fn(Old) -> Result<New, String> + Send + 'static,
{
    let name = old.name();
    if let unknown @ [_, ..] = unknown_attributes::<Old>(&old).as_slice() {
        return Err(Error::BadSchema(format!(
            "converting table {name:?} would discard the attributes {}; add them to the old type",
            unknown.join(", ")
        )));
    }
    let (source, target) =
        (Layout::for_reading::<Old>(&old)?, Layout::new::<New>(&schema, fields_of::<New>(&[]))?);
    let table = name.to_owned();
    let change = move |record: RecordRef<'_>| {
        let new = change(source.read(record, None)?).map_err(|cause| {
            let key = record.key().map(|key| format!("{key:?}")).unwrap_or_default();
            Error::BadRecord { table: table.clone(), cause: format!("key {key:.64}: {cause}") }
        })?;
        Ok(target.write(&new)?)
    };
    let name = old.name().to_owned();
    audited(catalog, "transform", &name, catalog.admin().transform_from(old, schema, change)).await.map(drop)
}

/// Returns `old` with its attributes replaced by the fields of `T`.
pub(crate) fn reshaped<T: DeserializeOwned>(old: &Schema) -> Result<Schema, Error> {
    let schema = old.alter().attributes(attributes_of::<T>(old)).build()?;
    fits::<T>(&schema)?;
    with_fields::<T>(schema)
}

/// Returns one attribute per field of `T`, with the name and type that it has in `old`, if any.
pub(crate) fn attributes_of<T: DeserializeOwned>(old: &Schema) -> Vec<Attribute> {
    let names: Vec<&str> = match shape_of::<T>() {
        Shape::Struct(_) => attribute_names::<T>(old),
        _ => old.attribute_names(),
    };
    let takes = |name: &str| {
        let known = old.attributes().iter().find(|attribute| attribute.name() == name);
        known.map_or(AttributeType::Any, Attribute::attribute_type)
    };
    names.iter().map(|name| Attribute::new(*name, takes(name))).collect()
}

/// Returns one name per field of `T`. Among a field's aliases, the one that the table already uses is
/// preferred.
fn attribute_names<T: DeserializeOwned>(old: &Schema) -> Vec<&str> {
    let choose = |names: &[&'static str]| {
        *names.iter().rfind(|name| old.place_of(name).is_some()).unwrap_or(&names[0])
    };
    names_of::<T>().into_iter().map(choose).collect()
}
