//! The methods of `Node::catalog` and `Table::untyped` that released programs may call, although they have moved.

#![allow(deprecated, reason = "this checks the forwarders")]

use mnemon::{Durability, Error, Storage, Term};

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

#[tokio::test]
async fn a_handle_still_reads_and_writes_its_replica() {
    let node = crate::node().await;
    let typed = node.create_table::<(i64, i64)>("t").await.unwrap();
    typed.write(&(1, 10)).await.unwrap();
    let (table, key) = (typed.untyped(), Term::Int(1));
    assert_eq!(table.dirty_update_counter(&key, 1, 5), Ok(15));
    assert_eq!((table.size(), table.info().size, table.dirty_first()), (1, 1, Ok(Some(key.clone()))));
    assert!(table.get(&table.key_bytes(&key)).is_some());
    assert_eq!(table.dirty_delete(&key), Ok(true));
    assert!(matches!(table.try_get(&table.key_bytes(&key)), Ok(None)));
}
