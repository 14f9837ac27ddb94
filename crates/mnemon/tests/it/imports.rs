//! Imports into and exports of tables whose rows are on other nodes.

use std::io::{self, BufReader, Cursor, Read};
use std::time::Duration;

use mnemon::backup::BackupError;
use mnemon::backup::text::{Export, TextFormat, import};
use mnemon::{Error, Node, Placement, Table};
use mnemon_table::schema::{Schema, SchemaBuilder};
use mnemon_table::{Reshape, TableError};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::cluster::{cluster, cluster_with, stop};
use crate::placements::{EVENTUAL, STRONG, define};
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
async fn import_during(
    node: &Node,
    table: &Table<Payment>,
    change: impl Future<Output = ()>,
) -> Result<u64, BackupError> {
    let line = |id: u32| Cursor::new(format!("{{\"id\":{id},\"from\":10,\"to\":20}}\n"));
    let input = BufReader::new(line(1).chain(Interlude(Some(change))).chain(line(2)));
    import(node.catalog(), table.untyped(), TextFormat::Jsonl, input).await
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
    assert_eq!(import_during(&nodes[1], &far, add_index).await.unwrap(), 2);

    let source = Schema::clone(&far.untyped().schema());
    let transform = async {
        swap_attributes(&nodes[0], &source).await;
        // The handle learns the new order from this request.
        far.read(&1).await.unwrap();
    };
    let refused = import_during(&nodes[1], &far, transform).await;
    assert!(matches!(refused, Err(BackupError::Table(TableError::Transforming(_)))), "{refused:?}");
    let stored = far.read(&2).await.unwrap().unwrap();
    assert_eq!((stored.from, stored.to), (10, 20));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_csv_file_changes_only_the_attributes_that_it_has_on_every_placement() {
    let nodes = cluster("partial_import", 2).await;
    for name in ["local"].into_iter().chain(STRONG).chain(EVENTUAL) {
        let table = define::<Payment>(&nodes[1], name).await.unwrap();
        let rows = table.untyped();
        table.write(&Payment { id: 1, from: 10, to: 20 }).await.unwrap();
        table.write_with_ttl(&Payment { id: 2, from: 30, to: 40 }, Duration::from_secs(600)).await.unwrap();
        let bring =
            async |text: &str| import(nodes[1].catalog(), rows, TextFormat::Csv, text.as_bytes()).await;
        assert_eq!(bring("id,to\n1,5\n2,41\n1,21\n").await.unwrap(), 3, "{name}");
        for (id, expected) in [(1, (10, 21)), (2, (30, 41))] {
            let stored = table.read(&id).await.unwrap().unwrap();
            assert_eq!((stored.from, stored.to), expected, "{name}");
            assert_eq!(
                rows.time_to_live_ms(i64::from(id).into()).await.unwrap().is_some(),
                id == 2,
                "{name}"
            );
        }
        // A new record has no value for `from`, which its type requires.
        let refused = bring("id,to\n1,22\n3,1\n").await;
        assert!(matches!(refused, Err(BackupError::Line { line: 3, .. })), "{name}: {refused:?}");
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_of_a_partitioned_table_shows_the_instant_at_which_it_was_opened() {
    let nodes = cluster("partitioned_export", 2).await;
    let accounts = nodes[0].open_or_create::<(u8, u8)>("accounts").partitioned(4).copies(Placement::Count(1));
    let accounts = &accounts.await.unwrap();
    let set_all = async |round: u8| {
        let writing = nodes[0].transaction(move |tx| async move {
            for id in 0..16 {
                tx.write(accounts, &(id, round)).await?;
            }
            Ok::<_, Error>(())
        });
        writing.await.unwrap();
    };
    set_all(1).await;
    let export = Export::open(nodes[1].catalog(), "accounts").await.unwrap();
    set_all(2).await;
    let mut text = Vec::new();
    assert_eq!(block_in_place(|| export.write(TextFormat::Jsonl, &mut text)).unwrap(), 16);
    let text = String::from_utf8(text).unwrap();
    assert!(text.lines().all(|line| line.ends_with(":1}")), "{text}");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn an_export_without_a_quorum_fails_instead_of_writing_old_rows() {
    let nodes =
        cluster_with("export_without_quorum", 2, |node| node.quorum_wait(Duration::from_secs(2))).await;
    nodes[0].open_or_create::<(u8, u8)>("accounts").await.unwrap();
    let accounts = nodes[1].open_or_create::<(u8, u8)>("accounts").await.unwrap();
    nodes[0].shutdown().await;
    // The lease of the last leader may still allow reads.
    while accounts.read(&1).await.is_ok() {
        tokio::task::yield_now().await;
    }
    let export = Export::open(nodes[1].catalog(), "accounts").await;
    assert!(matches!(export, Err(BackupError::Table(TableError::NoQuorum(_)))));
    stop(nodes).await;
}
