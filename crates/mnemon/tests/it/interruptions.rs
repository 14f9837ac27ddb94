//! Tables stay usable when a creation, a schema change or a local replica is interrupted.

use mnemon::testing::TestCluster;
use mnemon::{Placement, Schema, Storage};

use crate::replica_storage::eventually;

type Pair = (u32, u32);

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_an_unreachable_node_has_reserved_becomes_free() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let schema = Schema::builder("t").storage(Storage::Disc).placement(Placement::All).build().unwrap();
    let owner = cluster[2].catalog().clone();
    let load = owner.bulk_load_aside(schema).await.unwrap();
    cluster.cut(&[2]);
    let create = async || cluster[0].create_table::<Pair>("t").copies(Placement::All).await.ok();
    let table = eventually(create).await;
    table.write(&(1, 2)).await.unwrap();

    cluster.heal();
    eventually(async || owner.table("t").ok()).await;
    assert!(load.finish().await.is_err());
    assert_eq!(table.read(&1).await.unwrap(), Some((1, 2)));
    cluster.shutdown().await;
}
