//! Readiness, leaving, disposable nodes and shutdown.

use std::time::Duration;

use futures_util::StreamExt as _;
use mnemon::testing::TestCluster;
use mnemon::{Durability, MembershipError, Node, NodeBuilder, Placement};

use crate::placements::{EVENTUAL, STRONG, define};

type Pair = (u8, u8);

fn disposable(node: NodeBuilder) -> NodeBuilder {
    node.disposable(true).replace_after(Duration::from_secs(4))
}

async fn members_become(node: &Node, count: usize) {
    let mut poll = tokio::time::interval(Duration::from_millis(20));
    while node.cluster().nodes().len() != count {
        poll.tick().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_program_leaves_and_forgets() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let table = cluster[0].create_table::<Pair>("t").copies(Placement::Count(3)).await.unwrap();
    assert!(matches!(cluster[0].forget("n2").await, Err(MembershipError::Refused(_))));
    assert!(matches!(cluster[0].forget("n9").await, Err(MembershipError::NoNode(_))));
    cluster.cut(&[2]);
    let mut poll = tokio::time::interval(Duration::from_millis(20));
    while cluster[0].forget("n2").await.is_err() {
        poll.tick().await;
    }
    cluster.heal();
    assert_eq!(Err(cluster[2].failed().await), cluster[2].ready());
    assert_eq!(cluster[1].ready(), Ok(()));
    cluster[1].leave().await.unwrap();
    assert!(cluster[1].ready().is_err());
    cluster.stop(1).await;
    table.write(&(1, 1)).await.unwrap();
    assert!(matches!(cluster[0].leave().await, Err(MembershipError::Refused(_))));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn disposable_nodes_are_replaced_while_one_is_dead() {
    let mut cluster = TestCluster::start_with(3, disposable).await.unwrap();
    let open = async |node: &Node| {
        let three = |name| node.open_or_create::<Pair>(name).copies(Placement::Count(3));
        let tables =
            [define(node, "all"), define(node, "ram"), three("three"), three("partitioned").partitioned(2)];
        futures_util::future::try_join_all(tables.map(IntoFuture::into_future)).await.unwrap()
    };
    for table in open(&cluster[0]).await {
        table.write(&(1, 1)).await.unwrap();
    }
    cluster.kill(0).await;
    cluster.add().await.unwrap();
    for old in [1, 2] {
        cluster.add().await.unwrap();
        cluster.stop(old).await;
    }
    for table in open(&cluster[5]).await {
        assert_eq!(table.update_counter(&1, "val", 1).await.unwrap(), 2, "{}", table.name());
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_dead_disposable_node_stays_a_member_if_a_table_depends_on_it_and_otherwise_rejoins() {
    let mut cluster = TestCluster::start_with(5, disposable).await.unwrap();
    let only_on_n1 = define::<Pair>(&cluster[0], "remote").await.unwrap();
    only_on_n1.write(&(1, 1)).await.unwrap();
    cluster.kill(1).await;
    cluster.kill(2).await;
    members_become(&cluster[0], 4).await;
    cluster.restart(1).await.unwrap();
    // The node that was removed joins again, although it still has its directory.
    cluster.restart(2).await.unwrap();
    members_become(&cluster[0], 5).await;
    for node in [&cluster[1], &cluster[2]] {
        assert_eq!(define::<Pair>(node, "remote").await.unwrap().read(&1).await.unwrap(), Some((1, 1)));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_shutdown_only_local_ram_tables_accept_writes_and_subscriptions_end() {
    let mut cluster = TestCluster::start(2).await.unwrap();
    let node = cluster[0].clone();
    let local = |name| node.create_table::<Pair>(name).copies(Placement::Local);
    let placed =
        STRONG.into_iter().chain(EVENTUAL).chain(["local"]).map(|placement| define(&node, placement));
    let mut tables = Vec::new();
    for table in placed.chain([local("synced").disc(Durability::Commit), local("cache").ram()]) {
        let table = table.await.unwrap();
        tables.push((table.subscribe().unwrap().into_stream(), table));
    }
    cluster.stop(0).await;
    assert!(node.ready().is_err());
    for (events, table) in tables {
        events.count().await;
        let written = table.write(&(1, 1)).await;
        assert_eq!(written.is_ok(), table.name() == "cache", "{}: {written:?}", table.name());
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clock_of_a_test_cluster_expires_records_on_every_placement() {
    let mut cluster = TestCluster::start(2).await.unwrap();
    cluster.restart_all().await.unwrap();
    for placement in STRONG.into_iter().chain(EVENTUAL).chain(["local"]) {
        let table = define::<Pair>(&cluster[0], placement).ttl(Duration::from_hours(3)).await.unwrap();
        table.write(&(1, 1)).await.unwrap();
        for expected in [Some((1, 1)), None] {
            cluster.advance(Duration::from_hours(2));
            assert_eq!(table.read(&1).await.unwrap(), expected, "{placement}");
        }
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_node_does_not_leave_just_after_another_voter_was_lost() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    cluster.cut(&[2]);
    assert!(matches!(cluster[1].leave().await, Err(MembershipError::Unavailable(_))));
    define::<Pair>(&cluster[0], "all").await.unwrap().write(&(1, 1)).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restarts_while_its_old_table_handles_exist() {
    let mut cluster = TestCluster::start(2).await.unwrap();
    let mut old = Vec::new();
    for placement in ["all", "remote", "partitioned"] {
        let table = define::<Pair>(&cluster[1], placement).await.unwrap();
        table.write(&(1, 1)).await.unwrap();
        old.push(table);
    }
    cluster.restart(1).await.unwrap();
    for table in old {
        assert_eq!(
            define::<Pair>(&cluster[1], &table.name()).await.unwrap().read(&1).await.unwrap(),
            Some((1, 1))
        );
    }
    cluster.shutdown().await;
}

#[test]
fn no_write_hangs_after_the_runtime_of_their_node_has_ended() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (node, tables) = runtime().block_on(async {
        let node =
            Node::builder().data(crate::directory("ended-runtime")).secret("a secret that is long enough");
        let node = node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap();
        let table = |name| node.open_or_create::<(u32, u32)>(name).disc(Durability::Commit);
        let tables = [table("local").copies(Placement::Local).await.unwrap(), table("all").await.unwrap()];
        (node, tables)
    });
    assert!(node.ready().unwrap_err().to_string().contains("runtime"));
    runtime().block_on(async {
        // A replica has its own threads, so the only one of a table keeps working.
        for (table, fails) in tables.into_iter().zip([true, false]) {
            let written = tokio::time::timeout(Duration::from_secs(30), table.write(&(1, 1))).await;
            assert_eq!(written.unwrap().is_err(), fails, "{}", table.name());
        }
    });
}
