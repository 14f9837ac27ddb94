//! The methods of `Node::catalog` that released programs may call, although they have moved to parts of the catalog.

#![allow(deprecated, reason = "this checks the forwarders")]

use mnemon::{Durability, Error, Storage};

#[tokio::test]
async fn moved_methods_still_work_in_a_spawned_task() {
    let node = crate::node().await;
    let catalog = node.catalog().clone();
    let program = async move {
        catalog.create(catalog.schema("t").build()?).await?;
        catalog.change_table_ttl("t", Some(1_000)).await?;
        catalog.change_table_storage("t", Storage::Ram, Durability::Commit).await?;
        assert_eq!(catalog.table_names(), ["t"]);
        let handles = [catalog.table("t")?, catalog.table_anywhere("t")?, catalog.open_anywhere("t").await?];
        assert!(handles.iter().all(|table| table.schema().ttl_ms() == Some(1_000)));
        assert_eq!(catalog.moment(1_000).await.table(&catalog, "t")?.schema.name(), "t");
        catalog.drop_table("t").await?;
        catalog.table("t").map(drop)
    };
    assert_eq!(tokio::spawn(program).await.unwrap(), Err(Error::NoTable("t".to_owned())));
}
