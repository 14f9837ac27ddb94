//! Transformations, by command and through the library.

use std::rc::Rc;
use std::sync::Arc;

use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Catalog, Reshape, TableError};

use super::{Done, command, noted};
use crate::client::embedded;
use crate::cluster::Cluster;
use crate::tables::Table;
use crate::workloads::ATTRIBUTES;

pub(super) async fn add_attribute(cluster: &Rc<Cluster>, table: &Table, via: usize) -> Done {
    let (name, number) = (&table.name, cluster.history.new_value());
    if number.is_multiple_of(2) && !table.is_eventual() {
        let added = embedded::call(&cluster.nodes[via].machine, name, |_, table| async move {
            let schema = Arc::clone(&table.schema());
            let added = schema.attribute_names().into_iter().filter(|name| name.starts_with("added"));
            Ok(Vec::from_iter(added).join(","))
        });
        let added = added.await?;
        let dropping = if added.is_empty() { added } else { format!(" DROP {added}") };
        let transform = format!("T.TRANSFORM {name} ATTRS {ATTRIBUTES},added{number}{dropping}");
        return command(cluster, via, None, &transform).await;
    }
    let call = embedded::call(&cluster.nodes[via].machine, name, move |catalog, table| {
        append(catalog, table.name(), number)
    });
    noted(cluster, via, &format!("transform_table {name}"), call).await.map(drop)
}

/// Appends an attribute. For a strong table this uses a closure, which runs on this node even without a replica.
async fn append(catalog: Arc<Catalog>, name: String, number: u64) -> Result<u64, TableError> {
    let source = Schema::clone(&catalog.open(&name).await?.schema());
    let schema = source.alter().attribute(format!("added{number}"), AttributeType::Any).build()?;
    let reshape = Reshape::by_name(&source, &schema);
    if source.is_eventual() {
        return catalog.admin().reshape_table(source, schema, reshape).await;
    }
    catalog.admin().transform_from(source, schema, move |record| reshape.apply(record)).await
}
