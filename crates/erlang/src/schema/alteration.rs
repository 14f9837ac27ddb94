//! Requests that change the replicas or settings of an existing table.

use mnemon_table::CopyChange;
use mnemon_table::schema::{AccessMode, Placement, Schema, Storage};
use mnemon_term::Term;

use super::{parse_load_order, parse_partitions, transformation};
use crate::answer::{Answer, ErrorReply};
use crate::read::parse_name;
use crate::reason::Reason;
use crate::tables::Tables;

/// Executes a change. Returns `None` if the request is not one.
pub(super) async fn request(
    tables: &Tables,
    verb: &str,
    args: &[Term],
) -> Result<Option<Answer>, ErrorReply> {
    let Some((table, args)) = args.split_first() else { return Ok(None) };
    let catalog = &tables.catalog;
    let name = || tables.writable_name(table);
    match (verb, args) {
        ("add_table_copy", [to, kind]) => {
            let (name, change) = (name()?, CopyChange::AddAs(node(to)?, storage(kind)?));
            catalog.admin().change_copies(&name, change).await?;
        }
        ("del_table_copy", [from]) => {
            let (name, change) = (name()?, CopyChange::Drop(node(from)?));
            catalog.admin().change_copies(&name, change).await?;
        }
        ("move_table_copy", [from, to]) => {
            let (name, change) = (name()?, CopyChange::Move { from: node(from)?, to: node(to)? });
            catalog.admin().change_copies(&name, change).await?;
        }
        ("change_table_copy_type", [on, kind]) => {
            let (name, on, storage) = (name()?, node(on)?, storage(kind)?);
            if catalog.directory().is_replicated(&name)
                || catalog.router().member_name().is_some_and(|own| own != on)
            {
                catalog.admin().change_copies(&name, CopyChange::Store(on, storage)).await?;
            } else {
                let durability = catalog.directory().replica(&name)?.schema().durability();
                catalog.admin().change_table_storage(&name, storage, durability).await?;
            }
        }
        ("change_table_access_mode", [mode]) => {
            let (name, mode) = (name()?, parse_name(mode, "an access mode")?.parse::<AccessMode>()?);
            catalog.admin().change_table_access_mode(&name, mode).await?;
        }
        ("change_table_load_order", [order]) => {
            let (name, order) = (name()?, parse_load_order(order)?);
            catalog.admin().change_table_load_order(&name, order).await?;
        }
        ("change_table_annotation", [old, new]) => {
            let (name, old, new) =
                (name()?, parse_name(old, "an annotation")?, parse_name(new, "an annotation")?);
            catalog.admin().change_table_annotation(&name, &old, &new).await?;
        }
        ("change_table_partitions", [count]) => {
            let (name, count) = (name()?, parse_partitions(count)?);
            let schema = Schema::clone(&catalog.open(&name).await?.schema());
            let (Placement::Count(copies), Some(_)) = (schema.placement(), schema.partitions()) else {
                return Err(ErrorReply::new(
                    Reason::Unsupported,
                    format!("table {name:?} is not partitioned"),
                ));
            };
            Box::pin(catalog.admin().partition_table(&name, count, *copies, None)).await?;
        }
        ("transform_begin", [id, attributes, annotation]) => {
            return transformation::begin(tables, table, id, attributes, annotation).await.map(Some);
        }
        ("transform_table", [attributes, annotation, Term::List(pairs)]) => {
            transformation::run(tables, table, attributes, annotation, pairs).await?;
        }
        _ => return Ok(None),
    }
    Ok(Some(Answer::ok()))
}

fn node(name: &Term) -> Result<String, ErrorReply> {
    parse_name(name, "a node")
}

fn storage(name: &Term) -> Result<Storage, ErrorReply> {
    Ok(parse_name(name, "a storage type")?.parse::<Storage>()?)
}
