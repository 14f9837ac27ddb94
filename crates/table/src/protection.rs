//! Decides which changes a protected table or database refuses: those that discard its data, at once or later.

use crate::directory::{database_number, partition_number};
use crate::error::TableError;
use crate::schema::Schema;
use crate::table_version::TableVersion;

/// Whether a table or database is marked as protected.
#[must_use]
pub fn is_protected(table: &TableVersion) -> bool {
    setting_of(table, Schema::is_protected)
}

/// Reads a setting that databases can have too. The schema of a database's handle does not show it.
pub(crate) fn setting_of<T: Default>(table: &TableVersion, read: fn(&Schema) -> T) -> T {
    match database_of(table).zip(table.router.catalog()) {
        Some((number, catalog)) => catalog.directory().database_setting(number, read),
        None => read(&table.schema()),
    }
}

/// The number of the database that these rows are, or are a partition of.
pub(crate) fn database_of(table: &TableVersion) -> Option<usize> {
    let name = table.name();
    let number = database_number(&name).or_else(|| Some(partition_number(&name)?.0));
    number.filter(|_| table.is_database())
}

/// Checks that all rows of a table may be discarded. That is the only way to repair a damaged or lost one.
pub(crate) fn check_discard(table: &TableVersion) -> Result<(), TableError> {
    if !is_protected(table) || table.damage().is_some() {
        return Ok(());
    }
    let name = database_of(table).map_or_else(|| table.name(), |number| format!("db{number}"));
    let is_lost = table.router.catalog().is_some_and(|catalog| catalog.directory().is_lost(&name));
    if is_lost { Ok(()) } else { Err(TableError::Protected(name)) }
}

/// Checks that a protected table gets no stricter time to live or bound, and stays on disk.
pub(crate) fn check_settings(old: &Schema, new: &Schema) -> Result<(), TableError> {
    let is_stricter = |limit: fn(&Schema) -> Option<u64>| {
        limit(new).is_some_and(|next| limit(old).is_none_or(|current| next < current))
    };
    let discards = is_stricter(Schema::ttl_ms)
        || is_stricter(Schema::max_entries)
        || is_stricter(Schema::max_bytes)
        || old.storage().is_on_disc() && !new.storage().is_on_disc();
    refuse_if(discards, old)
}

/// Like [`check_settings`], and checks that a transformation keeps the old attribute at each position.
pub(crate) fn check_transformation(
    old: &Schema,
    new: &Schema,
    is_kept: impl Fn(u16, &str) -> bool,
) -> Result<(), TableError> {
    check_settings(old, new)?;
    refuse_if(!(0..).zip(old.attribute_names()).all(|(place, name)| is_kept(place, name)), old)
}

fn refuse_if(discards: bool, schema: &Schema) -> Result<(), TableError> {
    if discards && schema.is_protected() {
        return Err(TableError::Protected(schema.name().to_owned()));
    }
    Ok(())
}
