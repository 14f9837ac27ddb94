//! `transform_table` with Rust types: every record becomes a value of another type.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use mnemon_table::schema::{Attribute, AttributeType, FieldOrder, Schema, read_as, write_as};
use mnemon_table::{Catalog, TableError as Error};
use mnemon_term::RecordRef;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Node;
use crate::layout::{Misfit, fits, order_of, with_fields};
use crate::shape::{Shape, field_places, shape_of};
use crate::table::Table;
use crate::trial::Trial;

/// Pause before a transformation is retried after another schema change.
const RETRY_EVERY: Duration = Duration::from_millis(20);

impl Node {
    /// Rewrites every record of a table by `change` and gives the table the shape of `New`. Attributes are named after
    /// its fields; those that keep their name keep type and index. `change` must give each record the key it had. For
    /// when a program has a new version of its type and the table is to live on.
    ///
    /// The call may stay in the program until the type changes again: a table whose records are of `New` already, and no longer of
    /// `Old`, is opened as it is. Where both types read the same records nothing tells whether it was done, and it is done at each call:
    /// give such a field another name. Fields that are only new and have defaults need no call at all: see [`Node::open_or_create`].
    ///
    /// Overlapping calls, on one node or several, behave as if made one after another: the first converts the records, and the others
    /// wait for it and open the table.
    ///
    /// Meanwhile readers go on, and writers are refused with [`Error::Transforming`] (transactions wait). A reader may meet
    /// both shapes, so handles of the old type answer [`Error::Term`] from some moment on; the new handle is the answer
    /// of this call. O(n), twice the table's memory while it runs; it goes on when the caller is dropped.
    ///
    /// # Errors
    /// [`Error::BadRecord`] when `change` gives a record another key, [`Error::BadSchema`] when `New` is no record, has
    /// no field names for another number of attributes, or lacks an attribute that has an index (drop it first),
    /// [`Error::Term`] for a record that is not an `Old`, [`Error::Aborted`] when `change` panics: nothing was changed.
    /// [`Error::NoTable`]; [`Error::Unsupported`] for `db0`…`db15`.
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
    /// assert_eq!(users.index_read("name", "Ada").await?, [UserV2 { id: 1, name: "Ada".into(), email: None }]);
    /// # Ok(()) }
    /// ```
    pub async fn transform_table<Old, New, F>(&self, name: &str, change: F) -> Result<Table<New>, Error>
    where
        Old: DeserializeOwned,
        New: Serialize + DeserializeOwned,
        F: Fn(Old) -> New + Send + 'static,
    {
        // Shared between attempts; the lock only makes it `Sync`.
        let change = Arc::new(Mutex::new(change));
        loop {
            let change = change.clone();
            let change = move |old: Old| (change.lock().unwrap_or_else(PoisonError::into_inner))(old);
            match self.transform_unless_done(name, change).await {
                // Another change came first, possibly the same transformation.
                Err(Error::Transforming(_)) => tokio::time::sleep(RETRY_EVERY).await,
                result => return result,
            }
        }
    }

    /// One attempt of [`Node::transform_table`]. Fails with `Transforming` if the schema changes before the attempt takes effect.
    async fn transform_unless_done<Old, New, F>(&self, name: &str, change: F) -> Result<Table<New>, Error>
    where
        Old: DeserializeOwned,
        New: Serialize + DeserializeOwned,
        F: Fn(Old) -> New + Send + 'static,
    {
        let table = self.catalog().table(name)?;
        let shape = table.shape();
        let old = Schema::clone(&table.schema());
        let is_done = order_of::<New>(&old).is_ok()
            && (order_of::<Old>(&old).is_err()
                || Trial::of::<Old>(&table).fails() && Trial::of::<New>(&table).fits());
        if shape % 2 == 1 || table.shape() != shape {
            // The sampled records may belong to a transformation that is still running.
            return Err(Error::Transforming(name.to_owned()));
        }
        if is_done {
            return Table::of(table);
        }
        let schema = reshaped::<New>(&old)?;
        rewrite(self.catalog(), old, schema, change).await?;
        Table::of(self.catalog().table(name)?)
    }
}

/// Rewrites a table's records, values of `Old`, under a schema for those of `New`. Fields that `Old` has and the records lack take
/// their defaults. Fails with `Transforming` if `old` is no longer the table's schema.
pub(crate) async fn rewrite<Old, New, F>(
    catalog: &Arc<Catalog>,
    old: Schema,
    schema: Schema,
    change: F,
) -> Result<(), Error>
where
    Old: DeserializeOwned,
    New: Serialize + DeserializeOwned,
    F: Fn(Old) -> New + Send + 'static,
{
    let name = old.name();
    let read_in = match order_of::<Old>(&old) {
        Ok(order) => order,
        Err(Misfit::NewFields(_)) => {
            let names = old.field_names().into_iter().map(str::to_owned).collect();
            Some(Arc::new(FieldOrder { names, places: Vec::new() }))
        }
        Err(misfit) => return Err(misfit.into_error(name)),
    };
    let write_in = order_of::<New>(&schema).map_err(|misfit| misfit.into_error(name))?;
    let change = move |record: RecordRef<'_>| {
        let new = change(read_as(record, read_in.as_deref())?);
        Ok(write_as(&new, write_in.as_deref())?)
    };
    catalog.transform_from(old, schema, change).await.map(drop)
}

/// The schema with the attributes of a type.
fn reshaped<T: DeserializeOwned>(old: &Schema) -> Result<Schema, Error> {
    let names: Vec<&str> = match shape_of::<T>() {
        Shape::Struct(listed) => attribute_names::<T>(listed, old),
        _ => old.attribute_names(),
    };
    let takes = |name: &str| {
        let known = old.attributes().iter().find(|attribute| attribute.name() == name);
        known.map_or(AttributeType::Any, Attribute::attribute_type)
    };
    let attributes = names.iter().map(|name| Attribute::new(*name, takes(name)));
    let schema = old.alter().attributes(attributes).build()?;
    fits::<T>(&schema)?;
    with_fields::<T>(schema)
}

/// A name for each field of a type: of several that mean one field, that which the table has.
fn attribute_names<'n, T: DeserializeOwned>(
    listed: &'static [&'static str],
    old: &'n Schema,
) -> Vec<&'n str> {
    let places = field_places::<T>(listed);
    let mut names: Vec<&'n str> = Vec::new();
    for (name, place) in listed.iter().zip(places) {
        if place == names.len() {
            names.push(name);
        } else if old.place_of(name).is_some()
            && let Some(chosen) = names.last_mut()
        {
            *chosen = name;
        }
    }
    names
}

/// The schema with an attribute more for each of these fields.
pub(crate) fn extended(old: &Schema, fields: &[&'static str]) -> Result<Schema, Error> {
    let new = fields.iter().map(|name| Attribute::new(*name, AttributeType::Any));
    let attributes = old.attributes().iter().cloned().chain(new);
    let names = old.field_names().into_iter().chain(fields.iter().copied());
    old.alter().attributes(attributes).fields(names).build()
}
