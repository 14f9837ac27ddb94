//! Tables stay usable when a creation, a schema change or a local replica is interrupted.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{Placement, Schema, Storage};
use mnemon_store::two_phase::{Claim, Claims, Step, TransactionId};
use mnemon_store::{Cause, Commit, Op, TableOp};
use mnemon_table::{Restore, RestoreInto};

use crate::replica_storage::eventually;

type Pair = (u32, u32);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_name_that_an_unreachable_node_has_reserved_becomes_free() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let schema = Schema::builder("t").storage(Storage::Disc).placement(Placement::All).build().unwrap();
    let owner = cluster[2].catalog().clone();
    let mut restore = Restore::new(owner.admin());
    restore.begin(&schema, RestoreInto::NewTable, &[]).await.unwrap();
    cluster.cut(&[2]);
    let create = async || cluster[0].create_table::<Pair>("t").copies(Placement::All).await.ok();
    let table = eventually(create).await;
    table.write(&(1, 2)).await.unwrap();

    cluster.heal();
    eventually(async || owner.directory().replica("t").ok()).await;
    assert!(restore.switch().await.is_err());
    restore.close().await;
    assert_eq!(table.read(&1).await.unwrap(), Some((1, 2)));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_schema_change_of_a_ram_table_survives_a_restart() {
    let mut cluster = TestCluster::start(1).await.unwrap();
    cluster[0].create_table::<Pair>("t").ram().copies(Placement::All).await.unwrap();
    {
        let catalog = cluster[0].catalog();
        let mut change = catalog.admin().change_table_ttl("t", Some(60_000));
        // Abandon the change as soon as the RAM group has applied it.
        poll_fn(|context| {
            if catalog.directory().replica("t").unwrap().schema().ttl_ms().is_some() {
                return Poll::Ready(());
            }
            change.as_mut().poll(context).map(Result::unwrap)
        })
        .await;
        drop(change);
        catalog.admin().clean_up().await;
    }
    cluster.restart_all().await.unwrap();
    let table = eventually(async || cluster[0].catalog().directory().replica("t").ok()).await;
    assert_eq!(table.schema().ttl_ms(), Some(60_000));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_opens_while_its_local_replica_is_missing() {
    let cluster = TestCluster::start(2).await.unwrap();
    let define = || cluster[1].open_or_create::<Pair>("t").ram().copies(Placement::All);
    define().await.unwrap().write(&(1, 2)).await.unwrap();
    let catalog = cluster[1].catalog();
    // The replica stays hidden until the node next reconciles its group.
    let hide = |is_hidden| catalog.leave_group(catalog.directory().group_of("t").unwrap(), is_hidden);
    hide(true);
    assert_eq!(catalog.open("t").await.unwrap().count_rows().await, Ok(1));

    hide(true);
    let (read, waited, ()) = tokio::join!(
        async { define().await.unwrap().dirty_read(&1) },
        cluster[1].wait_for_tables(&["t"], Duration::from_secs(60)),
        async { hide(false) },
    );
    assert_eq!((read, waited), (Ok(Some((1, 2))), Ok(())));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_does_not_overtake_a_write_that_waits_for_a_lock() {
    let cluster = TestCluster::start(1).await.unwrap();
    let pairs = cluster[0].create_table::<Pair>("t").ram().copies(Placement::All).await.unwrap();
    pairs.write(&(1, 2)).await.unwrap();
    let catalog = cluster[0].catalog();
    let (replica, groups) = (catalog.directory().replica("t").unwrap(), catalog.groups());
    let table = replica.id();
    let group = groups.iter().find(|group| group.store().copy(table).is_ok()).unwrap();
    // The lock is released when its coordinator has been silent for a second.
    let abandoned = TransactionId { coordinator: 7, number: 1 };
    group.transact(Step::Lock(abandoned, Claims::from_iter([Claim::new(table, None, true)]))).await.unwrap();

    // Like a pipelined write, this one bypasses the router.
    let key = mnemon_term::to_key(&1_u32, replica.kind().keying()).unwrap();
    let op = Op::Delete { key: key[..].into(), cause: Cause::Delete, version: 0 };
    let deleted = group.commit(&Commit { ops: vec![TableOp { table, op }], ..Commit::default() });
    let pairs = cluster[0].transform_table("t", |(key, value): Pair| (key, value + 1)).await.unwrap();
    deleted.await.unwrap();
    assert_eq!(pairs.read(&1).await.unwrap(), None);
    cluster.shutdown().await;
}
