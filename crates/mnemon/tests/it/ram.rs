//! Replicated RAM tables survive node failures, and lose their rows when the last node stops.

use std::path::PathBuf;

use mnemon::{Error, Node, Placement, Storage, Table};
use mnemon_testkit::free_address;
use tokio::time::{Instant, timeout};

use crate::cluster::{cluster, stop};
use crate::processes::LIMIT;

type Carts = Table<(u32, String)>;

async fn carts(node: &Node, copies: Placement) -> Carts {
    node.open_or_create::<(u32, String)>("carts").ram().copies(copies).index("val").await.unwrap()
}

/// Restarts a node from its data directory.
async fn again(name: &str, node: &str, others: &[Node]) -> Node {
    let place = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    let builder = Node::builder().name(node).data(place.join(node)).secret("of these tests");
    let join = others.first().and_then(Node::cluster_addr).map(|address| address.to_string());
    builder.cluster(([127, 0, 0, 1], 0).into()).join(join).start().await.unwrap()
}

async fn count(table: &Carts) -> usize {
    let counted = async {
        loop {
            match table.fold(0, |count, _| count + 1).await {
                Ok(count) => return count,
                Err(cause) if cause.is_retryable() => tokio::task::yield_now().await,
                Err(cause) => panic!("{cause}"),
            }
        }
    };
    timeout(LIMIT, counted).await.expect("an answer in time")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_in_ram_outlives_restarts_of_all_nodes_one_after_another() {
    let mut nodes = cluster("ram_restarts", 3).await;
    let table = carts(&nodes[0], Placement::All).await;
    assert_eq!(table.schema().storage(), Storage::Ram);
    for id in 0..1_000 {
        table.write(&(id, "nuts".to_owned())).await.unwrap();
    }
    for round in 0..3_u32 {
        let stopped = nodes.remove(0);
        let name = stopped.name().to_owned();
        stopped.shutdown().await;
        let table = carts(&nodes[0], Placement::All).await;
        table.write(&(1_000 + round, "more".to_owned())).await.unwrap();
        nodes.push(again("ram_restarts", &name, &nodes).await);
        let back = carts(&nodes[2], Placement::All).await;
        assert_eq!(count(&back).await, 1_001 + round as usize, "{name}");
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_ram_table_survives_until_its_last_replica_stops() {
    let mut nodes = cluster("ram_survivor", 3).await;
    let table = carts(&nodes[2], Placement::All).await;
    for id in 0..100 {
        table.write(&(id, "nuts".to_owned())).await.unwrap();
    }
    // A node that is cut off must reject writes, because the unreachable nodes may still be running and
    // accepting writes.
    nodes[2].cluster().disconnect(&["n1", "n2"]);
    let began = Instant::now();
    let refused = table.write(&(0, "alone".to_owned())).await.unwrap_err();
    assert!(
        refused.to_string().contains("nodes are needed") || matches!(refused, Error::OutcomeUnknown(_)),
        "{refused}"
    );
    assert!(began.elapsed() < LIMIT, "{:?}", began.elapsed());
    nodes[2].cluster().reconnect();

    // Nodes that were stopped cannot have accepted writes, so the one remaining node's rows are kept when
    // they restart.
    let left = nodes.pop().unwrap();
    let ended: Vec<String> = nodes.iter().map(|node| node.name().to_owned()).collect();
    tokio::join!(nodes[0].shutdown(), nodes[1].shutdown());
    let others = [left];
    let (one, other) =
        tokio::join!(again("ram_survivor", &ended[0], &others), again("ram_survivor", &ended[1], &others));
    let [left] = others;
    nodes = vec![left, one, other];
    for node in &nodes {
        let table = carts(node, Placement::All).await;
        assert_eq!(count(&table).await, 100, "{}", node.name());
    }

    // After all nodes have stopped, the table exists but is empty.
    let names: Vec<String> = nodes.iter().map(|node| node.name().to_owned()).collect();
    stop(nodes).await;
    let free = [(); 3].map(|()| free_address());
    let start = |at: usize| {
        let place = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("ram_survivor").join(&names[at]);
        let builder = Node::builder().name(&names[at]).data(place).secret("of these tests");
        builder.cluster(free[at]).join(free.map(|address| address.to_string())).start()
    };
    let (one, two, three) = tokio::join!(start(0), start(1), start(2));
    nodes = vec![one.unwrap(), two.unwrap(), three.unwrap()];
    for (id, node) in (0..).zip(&nodes) {
        let table = carts(node, Placement::All).await;
        assert_eq!(count(&table).await, id as usize, "{}", node.name());
        table.write(&(id, "new".to_owned())).await.unwrap();
        assert_eq!(table.index_read("val", "new").await.unwrap().len(), id as usize + 1);
    }
    stop(nodes).await;
}
