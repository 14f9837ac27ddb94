//! `open_or_create` reports, applies or refuses each difference between its definition and the table.

use std::time::Duration;

use futures_util::future::try_join_all;
use mnemon::backup::{Mode, RestorePlan};
use mnemon::testing::TestCluster;
use mnemon::{
    AccessMode, Consistency, Durability, Error, Node, OnDifference, Placement, Setting, Storage, Table,
    TableBuilder,
};

use crate::cluster::{cluster, cluster_with, stop};
use crate::placements::{EVENTUAL, STRONG, define};

type Builder = TableBuilder<(u8, u8)>;
type Change = fn(Builder) -> Builder;

const HOUR: Duration = Duration::from_hours(1);

/// The settings that differ, each with whether an operator has set it.
fn differences(table: &Table<(u8, u8)>) -> Vec<(Setting, bool)> {
    table.differences().iter().map(|of| (of.setting, of.is_set_by_operator)).collect()
}

async fn assert_refused(definition: Builder, advice: &str) {
    let opened = definition.await;
    assert!(matches!(&opened, Err(Error::BadSchema(cause)) if cause.contains(advice)), "{opened:?}");
}

async fn node_with_disc(name: &str) -> Node {
    Node::builder().data(crate::directory(name)).start().await.unwrap()
}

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
        (Setting::Copies, |table| table.copies(Placement::Count(2)), true),
        (Setting::Storage, |table| table.ram(), true),
        (Setting::Partitions, |table| table.copies(Placement::Count(2)).partitioned(2), true),
        (Setting::MaxEntries, |table| table.max_entries(100), true),
        (Setting::MaxBytes, |table| table.max_entries(100).max_bytes(1 << 20), true),
        (
            Setting::Access,
            |table| table.max_entries(100).max_bytes(1 << 20).access(AccessMode::ReadOnly),
            true,
        ),
    ];
    for (setting, change, is_changeable) in changes {
        let refused = change(open()).on_difference(OnDifference::Refuse).await;
        assert!(matches!(refused, Err(Error::BadSchema(_))), "{setting:?}");
        let table = change(open()).on_difference(OnDifference::Warn).await.unwrap();
        assert_eq!(Vec::from_iter(table.differences().iter().map(|of| of.setting)), [setting]);
        let applied = change(open()).on_difference(OnDifference::Apply).await;
        assert_eq!(applied.is_ok(), is_changeable, "{setting:?}: {applied:?}");
        let table = change(open()).on_difference(OnDifference::Warn).await.unwrap();
        assert_eq!(table.differences().is_empty(), is_changeable, "{setting:?}");
    }
    let without_settings = open().on_difference(OnDifference::Refuse).await.unwrap();
    assert_eq!(without_settings.read(&1).await.unwrap(), Some((1, 1)));
    stop(nodes).await;
}

#[tokio::test]
async fn every_placement_works_on_a_development_node() {
    let node = Node::builder().start_for_development().await.unwrap();
    for placement in STRONG.into_iter().chain(EVENTUAL) {
        let open = || {
            define::<(u8, u8)>(&node, placement).disc(Durability::Commit).on_difference(OnDifference::Refuse)
        };
        open().await.unwrap().write(&(1, 1)).await.unwrap();
        assert_eq!(open().await.unwrap().read(&1).await.unwrap(), Some((1, 1)));
    }
}

#[tokio::test]
async fn a_cache_that_becomes_durable_keeps_its_records() {
    let data = crate::directory("durable-cache");
    let node = Node::builder().data(&data).start().await.unwrap();
    let open = || -> Builder { node.open_or_create("t") };
    open().ram().max_entries(10).await.unwrap();
    assert_refused(open().disc(Durability::Commit), "remove_undeclared").await;
    assert_eq!(node.catalog().get("t").unwrap().schema().storage(), Storage::Ram);
    let table = open().disc(Durability::Commit).remove_undeclared().await.unwrap();
    assert_eq!(differences(&table), []);
    (0..100).for_each(|key| table.dirty_write(&(key, 0)).unwrap());
    let rolled_back = open().ram().max_entries(10).await.unwrap();
    assert_eq!(differences(&rolled_back), [(Setting::Storage, false), (Setting::MaxEntries, false)]);
    drop((table, rolled_back));
    node.shutdown().await;

    let node = Node::builder().data(&data).start().await.unwrap();
    let table = node.open_or_create::<(u8, u8)>("t").disc(Durability::Commit).await.unwrap();
    assert_eq!(table.count().await, Ok(100));
    node.shutdown().await;
}

#[tokio::test]
async fn a_stricter_durability_leaves_a_disc_only_table_on_disc() {
    let node = node_with_disc("stricter-durability").await;
    let open = || -> Builder { node.open_or_create("t") };
    open().disc_only(Durability::Interval(1_000)).await.unwrap();
    for (wanted, expected) in [
        (Durability::None, Durability::Interval(1_000)),
        (Durability::Interval(10), Durability::Interval(10)),
        (Durability::Commit, Durability::Commit),
    ] {
        let schema = open().disc(wanted).await.unwrap().schema();
        assert_eq!((schema.storage(), schema.durability()), (Storage::DiscOnly, expected));
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn releases_and_operators_share_the_ttl_on_every_placement() {
    let cluster = TestCluster::start(2).await.unwrap();
    for placement in STRONG.into_iter().chain(EVENTUAL).chain(["local"]) {
        let open = || -> Builder { define(&cluster[1], placement) };
        open().await.unwrap();
        assert_eq!(differences(&open().ttl(HOUR).await.unwrap()), [], "{placement}");
        assert_eq!(differences(&open().await.unwrap()), [(Setting::Ttl, false)], "{placement}");
        assert_refused(open().index("val"), "would still delete records").await;

        assert_eq!(differences(&open().ttl(2 * HOUR).await.unwrap()), [], "{placement}");
        assert_eq!(differences(&open().ttl(HOUR).await.unwrap()), [(Setting::Ttl, false)], "{placement}");

        cluster[1].set_ttl(placement, Some(HOUR)).await.unwrap();
        let forced = open().ttl(3 * HOUR).on_difference(OnDifference::Apply).await.unwrap();
        assert_eq!(differences(&forced), [(Setting::Ttl, true)], "{placement}");
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn an_operators_changes_last_until_a_new_definition_agrees() {
    let node = node_with_disc("operators-changes").await;
    let open = || -> Builder { node.open_or_create("t") };
    open().ram().await.unwrap();
    open().disc(Durability::Commit).await.unwrap();
    node.change_table_storage("t", Storage::Ram, Durability::Commit).await.unwrap();
    node.set_max_entries("t", Some(10)).await.unwrap();
    node.add_unique_index("t", "val").await.unwrap();
    // The earlier definition has the operator's storage, but does not take it back.
    open().ram().await.unwrap();
    let table = open().disc(Durability::Commit).remove_undeclared().await.unwrap();
    assert_eq!(
        differences(&table),
        [(Setting::Storage, true), (Setting::MaxEntries, true), (Setting::Unique, true)]
    );

    open().max_entries(10).await.unwrap();
    assert_eq!(open().max_entries(20).await.unwrap().schema().max_entries(), Some(20));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_and_new_releases_that_start_together_end_with_the_safer_layout() {
    let cluster = TestCluster::start(2).await.unwrap();
    let old =
        |node: usize| -> Builder { cluster[node].open_or_create("t").copies(Placement::Count(1)).ram() };
    let new = |node: usize| old(node).copies(Placement::All).disc(Durability::Commit);
    old(0).await.unwrap().write(&(1, 1)).await.unwrap();
    let starts = [new(0), old(1), new(1), old(0)].map(|start| tokio::spawn(start.into_future()));
    for table in try_join_all(starts).await.unwrap() {
        assert_eq!(table.unwrap().read(&1).await, Ok(Some((1, 1))));
    }
    let schema = old(1).await.unwrap().schema();
    assert_eq!((schema.placement(), schema.storage()), (&Placement::All, Storage::Disc));

    cluster[0].place_table("t", Placement::Count(1)).await.unwrap();
    assert_eq!(differences(&new(0).await.unwrap()), [(Setting::Copies, true)]);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_safer_definition_that_cannot_be_applied_fails() {
    let cluster = TestCluster::start(1).await.unwrap();
    let open = |name: &str| -> Builder { cluster[0].open_or_create(name) };
    open("eventual").consistency(Consistency::Eventual).await.unwrap();
    assert_refused(open("eventual").consistency(Consistency::Strong), "create a new table").await;
    open("partitioned").partitioned(2).copies(Placement::Count(1)).await.unwrap();
    assert_refused(open("partitioned").copies(Placement::All), "merge its partitions").await;
    assert_refused(open("partitioned").copies(Placement::Count(2)), "one node each").await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_backup_has_the_history_of_its_tables() {
    let node = node_with_disc("history-in-backups").await;
    let open = || -> Builder { node.open_or_create("t") };
    open().await.unwrap();
    open().ttl(HOUR).await.unwrap();
    node.set_max_entries("t", Some(10)).await.unwrap();
    node.backup(Some("before"), None).await.unwrap();
    node.drop_table("t").await.unwrap();
    node.restore("before", RestorePlan::only(["t"], Mode::Recreate)).await.unwrap();
    assert_eq!(differences(&open().await.unwrap()), [(Setting::MaxEntries, true), (Setting::Ttl, false)]);
    node.shutdown().await;
}

#[tokio::test]
async fn the_limits_of_a_table_without_a_history_count_as_an_earlier_definition() {
    let node = crate::node().await;
    let open = || -> Builder { node.open_or_create("t") };
    node.catalog().admin().create(open().max_entries(10).schema().unwrap()).await.unwrap();
    assert_refused(open(), "would still delete records").await;
    assert_eq!(differences(&open().max_entries(20).ttl(HOUR).await.unwrap()), []);
    let rolled_back = open().max_entries(10).await.unwrap();
    assert_eq!(differences(&rolled_back), [(Setting::MaxEntries, false), (Setting::Ttl, false)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pinned_cluster_applies_definitions_and_stores_no_history() {
    let nodes = cluster_with("definitions_at_18", 1, |builder| builder.max_format_level(18)).await;
    let open = || -> Builder { nodes[0].open_or_create("t").copies(Placement::All) };
    open().ram().max_entries(10).await.unwrap();
    assert_refused(open(), "would still delete records").await;
    let table = open().disc(Durability::Commit).ttl(HOUR).remove_undeclared().await.unwrap();
    let schema = table.schema();
    assert_eq!(
        (schema.storage(), schema.max_entries(), schema.ttl_ms()),
        (Storage::Disc, None, Some(3_600_000))
    );
    assert!(!serde_json::to_string(&*schema).unwrap().contains("definition_history"));
    stop(nodes).await;
}
