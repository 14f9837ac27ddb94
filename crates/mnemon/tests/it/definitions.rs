//! `open_or_create` reports, applies or refuses each difference between its definition and the table.

use mnemon::{AccessMode, Consistency, Durability, Error, OnDifference, Placement, Setting, TableBuilder};

use crate::cluster::{cluster, stop};
use crate::placements::{EVENTUAL, STRONG, define};

type Builder = TableBuilder<(u8, u8)>;
type Change = fn(Builder) -> Builder;

#[tokio::test(flavor = "multi_thread")]
async fn each_difference_is_reported_refused_or_applied() {
    let nodes = cluster("definitions", 2).await;
    let open = || -> Builder { nodes[0].open_or_create("t") };
    open().copies(Placement::Local).ram().await.unwrap().write(&(1, 1)).await.unwrap();
    let changes: [(Setting, Change, bool); 11] = [
        (Setting::Attributes, |table| table.attributes("key:int, val"), false),
        (Setting::Consistency, |table| table.consistency(Consistency::Eventual), false),
        (Setting::LoadOrder, |table| table.load_order(3), false),
        (Setting::Storage, |table| table.disc(Durability::Interval(50)), true),
        (Setting::Storage, |table| table.disc(Durability::Commit), true),
        (Setting::MaxEntries, |table| table.max_entries(100), true),
        (Setting::Copies, |table| table.copies(Placement::Count(2)), true),
        (Setting::Storage, |table| table.ram(), true),
        (Setting::Partitions, |table| table.copies(Placement::Count(2)).partitioned(2), true),
        (Setting::MaxBytes, |table| table.max_entries(100).max_bytes(1 << 20), true),
        (Setting::Access, |table| table.access(AccessMode::ReadOnly), true),
    ];
    for (setting, change, is_changeable) in changes {
        let refused = change(open()).on_difference(OnDifference::Refuse).await;
        assert!(matches!(refused, Err(Error::BadSchema(_))), "{setting:?}");
        let table = change(open()).await.unwrap();
        assert_eq!(Vec::from_iter(table.differences().iter().map(|of| of.setting)), [setting]);
        let applied = change(open()).on_difference(OnDifference::Apply).await;
        assert_eq!(applied.is_ok(), is_changeable, "{setting:?}: {applied:?}");
        assert_eq!(change(open()).await.unwrap().differences().is_empty(), is_changeable, "{setting:?}");
    }
    let without_settings = open().on_difference(OnDifference::Refuse).await.unwrap();
    assert_eq!(without_settings.read(&1).await.unwrap(), Some((1, 1)));
    stop(nodes).await;
}

#[tokio::test]
async fn every_placement_works_on_a_development_node() {
    let node = mnemon::Node::builder().start_for_development().await.unwrap();
    for placement in STRONG.into_iter().chain(EVENTUAL) {
        let open = || {
            define::<(u8, u8)>(&node, placement).disc(Durability::Commit).on_difference(OnDifference::Refuse)
        };
        open().await.unwrap().write(&(1, 1)).await.unwrap();
        assert_eq!(open().await.unwrap().read(&1).await.unwrap(), Some((1, 1)));
    }
}
