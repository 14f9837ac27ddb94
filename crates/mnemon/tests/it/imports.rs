//! Imports into tables whose rows are on other nodes.

use std::io::{self, BufReader, Cursor, Read};

use mnemon::backup::BackupError;
use mnemon::backup::text::{TextFormat, import};
use mnemon::{Node, Table};
use mnemon_table::schema::{Schema, SchemaBuilder};
use mnemon_table::{Reshape, TableError};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::cluster::{cluster, stop};
use crate::remote::on;

#[derive(Debug, Serialize, Deserialize)]
struct Payment {
    id: u32,
    from: u32,
    to: u32,
}

/// An empty input that runs a future when it is read.
struct Interlude<F>(Option<F>);

impl<F: Future<Output = ()>> Read for Interlude<F> {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        if let Some(work) = self.0.take() {
            block_in_place(|| Handle::current().block_on(work));
        }
        Ok(0)
    }
}

/// Imports two payments, and runs `change` between reading them.
async fn import_during(table: &Table<Payment>, change: impl Future<Output = ()>) -> Result<u64, BackupError> {
    let line = |id: u32| Cursor::new(format!("{{\"id\":{id},\"from\":10,\"to\":20}}\n"));
    let input = BufReader::new(line(1).chain(Interlude(Some(change))).chain(line(2)));
    import(table.untyped(), TextFormat::Jsonl, input).await
}

async fn swap_attributes(node: &Node, source: &Schema) {
    let attribute = |schema: SchemaBuilder, place: usize| {
        let attribute = &source.attributes()[place];
        schema.attribute(attribute.name(), attribute.attribute_type())
    };
    let swapped = [0, 2, 1].into_iter().fold(Schema::builder("payments"), attribute);
    let swapped = swapped.storage(source.storage()).placement(source.placement().clone()).build().unwrap();
    let reshape = Reshape::by_name(source, &swapped);
    node.catalog().admin().reshape_table(source.clone(), swapped, reshape).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_import_fails_after_a_transformation_but_not_after_a_new_index() {
    let nodes = cluster("remote_import", 2).await;
    let far = nodes[1].open_or_create::<Payment>("payments").copies(on(&["n1"])).await.unwrap();
    assert!(far.untyped().is_remote());

    let add_index = async {
        nodes[0].add_index("payments", "from").await.unwrap();
        assert!(far.index_read("from", &10).await.unwrap().is_empty());
    };
    assert_eq!(import_during(&far, add_index).await.unwrap(), 2);

    let source = Schema::clone(&far.untyped().schema());
    let transform = async {
        swap_attributes(&nodes[0], &source).await;
        // The handle learns the new order from this request.
        far.read(&1).await.unwrap();
    };
    let refused = import_during(&far, transform).await;
    assert!(matches!(refused, Err(BackupError::Table(TableError::Transforming(_)))), "{refused:?}");
    let stored = far.read(&2).await.unwrap().unwrap();
    assert_eq!((stored.from, stored.to), (10, 20));
    stop(nodes).await;
}
