//! The fence of a local database, for tests of the writes that meet it.

use mnemon_table::Catalog;

/// Rejects writes to a local database, as a restore does before its switch. Returns a function that ends this.
///
/// # Panics
/// If the database is not local.
pub fn fence_database(catalog: &Catalog, number: usize) -> impl FnOnce() {
    let store = catalog.local_store();
    let rows = store.copy(catalog.database(number).id()).expect("the database is local");
    let version = rows.schema_version();
    store.set_schema_version(&rows, version + 1, true);
    move || store.set_schema_version(&rows, version + 2, false)
}
