//! Keys and indexes that are not sorted as their Rust types are: finding them, working around them, and rebuilding them.

use mnemon_store::IndexId;
use mnemon_table::query::{Condition, Query, Test};
use mnemon_table::schema::Schema;
use mnemon_table::{Object, TableError as Error};
use mnemon_term::{Collation, RecordRef, TermRef};

use super::{Difference, Setting, Table};
use crate::audit::audited;
use crate::encoded::Encoded;
use crate::layout::Layout;

impl<T> Table<T> {
    /// Sorts the table's key and indexes in the order of their Rust types, if they are not. That is so if an older version
    /// of Mnemon has created the table, or if the order of a type has changed. Searches then give the right results by
    /// scanning, and [`differences`](Self::differences) lists [`Setting::Order`]. Opening the table with a definition
    /// already rebuilds a key that could hold one value twice.
    ///
    /// Rebuilding the key copies the table as a migration does, and may move records to other partitions.
    ///
    /// # Errors
    /// The table is unchanged after these: [`Error::BadRecord`] or [`Error::Duplicate`] if two keys or unique values are
    /// equal in Rust, such as the decimals 1.5 and 1.50;
    /// [`Error::Unsupported`] for the key of an eventual table; [`Error::Transforming`] during another change.
    #[doc(alias = "reindex")]
    pub async fn rebuild(&self) -> Result<(), Error> {
        let (catalog, name) = (self.catalog()?, self.name());
        let schema = catalog.open(&name).await?.schema().clone();
        let stale =
            stale_collations(&*self.codec.current_layout(&self.table, &schema)?, &schema, |_, _| true);
        if stale.is_empty() {
            return Ok(());
        }
        audited(&catalog, "rebuild", &name, catalog.admin().change_collations(&name, &stale)).await
    }

    /// Rebuilds the key if the table would store equal values, such as 1.5 and 1.50, as two records. An `is_earlier`
    /// definition leaves the collation of a later one, because the two would copy the table at every start.
    pub(super) async fn rebuild_ambiguous_key(&self, is_earlier: bool) -> Result<(), Error> {
        let (catalog, name, schema) = (self.catalog()?, self.name(), self.schema());
        let is_ambiguous = |place, wanted: &Collation| place == 0 && wanted.has_synonyms();
        let stale =
            stale_collations(&*self.codec.current_layout(&self.table, &schema)?, &schema, is_ambiguous);
        if stale.is_empty() || is_earlier && schema.collation(0).has_synonyms() {
            return Ok(());
        }
        match audited(&catalog, "rebuild", &name, catalog.admin().change_collations(&name, &stale)).await {
            Err(cause @ (Error::BadRecord { .. } | Error::Unsupported { .. })) => {
                Err(Error::BadSchema(format!(
                    "cannot open table {name:?}: it can store equal keys as different records, and rebuilding it has \
                 failed: {cause}; to correct its records, open it with `OnDifference::Warn`"
                )))
            }
            rebuilt => rebuilt,
        }
    }

    /// Reports the attributes whose searches scan until the table is rebuilt.
    pub(super) fn stale_order(&self) -> Result<Option<Difference>, Error> {
        let schema = self.schema();
        // Conditions do not depend on where an index has `None`.
        let is_harmless = |place, wanted: &Collation| {
            place > 0 && *wanted == Collation::Nullable && schema.collation(place).is_plain()
        };
        let matters = |place, wanted: &Collation| schema.is_sorted_by(place) && !is_harmless(place, wanted);
        let stale = stale_collations(&*self.codec.current_layout(&self.table, &schema)?, &schema, matters);
        let names = Vec::from_iter(stale.into_iter().map(|(name, _)| name)).join(", ");
        let (defined, actual) = (format!("of Rust for {names}"), "an outdated order".to_owned());
        Ok((!names.is_empty()).then_some(Difference {
            setting: Setting::Order,
            defined,
            actual,
            is_set_by_operator: false,
        }))
    }

    /// Whether a write needs [`check_unique_values`].
    #[inline]
    pub(crate) fn has_stale_unique_index(&self, encoded: &Encoded<'_>) -> bool {
        self.codec.has_synonyms && stale_unique_indexes(encoded, &self.table.schema()).next().is_some()
    }
}

/// The collations that the fields need and the schema lacks, by attribute name.
fn stale_collations(
    layout: &Layout,
    schema: &Schema,
    matters: impl Fn(u16, &Collation) -> bool,
) -> Vec<(String, Collation)> {
    let wanted = layout.placed_fields().map(|(place, field)| (place, field.collation_at(schema, place)));
    let stale =
        wanted.filter(|(place, wanted)| !schema.collation(*place).covers(wanted) && matters(*place, wanted));
    stale
        .map(|(place, wanted)| (schema.attributes()[usize::from(place)].name().to_owned(), wanted.clone()))
        .collect()
}

fn value(record: RecordRef<'_>, place: u16) -> TermRef<'_> {
    record.get(place.into()).unwrap_or(TermRef::NIL)
}

/// The unique indexes that would take another form of the record's values for different values.
fn stale_unique_indexes<'s>(encoded: &Encoded<'_>, schema: &'s Schema) -> impl Iterator<Item = &'s IndexId> {
    let is_stale = move |place: u16| {
        encoded.layout.field_at(place).is_some_and(|field| {
            let comparison = &field.typing.comparison;
            comparison.collation.has_synonyms() && !field.is_served_by(schema.collation(place))
                || comparison.hides_synonyms_of(value(encoded.record.as_ref(), place))
        })
    };
    schema.unique_indexes().filter(move |index| index.positions().any(is_stale))
}

/// Refuses a record whose unique values another record has in a form that the index does not recognize.
pub(crate) async fn check_unique_values(
    transaction: &mnemon_table::Transaction,
    table: &mnemon_table::Table,
    encoded: &Encoded<'_>,
) -> Result<(), Error> {
    let (schema, record, layout) = (table.schema().clone(), encoded.record.as_ref(), &encoded.layout);
    for index in Vec::from_iter(stale_unique_indexes(encoded, &schema)) {
        let places = Vec::from_iter(index.positions());
        if places.iter().any(|place| value(record, *place).is_nil()) {
            continue;
        }
        let equal = |place: &u16| Ok(Condition::On(*place, Test::Eq(value(record, *place).to_term()?)));
        let query = Query::new(Condition::And(places.iter().map(equal).collect::<Result<_, Error>>()?))?;
        let query = query.compared_by(&schema, |place| {
            Some(layout.field_at(place)?.comparison_in(&schema, place).for_operand(value(record, place)))
        })?;
        let holders = transaction.select(table, &query).await?;
        let shares = |other: &Object, place: u16| value(other.record(), place).exact_eq(value(record, place));
        // A record may keep its values. The commit checks identical ones, so that two records can exchange them.
        if !holders.iter().any(|other| shares(other, 0))
            && !holders.iter().all(|other| places.iter().all(|place| shares(other, *place)))
        {
            return Err(schema.duplicate_error(index));
        }
    }
    Ok(())
}
