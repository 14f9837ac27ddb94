//! Lookups on a node that has not applied the creation of a table.

use mnemon_table::TableError;
use mnemon_testkit::Lagging;

#[tokio::test]
async fn opening_an_unknown_table_catches_up_with_the_main_group() {
    let (catalog, main) = Lagging::catalog();
    main.create_elsewhere("t");
    catalog.open("t").await.unwrap();
    assert!(matches!(catalog.open("other").await, Err(TableError::NoTable(_))));
    main.lose_quorum();
    assert!(matches!(catalog.open("other").await, Err(TableError::NoQuorum(_))));
    catalog.open("t").await.unwrap();
}
