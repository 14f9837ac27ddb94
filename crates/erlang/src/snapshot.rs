//! Sends the records of several tables as of one instant, for a backup that the client writes.

use std::sync::Arc;

use mnemon_store::Row;
use mnemon_table::{Catalog, Object, TableError};
use mnemon_term::Term;
use tokio::runtime::Handle;

use crate::answer::{Answer, ErrorReply};
use crate::conversation::Partner;
use crate::reason::Reason;
use crate::tables::Tables;

/// How long a node without a cluster keeps the snapshot.
const SNAPSHOT_MS: u64 = 3_600_000;

/// Handles `{snapshot_begin, Id, Tables}`. The tables follow each other in the given order.
pub(crate) async fn begin(tables: &Tables, id: &Term, names: &[Term]) -> Result<Answer, ErrorReply> {
    let names =
        names.iter().map(|name| Ok(tables.readable(name)?.name())).collect::<Result<Vec<_>, ErrorReply>>()?;
    let catalog = tables.catalog.clone();
    let send = async move |partner| match catalog.router().member_name() {
        Some(node) => Box::pin(send_cut(&catalog, &node, &names, partner)).await,
        None => send_local(catalog, names, partner).await,
    };
    tables.conversations.begin(id, send).await
}

async fn send_cut(
    catalog: &Catalog,
    node: &str,
    names: &[String],
    partner: Partner,
) -> Result<(), ErrorReply> {
    let mut captured = catalog.admin().cut(node, Some(names)).await?.tables;
    captured.retain(|table| table.node.as_ref().is_none_or(|of| of == node));
    for name in names {
        let place = captured.iter().position(|table| table.schema.name() == name);
        let mut rows = captured.swap_remove(place.ok_or_else(|| TableError::NoTable(name.clone()))?).rows();
        while let Some(page) = rows.next_page().await? {
            send_page(&partner, name, &page).await?;
        }
    }
    Ok(())
}

async fn send_local(catalog: Arc<Catalog>, names: Vec<String>, partner: Partner) -> Result<(), ErrorReply> {
    let (snapshot, runtime) = (catalog.admin().moment_of(Some(&names), SNAPSHOT_MS).await, Handle::current());
    // Pages may be read from disk.
    let sent = tokio::task::spawn_blocking(move || {
        for name in &names {
            for page in snapshot.pages(snapshot.table(&catalog, name)?) {
                runtime.block_on(send_page(&partner, name, &page?))?;
            }
        }
        Ok(())
    });
    sent.await.map_err(|stopped| ErrorReply::new(Reason::Failed, stopped.to_string()))?
}

async fn send_page(partner: &Partner, table: &str, rows: &[Row]) -> Result<(), ErrorReply> {
    let objects = Vec::from_iter(rows.iter().flat_map(Object::all_in));
    let records = Vec::from_iter(objects.iter().map(Object::record));
    let mut sent = 0;
    while sent < records.len() {
        sent += partner.exchange(table, &records[sent..]).await?.0;
    }
    Ok(())
}
