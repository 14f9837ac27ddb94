//! Tables whose replicas differ in their storage, and replicated disk-only tables.

use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{Durability, Error, MembershipError, Node, Placement, Storage, Table};
use mnemon_table::CopyChange;
use serde::{Deserialize, Serialize};

type Counters = Table<(String, i64)>;

async fn create(node: &Node, copies: &str) -> Counters {
    node.create_table("t").copies(copies.parse().unwrap()).await.unwrap()
}

async fn increment(table: &Counters) {
    table.update_counter("k", "val", 1).await.unwrap();
}

/// Repeats an attempt until it has a result. A node cannot open a table while it receives its replica.
pub(crate) async fn eventually<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    let mut poll = tokio::time::interval(Duration::from_millis(20));
    let repeated = async {
        loop {
            if let Some(result) = attempt().await {
                return result;
            }
            poll.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), repeated).await.unwrap()
}

async fn open(node: &Node) -> Counters {
    eventually(async || node.table("t").ok()).await
}

async fn counter(node: &Node) -> i64 {
    eventually(async || open(node).await.read("k").await.ok()).await.unwrap().1
}

async fn voters_become(node: &Node, expected: &[&str]) {
    eventually(async || {
        let mut voters =
            node.catalog().groups().holders(&*node.catalog().directory().replica("t").ok()?)?.voters;
        voters.sort();
        (voters == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_disk_replicas_vote_and_writes_survive_a_restart_of_all_nodes() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    increment(&create(&cluster[0], "n0:ram,n1:disc,n2:disc_only").await).await;
    voters_become(&cluster[0], &["n1", "n2"]).await;
    cluster.restart_all().await.unwrap();
    for node in 0..3 {
        assert_eq!(counter(&cluster[node]).await, 1);
        assert_eq!(
            cluster[node]
                .catalog()
                .directory()
                .replica("t")
                .unwrap()
                .local()
                .unwrap()
                .info()
                .disc_bytes
                .is_some(),
            node == 2
        );
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_ram_replica_takes_over_only_after_the_disk_replica_is_forgotten() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let table = create(&cluster[0], "n0:ram,n1:ram,n2:disc").await;
    increment(&table).await;
    assert!(cluster[0].catalog().directory().risk_of_mixed("t").unwrap().contains("while n2 is down"));
    assert!(matches!(cluster[2].leave().await, Err(MembershipError::Refused(_))));
    cluster.stop(2).await;
    assert!(matches!(table.read("k").await, Err(Error::NoQuorum(_))));

    cluster[0].forget("n2").await.unwrap();
    assert_eq!(counter(&cluster[0]).await, 1);
    let saved = async || {
        cluster[0]
            .catalog()
            .directory()
            .replicas_of_table("t")
            .ok()?
            .iter()
            .position(|(_, of)| of.is_on_disc())
    };
    let survivor = eventually(saved).await;
    let schema = eventually(async || cluster[0].catalog().get("t").ok()).await.schema();
    let placement = cluster[0].catalog().directory().current_placement(&schema).to_string();
    assert_eq!(placement, ["n0:disc,n1:ram", "n0:ram,n1:disc"][survivor]);
    for node in 0..2 {
        voters_become(&cluster[node], &[cluster[survivor].name()]).await;
        increment(&open(&cluster[node]).await).await;
    }
    cluster.restart(survivor).await.unwrap();
    assert_eq!(counter(&cluster[survivor]).await, 3);
    voters_become(&cluster[survivor], &[cluster[survivor].name()]).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_storage_of_a_replica_changes_while_the_table_is_written() {
    let cluster = TestCluster::start(3).await.unwrap();
    let table = create(&cluster[0], "n0,n1").await;
    let (is_done, mut increments) = (std::cell::Cell::new(false), 0);
    let writing = async {
        while !is_done.get() {
            increment(&table).await;
            increments += 1;
        }
    };
    let changing = async {
        for (change, expected) in [
            (CopyChange::Store("n0".into(), Storage::Ram), &["n1"][..]),
            (CopyChange::AddAs("n2".into(), Storage::DiscOnly), &["n1", "n2"]),
            (CopyChange::Store("n1".into(), Storage::Ram), &["n2"]),
        ] {
            cluster[1].catalog().admin().change_copies("t", change).await.unwrap();
            voters_become(&cluster[1], expected).await;
        }
        is_done.set(true);
    };
    tokio::join!(writing, changing);
    assert_eq!(counter(&cluster[2]).await, increments);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_disk_only_table_is_partitioned_and_restarts_without_repeating_increments() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let table: Counters = cluster[0].create_table("t").disc_only(Durability::Commit).await.unwrap();
    increment(&table).await;
    cluster[0].catalog().admin().partition_table("t", 3, 2, None).await.unwrap();
    increment(&table).await;
    cluster.restart_all().await.unwrap();
    assert_eq!(counter(&cluster[1]).await, 2);
    assert_eq!(cluster[1].catalog().get("t").unwrap().schema().storage(), Storage::DiscOnly);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_with_an_overlong_key_gets_no_disk_only_replica() {
    let cluster = TestCluster::start(2).await.unwrap();
    let (table, record) = (create(&cluster[0], "n0").await, ("k".repeat(100_000), 1));
    table.write(&record).await.unwrap();
    let mixed: Placement = "n0:disc,n1:disc_only".parse().unwrap();
    assert!(cluster[0].place_table("t", mixed.clone()).await.is_err());
    table.delete(&record.0).await.unwrap();
    cluster[0].place_table("t", mixed).await.unwrap();
    assert!(table.write(&record).await.is_err());
    assert_eq!(table.read(&record.0).await, Ok(None));

    let define = |name| cluster[0].create_table::<(u8, String)>(name).disc_only(Durability::Commit);
    let mixed = define("mixed").copies("n0:ram,n1:disc_only".parse().unwrap());
    for texts in [mixed, define("partitioned").copies(Placement::Count(2)).partitioned(2)] {
        let texts = texts.await.unwrap();
        let add_index = async || cluster[0].catalog().admin().add_table_index(&texts.name(), "val").await;
        texts.write(&(1, record.0.clone())).await.unwrap();
        assert!(matches!(add_index().await, Err(Error::BadRecord { .. })));
        texts.write(&(1, "short".into())).await.unwrap();
        add_index().await.unwrap();
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_traversal_that_changes_nodes_returns_each_key_once() {
    let cluster = TestCluster::start(3).await.unwrap();
    let define = |name| cluster[0].create_table::<(u8, u8)>(name).disc_only(Durability::Commit);
    let mixed = define("mixed").copies("n0:ram,n1:disc_only".parse().unwrap());
    for table in [mixed, define("partitioned").copies(Placement::Count(1)).partitioned(3)] {
        let (table, mut keys) = (table.await.unwrap(), Vec::new());
        for key in 0..40 {
            table.write(&(key, 0)).await.unwrap();
        }
        for node in (0..3).cycle().take(40) {
            let handle = cluster[node].catalog().get(&table.name()).unwrap();
            let page = handle.records_after(keys.last(), 7).await.unwrap();
            keys.extend(page.iter().map(|object| object.record().key().unwrap().to_term().unwrap()));
        }
        keys.sort();
        assert_eq!(keys, Vec::from_iter((0..40).map(mnemon::Term::Int)));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attributes_that_a_write_keeps_count_towards_the_key_limit() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        id: u8,
        title: String,
    }
    #[derive(Serialize, Deserialize)]
    struct New {
        id: u8,
        title: String,
        #[serde(default)]
        notes: String,
    }
    let cluster = TestCluster::start(1).await.unwrap();
    let copies: Placement = "n0:disc_only".parse().unwrap();
    cluster[0].create_table::<Old>("t").copies(copies).await.unwrap();
    let new = cluster[0].open_or_create::<New>("t").await.unwrap();
    cluster[0].add_index("t", "title+notes").await.unwrap();
    let old = cluster[0].table::<Old>("t").unwrap();

    // An index entry can hold one such text, but not two.
    let long = "x".repeat(40_000);
    new.write(&New { id: 1, title: String::new(), notes: long.clone() }).await.unwrap();
    old.write(&Old { id: 1, title: "short".into() }).await.unwrap();
    assert!(matches!(old.write(&Old { id: 1, title: long.clone() }).await, Err(Error::BadRecord { .. })));
    let stored = new.read(&1).await.unwrap().unwrap();
    assert_eq!((stored.title.as_str(), stored.notes.len()), ("short", long.len()));
    cluster.shutdown().await;
}
