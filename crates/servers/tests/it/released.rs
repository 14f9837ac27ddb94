//! Servers that a program of commit 160b4ca2 has stored finish their waiting work, and repeat none.

#[path = "../fixtures/160b4ca2/ledger.rs"]
mod ledger;

use std::sync::Arc;

use mnemon::{ManualClock, Node, Placement, Term};
use mnemon_servers::{Error, Servers};
use parking_lot::Mutex;

use self::ledger::{Ledger, Message, SECRET, SERVERS, WRITTEN_MS};
use crate::until;

#[tokio::test]
async fn waiting_messages_timers_effects_and_dead_letters_are_handled_once() {
    for name in SERVERS {
        let data =
            mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), &format!("released-{name}"));
        mnemon_testkit::unpack_fixture("tests/fixtures/160b4ca2/data".as_ref(), &data);
        let clock = Arc::new(ManualClock::at(WRITTEN_MS));
        let node = Node::builder().name("n1").data(data).secret(SECRET).clock(clock.clone());
        let node = node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap();
        if name == "local" {
            // That version has not recorded that the tables were local on request.
            assert!(matches!(Servers::<Ledger>::open(&node, name).await, Err(Error::NotStarted { .. })));
            Servers::<Ledger>::builder(&node, name).copies(Placement::Local).open().await.unwrap();
        }
        let ledgers = Servers::<Ledger>::open(&node, name).await.unwrap();
        let rows = async |suffix: &str| {
            node.table::<Vec<Term>>(&format!("{name}_{suffix}")).unwrap().count().await.unwrap()
        };
        let numbers = async || ledgers.table().get("ada").await.unwrap().unwrap().numbers;
        assert_eq!([rows("inbox").await, rows("outbox").await, rows("dead_letters").await], [3, 1, 1]);
        assert_eq!(numbers().await, [1]);

        let mails = Arc::new(Mutex::new(Vec::new()));
        ledgers.serve(Some(mails.clone())).await.unwrap();
        until("the messages are handled", async || numbers().await == [1, 2, 3]).await;
        assert_eq!(ledgers.call_once("ada", "first", Message::Append(1)).await.unwrap(), [1]);

        clock.advance(3_600_000);
        until("the timer has fired", async || numbers().await == [1, 2, 3, 4]).await;
        until("the effect is done", async || rows("outbox").await == 0).await;
        assert_eq!(*mails.lock(), ["hello"]);

        let letters = ledgers.dead_letters().find().all().await.unwrap();
        assert!(ledgers.retry_dead_letter(&letters[0].id).await.unwrap());
        until("the inbox is empty", async || rows("inbox").await == 0).await;
        assert_eq!(numbers().await, [1, 2, 3, 4, 5]);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn local_servers_are_replicated_with_all_their_tables() {
    let data = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), "released-and-replicated");
    mnemon_testkit::unpack_fixture("tests/fixtures/160b4ca2/data".as_ref(), &data);
    let node =
        Node::builder().name("n1").data(data).secret(SECRET).clock(Arc::new(ManualClock::at(WRITTEN_MS)));
    let node = node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap();
    Servers::<Ledger>::builder(&node, "local").copies(Placement::All).open().await.unwrap();
    let table = |suffix: &str| node.table::<Vec<Term>>(&format!("local{suffix}")).unwrap();
    for suffix in ["", "_inbox", "_outbox", "_replies", "_dead_letters"] {
        assert_eq!(table(suffix).schema().placement(), &Placement::All, "local{suffix}");
    }
    assert_eq!(table("_inbox").count().await, Ok(3));
    node.shutdown().await;
}

#[tokio::test]
async fn servers_open_with_a_time_to_live_that_an_operator_has_set_before_the_upgrade() {
    let data = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), "released-with-ttl");
    mnemon_testkit::unpack_fixture("tests/fixtures/160b4ca2/data".as_ref(), &data);
    let node =
        Node::builder().name("n1").data(data).secret(SECRET).clock(Arc::new(ManualClock::at(WRITTEN_MS)));
    let node = node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap();
    node.set_ttl("local_dead_letters", Some(std::time::Duration::from_hours(1))).await.unwrap();
    Servers::<Ledger>::builder(&node, "local").copies(Placement::Local).open().await.unwrap();
    assert_eq!(node.table::<Vec<Term>>("local_dead_letters").unwrap().schema().ttl_ms(), Some(3_600_000));
    node.shutdown().await;
}
