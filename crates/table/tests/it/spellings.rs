//! An atom and the equal string match in every kind of read, whichever was written and whichever access plan
//! is used.

use std::sync::Arc;

use mnemon_store::{Expiry, Kind, ManualClock, Op, TableOp, When};
use mnemon_table::query::{Condition, Pattern, Query, Slot, Test};
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Catalog, Search, Table, TableError};
use mnemon_term::{Record, Term};
use mnemon_testkit::cases;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::ask::{Answer, read_async, read_dirty, within};
use crate::model::{ModelTable, atoms_to_strings};
use crate::step::{ATTRIBUTES, Read};

fn word() -> impl Strategy<Value = Term> {
    let atoms = ["a", "b", "nil", "true"].map(Term::atom);
    let texts = ["a", "b", "nil", "true"].map(Term::from);
    let numbers = [Term::from(1), Term::float(1.0).unwrap()];
    select(atoms.into_iter().chain(texts).chain(numbers).collect::<Vec<_>>())
}

fn value() -> impl Strategy<Value = Term> {
    prop_oneof![
        6 => word(),
        2 => vec(word(), 0..6).prop_map(Term::List),
        1 => vec(word(), 0..3).prop_map(Term::Tuple),
        1 => (word(), word()).prop_map(|pair| Term::map([pair])),
    ]
}

fn record() -> impl Strategy<Value = Record> {
    (value(), value()).prop_map(|(key, a)| Record::new(&[key, a]).unwrap())
}

/// A simple reference implementation of equality.
fn are_equal(one: &Term, other: &Term, one_is_float: bool) -> bool {
    let (one, other) = (atoms_to_strings(one), atoms_to_strings(other));
    if one_is_float { Term::compare(&one, &other).is_eq() } else { one == other }
}

/// Reads that search for a value at a position, each with the records it must find.
fn questions(model: &ModelTable, place: u16, value: &Term, other: &Term) -> Vec<(Read, Vec<Record>)> {
    let expected = |holds: &dyn Fn(&Term) -> bool| {
        let mut all = model.all();
        all.retain(|record| holds(&record.as_ref().get(usize::from(place)).unwrap().to_term().unwrap()));
        all
    };
    let by = |test: Test| Read::Select(Query::new(Condition::On(place, test)).unwrap());
    let (equal, exact) =
        (|found: &Term| are_equal(found, value, true), |found: &Term| are_equal(found, value, false));
    let is = |at: u16| if at == place { Slot::Is(value.clone()) } else { Slot::Any };
    let mut all = vec![
        (by(Test::Eq(value.clone())), expected(&equal)),
        (by(Test::Ne(value.clone())), expected(&|found| !equal(found))),
        (by(Test::Exact(value.clone())), expected(&exact)),
        (
            by(Test::In(vec![value.clone(), other.clone()])),
            expected(&|found| equal(found) || are_equal(found, other, true)),
        ),
        (Read::Match(Pattern::new(vec![is(0), is(1)]).unwrap()), expected(&exact)),
    ];
    if place == 1 {
        let found = if model.kind == Kind::OrderedSet { expected(&equal) } else { expected(&exact) };
        all.push((Read::Index(1, value.clone()), found));
    }
    all
}

#[track_caller]
fn assert_answer(read: &Read, is_indexed: bool, answer: Answer, expected: &[Record]) {
    let sorted = |mut records: Vec<Record>| {
        records.sort_by(|one, other| one.as_bytes().cmp(other.as_bytes()));
        records
    };
    match answer {
        Answer::Records(found) => {
            assert_eq!(sorted(found), sorted(expected.to_vec()), "{read:?}, with an index: {is_indexed}");
        }
        Answer::Refused(TableError::NoIndex { .. }) if !is_indexed && matches!(read, Read::Index(..)) => {}
        other => panic!("{read:?} answers {other:?}"),
    }
}

fn put(table: &Table, record: &Record) -> TableOp<'static> {
    let key = record.as_ref().key().unwrap().to_term().unwrap();
    let op = Op::Put {
        key: table.key_bytes(&key).into(),
        body: record.clone().into_bytes().into(),
        expiry: Expiry::Never,
        when: When::Always,
        over_bytes_only: false,
    };
    TableOp { table: table.id(), op }
}

/// The result of a search queued behind these writes, as in `MULTI`.
fn queued_behind(catalog: &Catalog, table: &Table, writes: &[Record], read: &Read) -> Option<Answer> {
    let search = match read {
        Read::Index(place, value) => {
            Search::Index { attribute: ATTRIBUTES[usize::from(*place)].to_owned(), value: value.clone() }
        }
        Read::Select(query) => Search::Select(query.clone()),
        _ => return None,
    };
    let mut attempt = mnemon_table::Attempt::default();
    attempt.defer(writes.iter().map(|record| put(table, record)));
    attempt.defer([TableOp { table: table.id(), op: Op::Count }]);
    attempt.keep_state_before();
    let applied = attempt.commit(catalog, Vec::new()).ready().unwrap().unwrap();
    Some(match search.run_in_commit(table, &applied.before.unwrap(), writes.len()) {
        Ok(found) => Answer::Records(found.iter().map(|object| object.to_record().unwrap()).collect()),
        Err(refused) => Answer::Refused(refused),
    })
}

async fn table(kind: Kind, is_indexed: bool, records: &[Record]) -> (Catalog, Arc<Table>) {
    let catalog = Catalog::local(Box::new(ManualClock::at(1)));
    let mut schema = Schema::builder("t").kind(kind);
    for name in &ATTRIBUTES[..2] {
        schema = schema.attribute(*name, AttributeType::Any);
    }
    let schema = if is_indexed { schema.index(ATTRIBUTES[1]) } else { schema };
    let table = catalog.admin().create(schema.build().unwrap()).await.unwrap();
    for record in records {
        table.write(record.as_ref()).await.unwrap();
    }
    (catalog, table)
}

async fn ask_everywhere(kind: Kind, first: &[Record], then: &[Record], value: &Term, other: &Term) {
    let mut model = ModelTable::new(kind);
    first.iter().chain(then).for_each(|record| model.write(record, None));
    let questions: Vec<_> =
        [0, 1].into_iter().flat_map(|place| questions(&model, place, value, other)).collect();
    for is_indexed in [true, false] {
        let (catalog, queue) = table(kind, is_indexed, first).await;
        for (read, expected) in &questions {
            if let Some(answer) = queued_behind(&catalog, &queue, then, read) {
                assert_answer(read, is_indexed, answer, expected);
            }
        }
        let (catalog, table) = table(kind, is_indexed, first).await;
        let (table, questions) = (&table, &questions);
        let committed: Result<(), TableError> = catalog
            .transaction(|tx| async move {
                for record in then {
                    tx.write(table, record.as_ref()).await?;
                }
                for (read, expected) in questions {
                    assert_answer(read, is_indexed, within(&tx, table, read).await, expected);
                }
                Ok(())
            })
            .await;
        committed.unwrap();
        for (read, expected) in questions {
            assert_answer(read, is_indexed, read_async(table, read).await, expected);
            assert_answer(read, is_indexed, read_dirty(table, read), expected);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: cases(300),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn atoms_and_texts_are_found_alike_by_index_by_key_and_by_scan(
        kind in select(vec![Kind::Set, Kind::OrderedSet, Kind::Bag]),
        first in vec(record(), 0..10),
        then in vec(record(), 0..6),
        value in value(),
        other in value(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(ask_everywhere(kind, &first, &then, &value, &other));
    }
}
