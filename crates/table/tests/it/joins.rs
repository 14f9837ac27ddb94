//! Compares joins with nested loops, and tests their memory limit.

use std::sync::Arc;

use mnemon_store::{Kind, ManualClock};
use mnemon_table::join::{AttributeRef, Expression, Function, Input, Join, SortKey};
use mnemon_table::query::{Condition, Query, Test};
use mnemon_table::schema::{Schema, parse_attributes};
use mnemon_table::{Catalog, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Record, Term};
use mnemon_testkit::{Random, Seed, scaled};

/// Only `indexed` has an index, and `serial` is a record's position in the order of writing.
const NAMES: [&str; 4] = ["key", "indexed", "plain", "serial"];
const SERIAL: usize = 3;

fn at(input: usize, place: usize) -> AttributeRef {
    AttributeRef { input, name: NAMES[place].to_owned(), typing: None }
}

fn serial(input: usize) -> Expression {
    Expression::Attribute(at(input, SERIAL))
}

async fn create(catalog: &Catalog, name: &str, kind: Kind, records: Vec<[Term; 3]>) -> Arc<Table> {
    let schema = Schema::builder(name).kind(kind).attributes(parse_attributes(&NAMES.join(",")).unwrap());
    let table = catalog.admin().create(schema.index("indexed").build().unwrap()).await.unwrap();
    for ([key, indexed, plain], serial) in records.into_iter().zip(0..) {
        table.write(Record::new(&[key, indexed, plain, Term::Int(serial)]).unwrap().as_ref()).await.unwrap();
    }
    table
}

async fn run(join: &Join, transaction: Option<Transaction>) -> Result<Vec<Vec<i64>>, TableError> {
    let (mut cursor, mut rows) = (join.open(transaction)?, Vec::new());
    while let Some(page) = cursor.next_page().await? {
        for row in page.rows() {
            rows.push(Vec::from_iter(
                (0..join.columns.len()).map(|column| row.value(column).as_int().unwrap()),
            ));
        }
    }
    Ok(rows)
}

/// Includes values that are equal but encoded differently.
fn value(random: &mut Random, range: u64) -> Term {
    let number = random.below(range);
    match random.below(5) {
        _ if number == 0 => Term::nil(),
        0 => Term::float(number as f64).unwrap(),
        1 => Term::from(format!("n{number}")),
        2 => Term::try_atom(format!("n{number}")).unwrap(),
        3 => Term::tuple([value(random, 3), Term::Int(number as i64 / 5)]),
        _ => Term::Int(number as i64),
    }
}

async fn random_join(catalog: &Catalog, random: &mut Random) -> Join {
    let (size, mut inputs) = (random.pick(&[8_u64, 60, 900]), Vec::new());
    for number in 0..2 + random.index(2) {
        let records = Vec::from_iter((0..size).map(|_| [(); 3].map(|()| value(random, size / 3))));
        let kind = random.pick(&[Kind::Set, Kind::OrderedSet, Kind::Bag]);
        let mut input = Input::new(create(catalog, &format!("t{number}"), kind, records).await);
        let equalities = if number == 0 { 0 } else { 1 + usize::from(random.chance(20)) };
        for _ in 0..equalities {
            input.on.push((at(number, random.index(3)), at(random.index(number), random.index(3))));
        }
        if random.chance(30) {
            let condition = Condition::On(random.below(3) as u16, Test::Ge(value(random, size / 3)));
            input.filters.push(Query::new(condition).unwrap());
        }
        inputs.push(input);
    }
    let mut join = Join::new(inputs[0].table.clone());
    join.columns = (0..inputs.len()).map(serial).collect();
    join.inputs = inputs;
    join
}

/// The serial numbers of each row, sorted.
async fn nested_loops(join: &Join) -> Vec<Vec<i64>> {
    let place = |name: &str| NAMES.iter().position(|known| *known == name).unwrap();
    let mut rows: Vec<Vec<Vec<Term>>> = vec![Vec::new()];
    for input in &join.inputs {
        let mut found = input.table.select(&Query::all()).await.unwrap();
        found.retain(|object| input.filters.iter().all(|filter| filter.matches(object.record())));
        let records = Vec::from_iter(found.iter().map(|object| object.record().to_terms().unwrap()));
        for row in std::mem::take(&mut rows) {
            let tests = input.on.iter().map(|(own, other)| {
                (place(&own.name), Test::Eq(row[other.input][place(&other.name)].clone()))
            });
            let tests = Vec::from_iter(tests);
            for record in &records {
                if tests.iter().all(|(own, test)| !record[*own].is_nil() && test.passes(record[*own].view()))
                {
                    rows.push(row.iter().chain([record]).cloned().collect());
                }
            }
        }
    }
    sorted(
        rows.iter().map(|row| row.iter().map(|record| record[SERIAL].as_int().unwrap()).collect()).collect(),
    )
}

fn sorted(mut rows: Vec<Vec<i64>>) -> Vec<Vec<i64>> {
    rows.sort_unstable();
    rows
}

#[tokio::test]
async fn joins_agree_with_nested_loops() {
    let seed = Seed::of("joins_agree_with_nested_loops");
    for round in 0..scaled(30, 600) {
        let (catalog, mut random) = (Catalog::local(Box::new(ManualClock::at(1))), seed.random(round));
        let mut join = random_join(&catalog, &mut random).await;
        let expected = nested_loops(&join).await;
        assert_eq!(sorted(run(&join, None).await.unwrap()), expected, "{join:?}");
        let options = TransactionOptions { read_only: expected.len() > 500, deadline_ms: 5_000 };
        let found = catalog.transaction_with(options, |transaction| run(&join, Some(transaction))).await;
        assert_eq!(sorted(found.unwrap()), expected, "{join:?}");

        let (mut top, limit) = (join.clone(), random.index(20));
        top.limit = Some(limit);
        assert_eq!(run(&top, None).await.unwrap().len(), limit.min(expected.len()));
        top.order = join.columns.iter().map(|by| SortKey { by: by.clone(), is_descending: true }).collect();
        assert_eq!(
            run(&top, None).await.unwrap(),
            Vec::from_iter(expected.iter().rev().take(limit).cloned())
        );

        join.columns = vec![serial(0), Expression::Count];
        join.columns.extend(
            [Function::Sum, Function::Min, Function::Max]
                .map(|function| Expression::Aggregate(function, at(1, SERIAL))),
        );
        let groups = expected.chunk_by(|one, other| one[0] == other[0]).map(|rows| {
            let sum: i64 = rows.iter().map(|row| row[1]).sum();
            vec![rows[0][0], rows.len() as i64, sum, rows[0][1], rows[rows.len() - 1][1]]
        });
        assert_eq!(sorted(run(&join, None).await.unwrap()), Vec::from_iter(groups), "{join:?}");
    }
}

#[tokio::test]
async fn only_joins_that_must_buffer_reach_the_memory_limit() {
    const ROWS: usize = 6_000;
    const MAX_BYTES: usize = 300_000;
    let catalog = Catalog::local(Box::new(ManualClock::at(1)));
    let records = (0..ROWS as i64).map(|number| [number; 3].map(Term::Int)).collect();
    let table = create(&catalog, "t", Kind::OrderedSet, records).await;
    let on = |place: usize, max_bytes: usize| {
        let mut join = Join::new(table.clone());
        join.inputs[0].filters.push(Query::new(Condition::On(1, Test::Ge(Term::Int(0)))).unwrap());
        join.inputs.push(Input::new(table.clone()));
        join.equate(at(0, 0), at(1, place)).unwrap();
        (join.columns, join.max_bytes) = (vec![serial(1)], max_bytes);
        join
    };
    // With enough memory, the lookups switch to a hash table.
    for join in [on(0, MAX_BYTES), on(1, MAX_BYTES), on(0, usize::MAX)] {
        assert_eq!(run(&join, None).await.unwrap().len(), ROWS);
    }
    let (mut ordered, mut grouped) = (on(0, MAX_BYTES), on(0, MAX_BYTES));
    ordered.order.push(SortKey { by: serial(0), is_descending: false });
    grouped.columns.push(Expression::Count);
    for join in [&on(2, MAX_BYTES), &ordered, &grouped] {
        assert_eq!(run(join, None).await, Err(TableError::JoinTooLarge(MAX_BYTES)));
    }
    ordered.limit = Some(2);
    assert_eq!(run(&ordered, None).await.unwrap(), [[0_i64], [1]]);
}

#[tokio::test]
async fn one_row_may_match_more_records_than_fit_in_memory() {
    const RECORDS: i64 = 3_000;
    let catalog = Catalog::local(Box::new(ManualClock::at(1)));
    let shops = create(&catalog, "shops", Kind::Set, vec![[1, 0, 0].map(Term::Int)]).await;
    let invoices = (0..RECORDS).map(|key| [key, 1, 0].map(Term::Int)).collect();
    let mut join = Join::new(shops);
    join.inputs.push(Input::new(create(&catalog, "invoices", Kind::Set, invoices).await));
    join.equate(at(0, 0), at(1, 1)).unwrap();
    (join.columns, join.max_bytes) = (vec![Expression::Count], 100_000);
    assert_eq!(run(&join, None).await.unwrap(), [[RECORDS]]);
    let within = async |read_only| {
        let (options, join) = (TransactionOptions { read_only, ..TransactionOptions::default() }, &join);
        catalog.transaction_with(options, |transaction| run(join, Some(transaction))).await
    };
    assert_eq!(within(true).await.unwrap(), [[RECORDS]]);
    assert_eq!(within(false).await, Err(TableError::JoinTooLarge(100_000)));
}
