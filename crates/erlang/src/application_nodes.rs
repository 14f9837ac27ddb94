//! The list of application nodes, each with the storage type of its schema in Mnesia's terms.

use mnemon_table::TableError;
use mnemon_table::query::Query;
use mnemon_term::{Record, Term};

use crate::answer::{Answer, ErrorReply};
use crate::tables::Tables;
use mnemon_table::SystemTable;

/// Handles `application_nodes`. Replies `{ok, [{Node, Type}]}`.
pub(crate) async fn list(tables: &Tables) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    let mut nodes = Vec::new();
    if let Some(table) = SystemTable::NODES.find(&tables.catalog).await? {
        for object in table.select(&Query::all()).await? {
            nodes.push(Term::tuple(object.record().to_terms().map_err(TableError::from)?));
        }
    }
    Ok(Answer::value(&Term::List(nodes)))
}

/// Handles `{put_application_node, Node, Type}`. The type `nil` removes the node.
pub(crate) async fn put(tables: &Tables, node: &Term, kind: &Term) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    if !matches!((node, kind), (Term::Atom(_), Term::Atom(_))) {
        return Err(ErrorReply::request("expected {put_application_node, Node, Type} with two atoms"));
    }
    let table = tables.catalog.system_table(SystemTable::NODES).await?;
    if kind.is_nil() {
        table.delete(node).await?;
    } else {
        table.write(Record::new([node, kind]).map_err(TableError::from)?.as_ref()).await?;
    }
    Ok(Answer::ok())
}
