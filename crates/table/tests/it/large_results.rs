//! Queries whose records need not fit in memory.

use std::sync::Arc;

use mnemon_store::{Kind, ManualClock};
use mnemon_table::query::{Comparison, Condition, Query, Sort, SortKey, Test};
use mnemon_table::schema::{Schema, parse_attributes};
use mnemon_table::{Catalog, Object, RecordScan, Table, TableError, limit_searches};
use mnemon_term::{Record, Term};

const RECORDS: i64 = 1_000;
const BODY_BYTES: usize = 1_000;

/// A table of `[number / 2, number % 10, body]`.
async fn filled(kind: Kind) -> (Catalog, Arc<Table>) {
    let catalog = Catalog::local(Box::new(ManualClock::at(1)));
    let schema = Schema::builder("t").kind(kind).attributes(parse_attributes("id,digit,body").unwrap());
    let table = catalog.admin().create(schema.index("digit").build().unwrap()).await.unwrap();
    for number in 0..RECORDS {
        let record =
            Record::new(&[Term::Int(number / 2), Term::Int(number % 10), "x".repeat(BODY_BYTES).into()]);
        table.write(record.unwrap().as_ref()).await.unwrap();
    }
    (catalog, table)
}

fn numbers(found: &[Object]) -> Vec<[i64; 2]> {
    found
        .iter()
        .map(|object| [0, 1].map(|place| object.record().get(place).unwrap().as_int().unwrap()))
        .collect()
}

#[tokio::test]
async fn a_scan_returns_the_records_of_the_query() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let (_catalog, table) = filled(kind).await;
        let keys = Test::In((0..300).map(Term::Int).collect());
        for (place, test) in
            [(0, keys), (0, Test::Ge(7.into())), (1, Test::Le(2.into())), (1, Test::Ne(3.into()))]
        {
            let query = Query::new(Condition::On(place, test)).unwrap();
            let (mut scan, mut scanned) = (RecordScan::matching(table.clone(), query.clone()), Vec::new());
            while let Some(page) = scan.next_page().await.unwrap() {
                scanned.extend(page);
            }
            assert!(!scanned.is_empty());
            assert_eq!(
                numbers(&scanned),
                numbers(&table.select(&query).await.unwrap()),
                "{kind:?}, {query:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_sorted_query_stays_within_the_limit_by_pages_or_without_its_large_attribute() {
    let (_catalog, table) = filled(Kind::Set).await;
    let key = SortKey { place: 0, comparison: Comparison::default(), is_descending: true };
    let query = Query::all().sorted_by(&table.schema(), Sort { keys: vec![key], after: Vec::new() }).unwrap();
    let select =
        async |query: Query| limit_searches(50_000, table.select(&query)).await.map(|found| numbers(&found));
    let all = numbers(&table.select(&query).await.unwrap());
    assert_eq!(select(query.clone()).await, Err(TableError::SearchTooLarge(50_000)));
    assert_eq!(select(query.clone().in_pages_of(10 * BODY_BYTES)).await.unwrap(), all[..10]);
    assert_eq!(select(query.clone().needing(Some(vec![1]))).await.unwrap(), all);
    let is_first = |record: mnemon_term::RecordRef<'_>| record.get(0).unwrap().as_int() == Some(0);
    assert_eq!(select(query.refined_by(is_first)).await.unwrap(), [[0, 1]]);
}
