//! Rebuilding a key or an index, and tables that still need it.

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon::query::{Access, Pattern, Slot};
use mnemon::testing::TestCluster;
use mnemon::{Durability, Kind, Node, OnDifference, Record, Setting, TableBuilder, Term};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use crate::comparisons::create_as_released;
use crate::placements::{STRONG, define};

#[derive(Record, Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Offer {
    price: Decimal,
    wait: Duration,
}

/// In the stored form, both fields are out of order.
fn offer(number: u32) -> Offer {
    Offer { price: number.into(), wait: Duration::new(number.into(), 999_999 - number) }
}

fn offers(node: &Node, placement: &str) -> TableBuilder<Offer> {
    let table = match placement {
        "disc_only" => node.open_or_create(placement).disc_only(Durability::Commit),
        _ => define(node, placement),
    };
    table.kind(Kind::OrderedSet).index("wait")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_keeps_concurrent_writes_and_never_merges_records() {
    let mut cluster = TestCluster::start(2).await.unwrap();
    let mut rebuilt = Vec::new();
    for placement in STRONG.into_iter().chain(["local", "disc_only"]) {
        create_as_released(&cluster[1], offers(&cluster[1], placement)).await;
        let table = offers(&cluster[1], placement).on_difference(OnDifference::Warn).await.unwrap();
        assert!(table.differences()[0].to_string().contains("`Table::rebuild`"));
        let (twin, mut model) =
            (Offer { price: Decimal::new(90, 1), ..offer(9) }, BTreeSet::from_iter(5..15));
        for offer in model.iter().copied().map(offer).chain([twin.clone()]) {
            table.write(&offer).await.unwrap();
        }
        let refused = table.rebuild().await.unwrap_err().to_string();
        assert!(refused.contains("equals the key of another record"), "{placement}: {refused}");
        assert!(table.remove(&twin.price).await.unwrap());

        let handle = table.clone();
        let rebuild = tokio::spawn(async move { handle.rebuild().await });
        for number in (0..20).cycle().take_while(|_| !rebuild.is_finished()) {
            let written = match model.contains(&number) {
                true => {
                    table.remove(&offer(number).price).await.map(|was| assert!(was && model.remove(&number)))
                }
                false => table.write(&offer(number)).await.map(|()| assert!(model.insert(number))),
            };
            assert_eq!(written, Ok(()), "{placement}");
            tokio::task::yield_now().await;
        }
        rebuild.await.unwrap().unwrap();
        table.write(&offer(9)).await.unwrap();
        table.write(&twin).await.unwrap();
        model.insert(9);
        let expected = Vec::from_iter(model.into_iter().map(offer));
        assert_eq!(table.range(..).await.unwrap(), expected, "{placement}");
        rebuilt.push((placement, expected));
    }
    cluster.restart_all().await.unwrap();
    for (placement, expected) in rebuilt.into_iter().filter(|(placement, _)| *placement != "ram") {
        let table = offers(&cluster[1], placement).await.unwrap();
        let by_wait = table.find().order_by(Offer::WAIT);
        assert_eq!((by_wait.all().await.unwrap(), table.differences()), (expected, &[][..]), "{placement}");
        assert_eq!(by_wait.explain().unwrap().access, Access::Index("wait".into()));
        assert!(table.get(&Decimal::new(900, 2)).await.unwrap().is_some());
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_are_rebuilt_on_every_placement_and_serve_nodes_without_the_type() {
    let cluster = TestCluster::start(2).await.unwrap();
    for placement in ["all", "remote", "partitioned", "eventual"] {
        let prices = || define::<(u32, Decimal)>(&cluster[1], placement).index("val");
        create_as_released(&cluster[1], prices()).await;
        let table = prices().await.unwrap();
        for number in [9, 10, 100] {
            table.write(&(number, number.into())).await.unwrap();
        }
        table.rebuild().await.unwrap();
        let untyped = cluster[usize::from(placement == "eventual")].catalog().open(placement).await.unwrap();
        let query = mnemon::query::Query::from_json(br#"{"val": {"<": 10.5}}"#, &untyped.schema()).unwrap();
        let found = untyped.select(&query).await.unwrap();
        assert_eq!(
            Vec::from_iter(found.iter().filter_map(|of| of.record().key()?.as_int())),
            [9, 10],
            "{placement}"
        );
        assert_eq!(untyped.index_read("val", &Term::from("10.0")).await.unwrap().len(), 1);
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_rebuilds_a_key_that_has_two_forms_or_says_why_it_cannot() {
    let cluster = TestCluster::start(2).await.unwrap();
    let (short, long) = (Decimal::new(15, 1), Decimal::new(150, 2));
    for placement in ["local", "remote", "partitioned", "eventual"] {
        let prices = || define::<(Decimal, u8)>(&cluster[1], placement);
        create_as_released(&cluster[1], prices()).await;
        let old = prices().on_difference(OnDifference::Warn).await.unwrap();
        old.write(&(short, 1)).await.unwrap();
        old.write(&(long, 2)).await.unwrap();
        let refused = prices().await.unwrap_err().to_string();
        let cause =
            if placement == "eventual" { "cannot be rebuilt" } else { "equals the key of another record" };
        assert!(refused.contains(cause) && refused.contains("OnDifference::Warn"), "{placement}: {refused}");
        if placement != "eventual" {
            assert_eq!(old.delete(&long).await, Ok(true));
            let table = prices().await.unwrap();
            assert_eq!(
                (table.read(&long).await, table.differences()),
                (Ok(Some((short, 1))), &[][..]),
                "{placement}"
            );
        }
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_backup_of_the_last_release_is_restored_into_a_rebuilt_table() {
    let node = Node::builder().data(crate::directory("rebuilt-backup")).start().await.unwrap();
    create_as_released(&node, offers(&node, "local")).await;
    let table = offers(&node, "local").on_difference(OnDifference::Warn).await.unwrap();
    let all = [9, 10].map(offer);
    for offer in &all {
        table.write(offer).await.unwrap();
    }
    node.backup(Some("old"), None).await.unwrap();
    table.rebuild().await.unwrap();
    table.clear().await.unwrap();
    node.restore("old", mnemon::backup::RestorePlan::only(["local"], mnemon::backup::Mode::Keep))
        .await
        .unwrap();
    assert_eq!(table.range(all[0].price..).await.unwrap(), all);
    assert!(table.get(&all[1].price).await.unwrap().is_some());
}

#[tokio::test]
async fn a_stale_index_keeps_its_equalities_and_the_order_of_a_limited_query() {
    let node = crate::node().await;
    create_as_released(&node, node.open_or_create::<Offer>("offers").index("wait")).await;
    let table = node.open_or_create::<Offer>("offers").await.unwrap();
    assert_eq!(table.differences()[0].setting, Setting::Order);
    (0..20).for_each(|number| table.dirty_write(&offer(number)).unwrap());
    let soonest = Offer::WAIT.gt(offer(7).wait).to_query(&table).unwrap().limit(2);
    assert_eq!(table.select(&soonest).await.unwrap(), [8, 9].map(offer));
    assert_eq!(
        table.find().filter(Offer::WAIT.eq(offer(7).wait)).explain().unwrap().access,
        Access::Index("wait".into())
    );
}

#[tokio::test]
#[ignore = "writes more records than a transaction may scan"]
async fn a_transaction_does_not_become_too_large_through_a_stale_index() {
    let node = crate::node().await;
    create_as_released(&node, offers(&node, "local")).await;
    let table = offers(&node, "local").await.unwrap();
    (0..260_000).for_each(|number| table.dirty_write(&offer(number)).unwrap());
    let found =
        node.transaction(async |tx| tx.find(&table).filter(Offer::WAIT.lt(offer(1).wait)).all().await).await;
    assert_eq!(found.unwrap(), [offer(0)]);
}

#[tokio::test]
async fn a_new_index_of_an_old_table_needs_no_rebuild() {
    let node = crate::node().await;
    create_as_released(&node, node.open_or_create::<(u32, Decimal)>("prices")).await;
    assert_eq!(node.open_or_create::<(u32, Decimal)>("prices").index("val").await.unwrap().differences(), []);
}

#[tokio::test]
async fn old_indexes_still_narrow_searches_for_decimals_and_times() {
    type Time = chrono::DateTime<chrono::FixedOffset>;
    #[derive(Record, Serialize, Deserialize)]
    struct Payment {
        id: i64,
        #[index]
        amount: Decimal,
        #[index]
        at: Time,
    }
    let node = crate::node().await;
    create_as_released(&node, node.define::<Payment>("payments")).await;
    let table = node.define::<Payment>("payments").await.unwrap();
    // The ends of December, January and February, in zones that are almost two days apart.
    let time = |step: i64, hours: i32| {
        let zone = chrono::FixedOffset::east_opt(hours * 3_600).unwrap();
        chrono::DateTime::from_timestamp(1_671_900_000 + step * 60_000, 0).unwrap().with_timezone(&zone)
    };
    for id in 1..=110 {
        let at = time(id, if id % 2 == 0 { 23 } else { -23 });
        table.write(&Payment { id, amount: Decimal::new(id * 100, 3), at }).await.unwrap();
    }
    for id in 1..=110 {
        let at = time(id, if id % 2 == 0 { -23 } else { 23 });
        for (filter, expected) in [
            (Payment::AMOUNT.eq(Decimal::new(id, 1).normalize()), 1),
            (Payment::AT.eq(at), 1),
            (Payment::AT.le(at), id),
            (Payment::AT.ge(at), 111 - id),
        ] {
            let search = table.find().filter(filter);
            assert!(matches!(search.explain().unwrap().access, Access::Index(_)));
            assert_eq!(search.count().await.unwrap(), expected.unsigned_abs(), "{at}");
        }
    }
}

#[tokio::test]
async fn a_pattern_matches_equal_decimals_before_and_after_a_rebuild() {
    let node = crate::node().await;
    let prices =
        || node.open_or_create::<(u8, Decimal, u8)>("prices").attributes("id, price, shop").index("price");
    create_as_released(&node, prices()).await;
    let (table, price) = (prices().await.unwrap(), Decimal::new(150, 2));
    for record in [(1, price, 1), (2, price, 1), (3, Decimal::TWO, 3)] {
        table.write(&record).await.unwrap();
    }
    let pattern = Pattern::new(vec![Slot::Var(1), Slot::Is("1.5".into()), Slot::Var(1)]).unwrap();
    assert_eq!(table.match_object(&pattern).await.unwrap(), [(1, price, 1)]);
    table.rebuild().await.unwrap();
    assert_eq!(table.match_object(&pattern).await.unwrap(), [(1, price, 1)]);
}
