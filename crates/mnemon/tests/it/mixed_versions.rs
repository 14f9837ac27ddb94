//! An old and a new version of a program use the same table.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::BoxFuture;
use mnemon::query::{Pattern, Slot};
use mnemon::{Error, Load, Node, Table};
use serde::{Deserialize, Serialize, Serializer};

use crate::cluster::{cluster, stop};
use crate::placements::{EVENTUAL, STRONG, define};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Old {
    id: u32,
    cents: i64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct New {
    id: u32,
    #[serde(default = "basic")]
    tier: u8,
    cents: i64,
}

fn basic() -> u8 {
    1
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_type_keeps_new_attributes_on_every_placement() {
    let nodes = cluster("old_type", 2).await;
    for placement in STRONG.into_iter().chain(EVENTUAL).chain(["local"]) {
        let running = define::<Old>(&nodes[1], placement).await.unwrap();
        let new = define::<New>(&nodes[1], placement).await.unwrap();
        let rolled_back = define::<Old>(&nodes[1], placement).await.unwrap();
        for old in [running, rolled_back] {
            let stored = async |id| new.read(&id).await.unwrap().map(|record| (record.tier, record.cents));
            new.write(&New { id: 1, tier: 7, cents: 5 }).await.unwrap();
            assert_eq!(old.read(&1).await.unwrap(), Some(Old { id: 1, cents: 5 }), "{placement}");
            old.write(&Old { id: 1, cents: 6 }).await.unwrap();
            assert_eq!(stored(1).await, Some((7, 6)), "{placement}");
            nodes[1].transaction(async |tx| tx.write(&old, &Old { id: 1, cents: 7 }).await).await.unwrap();
            assert_eq!(stored(1).await, Some((7, 7)), "{placement}");
            let pattern = Pattern::new(vec![Slot::Any, Slot::Is(7.into())]).unwrap();
            assert_eq!(old.match_object(&pattern).await.unwrap(), [Old { id: 1, cents: 7 }], "{placement}");
            assert!(!old.delete_object(&Old { id: 1, cents: 6 }).await.unwrap(), "{placement}");
            assert!(old.delete_object(&Old { id: 1, cents: 7 }).await.unwrap(), "{placement}");
            old.write(&Old { id: 1, cents: 8 }).await.unwrap();
            assert_eq!(stored(1).await, Some((basic(), 8)), "{placement}");
        }
    }
    stop(nodes).await;
}

/// Runs each kind of operation once. Key 0 counts the rounds.
async fn use_table(node: &Node, old: &Table<Old>, id: u32, placement: &str) {
    old.update_counter(&0, "cents", 1).await.expect(placement);
    old.write(&Old { id, cents: 1 }).await.expect(placement);
    assert_eq!(old.read(&id).await.expect(placement), Some(Old { id, cents: 1 }));
    node.transaction(async |tx| tx.write(old, &Old { id, cents: 2 }).await).await.expect(placement);
    assert_eq!(
        old.select(&old.query(&format!(r#"{{"id": {id}}}"#)).expect(placement)).await.expect(placement),
        [Old { id, cents: 2 }]
    );
    assert!(old.delete(&id).await.expect(placement));
    let load = async move { Ok::<_, Error>(Load::Commit(Old { id, cents: 3 })) };
    assert_eq!(old.fetch(&id, load).await.expect(placement), Old { id, cents: 3 });
}

#[tokio::test(flavor = "multi_thread")]
async fn no_operation_fails_while_another_node_adds_a_field() {
    let nodes = cluster("fields_under_load", 2).await;
    for placement in STRONG.into_iter().chain(EVENTUAL) {
        let old = define::<Old>(&nodes[1], placement).await.unwrap();
        let (adding, rounds) =
            (tokio::spawn(define::<New>(&nodes[0], placement).into_future()), AtomicU32::new(0));
        let client = async || {
            let mut is_last = false;
            while !std::mem::replace(&mut is_last, adding.is_finished()) {
                use_table(&nodes[1], &old, rounds.fetch_add(1, Ordering::SeqCst) + 1, placement).await;
            }
        };
        futures_util::future::join_all((0..8).map(|_| client())).await;
        adding.await.unwrap().expect(placement);
        assert_eq!(old.read(&0).await.unwrap().unwrap().cents, i64::from(rounds.into_inner()), "{placement}");
    }
    stop(nodes).await;
}

#[tokio::test]
async fn a_release_after_a_rollback_adds_other_fields() {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    fn next_serial() -> u32 {
        NEXT.fetch_add(1, Ordering::SeqCst)
    }
    #[derive(Serialize, Deserialize)]
    struct Other {
        id: u32,
        cents: i64,
        #[serde(default = "next_serial")]
        serial: u32,
    }
    let node = Node::builder().start().await.unwrap();
    let old = define::<Old>(&node, "local").await.unwrap();
    let new = define::<New>(&node, "local").await.unwrap();
    new.write(&New { id: 1, tier: 7, cents: 5 }).await.unwrap();
    let other = define::<Other>(&node, "local").await.unwrap();
    let serial = other.read(&1).await.unwrap().unwrap().serial;
    for id in [1, 2] {
        old.dirty_write(&Old { id, cents: 6 }).unwrap();
    }
    assert_eq!(new.read(&1).await.unwrap(), Some(New { id: 1, tier: 7, cents: 6 }));
    assert_eq!(other.read(&1).await.unwrap().unwrap().serial, serial);
    // The old type has inserted this record without a serial number.
    assert!(other.read(&2).await.unwrap().unwrap().serial > serial);
    let discarding = node.transform_table("local", |old: Old| old).await;
    assert!(matches!(discarding, Err(Error::BadSchema(_))), "{discarding:?}");
}

#[tokio::test]
async fn a_default_that_may_be_a_time_is_stored_only_if_it_is_declared_constant() {
    static SECONDS: AtomicU32 = AtomicU32::new(1_800_000_000);
    fn now() -> u32 {
        SECONDS.load(Ordering::SeqCst)
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Stamped {
        id: u32,
        cents: i64,
        #[serde(default = "now")]
        created: u32,
    }
    let node = Node::builder().start().await.unwrap();
    for (name, is_constant) in [("varying", false), ("constant", true)] {
        let (old, open) =
            (node.open_or_create::<Old>(name).await.unwrap(), || node.open_or_create::<Stamped>(name));
        let undeclared = open().await;
        assert!(matches!(undeclared, Err(Error::BadSchema(_))), "{undeclared:?}");
        let new =
            if is_constant { open().constant_default("created") } else { open().varying_default("created") };
        let (new, added) = (new.await.unwrap(), SECONDS.fetch_add(60, Ordering::SeqCst));
        old.write(&Old { id: 1, cents: 1 }).await.unwrap();
        assert_eq!(new.read(&1).await.unwrap().unwrap().created, if is_constant { added } else { now() });
    }
}

#[tokio::test]
async fn a_transaction_fails_if_its_search_finds_an_undecodable_record() {
    let node = Node::builder().start().await.unwrap();
    let wide = node.create_table::<(u8, u64)>("t").await.unwrap();
    let narrow = node.table::<(u8, u8)>("t").unwrap();
    for record in [(1, 1), (2, 1_000)] {
        wide.write(&record).await.unwrap();
    }
    let all = narrow.query("{}").unwrap();
    let readable = narrow.skip_unreadable();
    assert_eq!(node.transaction(async |tx| tx.select(&readable, &all).await).await.unwrap(), [(1, 1)]);
    assert!(matches!(node.transaction(async |tx| tx.select(&narrow, &all).await).await, Err(Error::Term(_))));
    assert!(matches!(
        node.transaction(async |tx| tx.fold(&narrow, (), |(), _| ()).await).await,
        Err(Error::Term(_))
    ));
}

#[tokio::test]
async fn an_old_type_cannot_insert_records_that_lack_a_field_without_a_default() {
    #[derive(Serialize, Deserialize)]
    struct Required {
        id: u32,
        cents: i64,
        tier: u8,
    }
    let node = Node::builder().start().await.unwrap();
    let old = define::<Old>(&node, "local").await.unwrap();
    define::<Required>(&node, "local").await.unwrap();
    assert!(matches!(old.write(&Old { id: 1, cents: 1 }).await, Err(Error::BadSchema(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_succeeds_if_a_field_is_added_while_its_record_is_encoded() {
    static ADD_FIELD: Mutex<Option<BoxFuture<'static, ()>>> = Mutex::new(None);
    fn add_field<S: Serializer>(cents: &i64, serializer: S) -> Result<S::Ok, S::Error> {
        let adding = ADD_FIELD.lock().unwrap().take();
        if let Some(adding) = adding {
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(adding));
        }
        serializer.serialize_i64(*cents)
    }
    #[derive(Serialize, Deserialize)]
    struct Interrupted {
        id: u32,
        #[serde(serialize_with = "add_field")]
        cents: i64,
    }
    let node = Node::builder().start().await.unwrap();
    for method in ["dirty_write", "write", "insert_new"] {
        let old = define::<Interrupted>(&node, "local").await.unwrap();
        let adding = define::<New>(&node, "local").into_future();
        *ADD_FIELD.lock().unwrap() = Some(Box::pin(async { drop(adding.await.unwrap()) }));
        let record = &Interrupted { id: 1, cents: 5 };
        let written = match method {
            "dirty_write" => old.dirty_write(record),
            "write" => old.write(record).await,
            _ => old.insert_new(record).await.map(drop),
        };
        assert_eq!(written, Ok(()), "{method}");
        let new = node.table::<New>("local").unwrap();
        assert_eq!(new.read(&1).await.unwrap(), Some(New { id: 1, tier: basic(), cents: 5 }));
        node.drop_table("local").await.unwrap();
    }
}
