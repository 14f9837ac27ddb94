//! Tests of the directory and its writer.

use std::sync::Arc;

use mnemon_store::{Durability, SystemClock, TableId};

use crate::directory::{PARTITIONS, Partitioned, Placeholder, encoding};
use crate::router::Extent;
use crate::schema::{AccessMode, Placement, Schema, Storage, parse_attributes};
use crate::{Catalog, CopyChange, Table, TableError};

fn catalog() -> Catalog {
    Catalog::local(Box::new(SystemClock))
}

async fn create(catalog: &Catalog, name: &str) -> Result<Arc<Table>, TableError> {
    catalog.admin().create(Schema::builder(name).build().unwrap()).await
}

#[tokio::test]
async fn readers_see_all_of_a_change_or_none_of_it() {
    let catalog = catalog();
    let table = create(&catalog, "t").await.unwrap();
    let mut writer = catalog.write_directory();
    writer.set_replica("t", None);
    assert!(writer.replica("t").is_err() && catalog.get("t").is_ok());
    writer.set_replica("t", Some(table));
    drop(writer);

    let before = catalog.directory();
    catalog.write_directory().set_replica("t", None);
    assert!(before.replica("t").is_ok() && catalog.get("t").is_err());
}

#[tokio::test]
async fn a_move_ends_only_after_the_new_location_is_published() {
    let catalog = Arc::new(catalog());
    create(&catalog, "t").await.unwrap();
    catalog.router.moves.begin("t", Extent::Cluster);
    let (mut writer, observer) = (catalog.write_directory(), catalog.clone());
    writer.set_replica("t", None);
    writer.afterwards(move || assert!(observer.get("t").is_err() && observer.is_moving("t")));
    writer.end_move("t");
    drop(writer);
    assert!(!catalog.is_moving("t"));
}

#[test]
fn a_reservation_outside_the_main_group_does_not_end_a_move() {
    let catalog = catalog();
    let _moving = catalog.directory.moving("t");
    catalog.write_directory().take_back_way(catalog.store(), "t~");
    assert!(catalog.is_moving("t"));
}

#[test]
fn a_partition_is_outside_the_layout_unless_its_table_lists_it() {
    let catalog = catalog();
    let schema = Schema::builder("t").placement(Placement::Count(1)).partitioned(2).build().unwrap();
    let placeholder = Placeholder { group: PARTITIONS, id: TableId(0) };
    catalog.write_directory().set_placeholder("t", Some(placeholder), Partitioned::of_table(&schema));
    let outside = ["t", "t~1", "db1:300", "t~2", "u~0", "db1:16"]
        .map(|name| catalog.directory().is_outside_layout(name));
    assert_eq!(outside, [false, false, false, true, true, true]);
}

#[tokio::test]
async fn a_user_table_may_be_named_like_a_partition_with_a_high_number() {
    let catalog = catalog();
    for name in ["db1:256", "db15:1039"] {
        create(&catalog, name).await.unwrap();
        assert!(!catalog.directory().is_partition(name), "{name}");
    }
    let directory = catalog.directory();
    assert_eq!(directory.table_names(), ["db15:1039", "db1:256"]);
    assert!(directory.is_partition("db1:255") && directory.is_partition("t~3"));
    let refused = create(&catalog, "db1:255").await;
    assert!(matches!(refused, Err(TableError::TableExists(_))), "{refused:?}");
}

#[tokio::test]
async fn a_partition_is_not_dropped_altered_or_moved_by_itself() {
    let catalog = catalog();
    let whole =
        Schema::builder("t").attributes(parse_attributes("id,v").unwrap()).index("v").build().unwrap();
    let admin = catalog.admin();
    admin.create(whole.partition(3, Placement::Local).unwrap()).await.unwrap();
    let answers = [
        admin.drop_table("t~3").await,
        admin.add_table_index("t~3", "id").await,
        admin.del_table_index("t~3", "v").await,
        admin.change_table_ttl("t~3", Some(1)).await,
        admin.change_table_access_mode("t~3", AccessMode::ReadOnly).await,
        admin.change_table_storage("t~3", Storage::Ram, Durability::default()).await,
        admin.place_table("t~3", Placement::All).await,
        admin.change_copies("t~3", CopyChange::Add("n2".to_owned())).await,
    ];
    for (place, answer) in answers.into_iter().enumerate() {
        assert!(
            matches!(answer, Err(TableError::Unsupported { cause: encoding::PART, .. })),
            "{place}: {answer:?}"
        );
    }
    assert_eq!(catalog.get("t~3").unwrap().schema().indexes(), [1]);
}
