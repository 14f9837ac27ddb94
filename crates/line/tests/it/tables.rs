//! Buckets backed by tables.

use std::sync::Arc;

use mnemon_line::{Backing, BucketEvent};
use mnemon_otp::Streamed;
use mnemon_store::SystemClock;
use mnemon_table::Catalog;
use mnemon_term::{Record, Term};

use crate::{Client, LIMIT, kill, server};

fn catalog() -> Arc<Catalog> {
    Arc::new(Catalog::local(Box::new(SystemClock)))
}

#[tokio::test]
async fn a_bucket_may_be_a_table_that_others_see() {
    let catalog = catalog();
    let (system, server) = server(|config| config.backing = Backing::Table(catalog.clone())).await;
    let (mut client, mut follower) = (Client::of(&server).await, Client::of(&server).await);
    client.say("GET b k", "NOT FOUND\r\n").await;
    client
        .say(
            "CREATE b\r\nCREATE b\r\nPUT b k v\r\nGET b k\r\nGET b x",
            "OK\r\nOK\r\nOK\r\nv\r\nOK\r\n\r\nOK\r\n",
        )
        .await;
    let table = catalog.get("line.b").expect("the bucket's table");
    assert!(table.local().unwrap().dirty_read(&Term::from("k")).expect("a table").is_some());
    follower.say("SUBSCRIBE b\r\nGET b k", "v\r\nOK\r\n").await;
    client.say("PUT b k w\r\nDELETE b k\r\nDELETE b k\r\nGET b k", "OK\r\nOK\r\nOK\r\n\r\nOK\r\n").await;
    follower.expect("k SET TO w\r\nk DELETED\r\n").await;
    client.say("PUT b k kept", "OK\r\n").await;
    kill(&system, system.whereis("line.registry").expect("it runs")).await;
    client.say("GET b k", "kept\r\nOK\r\n").await;
    catalog.admin().drop_table("line.b").await.expect("it is there");
    client.say("GET b k", "NOT FOUND\r\n").await;
}

#[tokio::test]
async fn events_report_created_and_dropped_tables_whoever_drops_them() {
    let catalog = catalog();
    let (system, server) = server(|config| config.backing = Backing::Table(catalog.clone())).await;
    let mut stream = server.buckets().events().expect("it runs").stream(16).await.expect("room for a stream");
    let mut expect = async |event: BucketEvent| {
        let next = tokio::time::timeout(LIMIT, stream.next()).await.expect("an event in time");
        let Some(Streamed::Event(received)) = next else { panic!("an event") };
        assert_eq!(received, event);
    };
    let (create, exit) = (BucketEvent::Create((*b"b").into()), BucketEvent::Exit((*b"b").into()));
    let mut client = Client::of(&server).await;
    client.say("CREATE b\r\nCREATE b", "OK\r\nOK\r\n").await;
    expect(create.clone()).await;
    catalog.admin().drop_table("line.b").await.expect("it is there");
    expect(exit.clone()).await;
    client.say("CREATE b", "OK\r\n").await;
    expect(create).await;
    // The table is dropped while the registrar is suspended, so its replacement must announce the drop.
    let registrar = system.whereis("line.registry").expect("it runs");
    mnemon_otp::sys::suspend(&system, registrar, LIMIT).await.expect("it answers");
    catalog.admin().drop_table("line.b").await.expect("it is there");
    kill(&system, registrar).await;
    expect(exit).await;
}

#[tokio::test]
async fn a_record_that_others_wrote_never_becomes_a_line_of_its_own() {
    let catalog = catalog();
    let (_system, server) = server(|config| config.backing = Backing::Table(catalog.clone())).await;
    let (mut client, mut follower) = (Client::of(&server).await, Client::of(&server).await);
    client.say("CREATE b", "OK\r\n").await;
    let table = catalog.get("line.b").expect("the bucket's table");
    let write = |key: &str, value: &str| {
        let record = Record::new([&Term::from(key), &Term::from(value)]).expect("it is small");
        table.local().unwrap().dirty_write(record.as_ref()).expect("a table");
    };
    write("k", "1\r\nERROR");
    write("spaced", "a value");
    client.say("GET b k\r\nGET b spaced", "\r\nOK\r\na value\r\nOK\r\n").await;
    follower.say("SUBSCRIBE b\r\nGET b x", "\r\nOK\r\n").await;
    write("spaced", "more");
    write("k DELETED\r\nk", "v");
    // The second change cannot be expressed in the protocol, so the subscription ends.
    follower.expect("spaced SET TO more\r\nERROR\r\n").await;
    follower.expect_closed().await;
}

#[tokio::test]
async fn a_name_that_no_table_can_have_is_an_error() {
    let catalog = catalog();
    let (_system, server) = server(|config| config.backing = Backing::Table(catalog.clone())).await;
    let mut client = Client::of(&server).await;
    client.say("CREATE a/b", "ERROR\r\n").await;
    client.expect_closed().await;
}
