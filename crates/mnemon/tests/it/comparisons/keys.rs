//! The keys of an `ordered_set` behave like those of a `BTreeMap`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds as _};

use chrono::{DateTime, FixedOffset, Utc};
use mnemon::{KeyRange, Kind, Node, OnDifference, Record, Term};
use mnemon_testkit::{Random, Seed};
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::values::*;
use super::{create_as_released, partitioned};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Mixed {
    Time(std::time::SystemTime),
    Zoned(DateTime<FixedOffset>),
    Price(Decimal),
    Id(InvoiceId),
    Host(std::net::IpAddr, Level),
}

fn mixed(r: &mut Random) -> Mixed {
    match r.below(5) {
        0 => Mixed::Time(system_time(r)),
        1 => Mixed::Zoned(with_offset(r)),
        2 => Mixed::Price(decimal(r)),
        3 => Mixed::Id(invoice_id(r)),
        _ => Mixed::Host(ip(r), level(r)),
    }
}

/// Recurs in its first variant, and through each kind of container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Formula {
    Sum(Box<Self>, Box<Self>),
    Scaled { of: Option<Box<Self>>, by: Decimal },
    Cases(Cases),
    Amount(Decimal),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Cases(BTreeMap<Level, Vec<(Formula, Option<Cases>)>>);

fn formula(r: &mut Random) -> Formula {
    match r.below(6) {
        0 => Formula::Sum(Box::new(formula(r)), Box::new(formula(r))),
        1 => Formula::Scaled { of: maybe(r, formula).map(Box::new), by: decimal(r) },
        2 => Formula::Cases(cases(r)),
        _ => Formula::Amount(decimal(r)),
    }
}

fn cases(r: &mut Random) -> Cases {
    Cases([(level(r), vec![(formula(r), r.chance(20).then(|| cases(r)))])].into())
}

pub(super) async fn check_all(node: &Node, seed: &Seed, is_partitioned: bool) {
    check(node, "mixed", is_partitioned, seed.random(1), |r| maybe(r, mixed)).await;
    check(node, "optional", is_partitioned, seed.random(2), |r| maybe(r, int)).await;
}

/// Checks a table of the last release, and then again after its rebuild, if the format level allows one.
async fn check<K>(
    node: &Node,
    name: &str,
    is_partitioned: bool,
    mut random: Random,
    key: fn(&mut Random) -> K,
) where
    K: Clone + Debug + Ord + Serialize + DeserializeOwned + 'static,
{
    let local = || node.open_or_create::<(K, u64)>(name).kind(Kind::OrderedSet);
    let define = || if is_partitioned { partitioned(local()) } else { local() };
    create_as_released(node, define()).await;
    let (table, mut model) = (define().on_difference(OnDifference::Warn).await.unwrap(), BTreeMap::new());
    for is_rebuilt in [false, true] {
        for value in 0..30 {
            let written = key(&mut random);
            // Until the rebuild, equal keys in different forms are different records.
            if is_rebuilt || !model.contains_key(&written) {
                table.write(&(written.clone(), value)).await.unwrap();
                model.insert(written, value);
            }
            let [from, to] = [0, 1].map(|_| {
                random.pick(&[Bound::Included, Bound::Excluded, |_| Bound::Unbounded])(key(&mut random))
            });
            let (bounds, start) = ((from, to), key(&mut random));
            let mut expected =
                Vec::from_iter(model.clone().into_iter().filter(|(key, _)| bounds.contains(key)));
            assert_eq!(table.range(bounds.clone()).await.unwrap(), expected, "{bounds:?}");
            assert_eq!(
                table.range(KeyRange::of(bounds).reverse().limit(1)).await.unwrap().pop(),
                expected.pop()
            );
            assert_eq!(table.next(&start).await.unwrap().as_ref(), model.keys().find(|key| **key > start));
            if is_rebuilt {
                assert_eq!(table.delete(&start).await.unwrap(), model.remove(&start).is_some());
            }
        }
        let folded = table.fold(Vec::new(), |all, record| [all, vec![record]].concat()).await.unwrap();
        assert_eq!(folded, Vec::from_iter(model.clone()));
        table.rebuild().await.unwrap();
    }
}

#[tokio::test]
async fn local_keys_agree_with_a_btree_map() {
    let (node, seed) = (crate::node().await, Seed::of("local_keys_agree_with_a_btree_map"));
    check_all(&node, &seed, false).await;
    check(&node, "struct", false, seed.random(3), invoice_id).await;
    check(&node, "time", false, seed.random(4), system_time).await;
}

#[tokio::test]
async fn keys_of_a_recursive_type_agree_with_a_btree_map() {
    let (node, seed) = (crate::node().await, Seed::of("keys_of_a_recursive_type_agree_with_a_btree_map"));
    check(&node, "formulas", false, seed.random(0), formula).await;
}

#[tokio::test]
async fn a_walk_visits_each_form_of_a_key_in_a_table_that_is_not_rebuilt() {
    let node = crate::node().await;
    let define = || node.open_or_create::<(Decimal, u8)>("prices").kind(Kind::OrderedSet);
    create_as_released(&node, define()).await;
    let table = define().on_difference(OnDifference::Warn).await.unwrap();
    let prices = ["9", "9.5", "9.50", "9.500", "10"];
    for price in prices {
        table.write(&(price.parse().unwrap(), 0)).await.unwrap();
    }
    for pair in prices.windows(2) {
        let [low, high]: [Decimal; 2] = [0, 1].map(|at| pair[at].parse().unwrap());
        assert_eq!(table.next(&low).await.unwrap().unwrap().to_string(), pair[1]);
        assert_eq!(table.prev(&high).await.unwrap().unwrap().to_string(), pair[0]);
    }
    assert_eq!(table.next(&Decimal::new(900, 2)).await.unwrap(), Some(Decimal::new(95, 1)));
}

#[tokio::test]
async fn a_key_is_given_in_its_own_type_despite_serde_with() {
    #[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
    struct Tick {
        #[serde(with = "chrono::serde::ts_seconds")]
        at: DateTime<Utc>,
    }
    let (node, at) = (crate::node().await, |ms| DateTime::from_timestamp_millis(ms).unwrap());
    let ticks = node.define::<Tick>("ticks").kind(Kind::OrderedSet).await.unwrap();
    for ms in [1_000, 2_000, 3_000] {
        ticks.write(&Tick { at: at(ms) }).await.unwrap();
    }
    assert_eq!(ticks.range(at(1_500)..at(2_500)).await.unwrap(), [Tick { at: at(2_000) }]);
    assert_eq!(ticks.next(&at(1_000)).await.unwrap(), Some(at(2_000)));
    assert_eq!(ticks.prev(&at(1_500)).await.unwrap(), Some(at(1_000)));
    assert!(ticks.get(&at(3_000)).await.unwrap().is_some() && ticks.read(&3).await.unwrap().is_some());
    assert!(node.table::<Tick>("ticks").unwrap().get(&at(3_000)).await.unwrap().is_some());
}

#[tokio::test]
async fn nested_enums_order_by_their_explicit_discriminants() {
    let node = crate::node().await;
    let table = node.create_table::<(Coded, u8)>("codes").kind(Kind::OrderedSet).await.unwrap();
    let known = [Numbered::B, Numbered::C, Numbered::A].map(Coded::Known);
    let sorted = Vec::from_iter([Coded::Unknown].into_iter().chain(known).map(|key| (key, 0)));
    assert!(sorted.is_sorted());
    sorted.iter().for_each(|record| table.dirty_write(record).unwrap());
    assert_eq!(table.range(..).await.unwrap(), sorted);
}

#[tokio::test]
async fn handles_that_are_not_from_define_use_and_keep_the_declared_order() {
    #[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
    struct Item {
        #[serde(with = "as_text")]
        id: i64,
        #[serde(default, skip_serializing_if = "is_zero")]
        stock: i64,
    }
    let (node, items) = (crate::node().await, [Item { id: 9, stock: 0 }, Item { id: 10, stock: 1 }]);
    let define = || node.define::<Item>("items").kind(Kind::OrderedSet);
    define().await.unwrap();
    let table = node.table::<Item>("items").unwrap();
    items.iter().for_each(|item| table.dirty_write(item).unwrap());
    assert_eq!(table.range(..).await.unwrap(), items);
    assert_eq!(table.select(&table.query(r#"{"stock": 0}"#).unwrap()).await.unwrap(), items[..1]);

    let reopened = node.open_or_create::<Item>("items").index("stock").await.unwrap();
    assert_eq!(reopened.differences(), []);
    reopened.rebuild().await.unwrap();
    let transformed = node.transform_table("items", |item: Item| item).await.unwrap();
    assert_eq!(transformed.range(..).await.unwrap(), items);
    assert_eq!(define().await.unwrap().differences(), []);
}

#[tokio::test]
async fn a_stored_key_is_not_converted_a_second_time() {
    fn to_cents<S: serde::Serializer>(euros: &u32, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u32(euros.saturating_mul(100))
    }
    fn from_cents<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        u32::deserialize(from).map(|cents| cents / 100)
    }
    #[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
    struct Note {
        #[serde(serialize_with = "to_cents", deserialize_with = "from_cents")]
        euros: u32,
    }
    let node = crate::node().await;
    let table = node.define::<Note>("notes").kind(Kind::OrderedSet).await.unwrap();
    for euros in [5, 500] {
        table.write(&Note { euros }).await.unwrap();
    }
    // `Table::unreadable` returns keys in this form.
    let five = Term::from(500);
    assert_eq!(table.range(..=&five).await.unwrap(), [Note { euros: 5 }]);
    assert_eq!(table.next(&five).await.unwrap(), Some(50_000.into()));
    assert!(table.delete(&five).await.unwrap());
    assert_eq!(table.get(&500).await.unwrap(), Some(Note { euros: 500 }));
}

#[tokio::test]
async fn a_nested_field_with_serde_with_orders_by_its_own_type() {
    #[derive(Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
    struct Serial {
        #[serde(with = "as_text")]
        number: i64,
    }
    #[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
    struct Device {
        serial: Serial,
    }
    let (node, devices) = (crate::node().await, [9, 10].map(|number| Device { serial: Serial { number } }));
    let table = node.define::<Device>("devices").kind(Kind::OrderedSet).await.unwrap();
    devices.iter().for_each(|device| table.dirty_write(device).unwrap());
    assert_eq!(table.range(..).await.unwrap(), devices);
}
