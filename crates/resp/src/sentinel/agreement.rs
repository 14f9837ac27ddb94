//! The record of which node is the master. It is the one row of a table on all nodes, so every node learns of each change.

use std::sync::Arc;

use mnemon_table::schema::Placement;
use mnemon_table::{Catalog, TableError};
use mnemon_term::{Record, Term, TermRef};

const TABLE: &str = "mnemon.sentinel";
const KEY: &str = "master";

/// The ID of the master, according to this node's replica.
pub(super) fn read(catalog: &Catalog) -> Option<String> {
    let found = catalog.get(TABLE).ok()?.local().ok()?.dirty_read(&KEY.into()).ok()??;
    let TermRef::Binary(id) = found.record().get(1)? else { return None };
    String::from_utf8(id.to_vec()).ok()
}

/// Makes a node the master, unless the record has changed since it named `old`.
pub(super) async fn replace(
    catalog: Arc<Catalog>,
    old: Option<String>,
    new: String,
) -> Result<(), TableError> {
    if matches!(catalog.get(TABLE), Err(TableError::NoTable(_))) {
        catalog.admin().create_anywhere(catalog.schema(TABLE).placement(Placement::All).build()?).await?;
    }
    let row = |id: &str| Record::new(&[Term::from(KEY), id.into()]);
    let (table, old, new) = (&catalog.get(TABLE)?, &old.as_deref().map(row).transpose()?, &row(&new)?);
    let replace = async |within: mnemon_table::Transaction| {
        let stored = within.read(table, &KEY.into()).await?.map(|found| found.to_record()).transpose()?;
        if stored == *old { within.write(table, new.as_ref()).await } else { Ok(()) }
    };
    catalog.transaction(replace).await
}
