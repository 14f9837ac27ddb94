//! Writes that pause between validation and submission while the table changes.

use std::sync::Arc;

use mnemon_store::Kind;
use mnemon_table::schema::{AccessMode, AttributeType, Schema};
use mnemon_table::{Catalog, Detail, Reshape, Table, TableError};
use mnemon_term::{Record, Term};
use mnemon_testkit::Pause;

fn shape(names: &[&str], kind: Kind) -> Schema {
    let builder = names
        .iter()
        .fold(Schema::builder("t").kind(kind), |builder, name| builder.attribute(*name, AttributeType::Any));
    builder.build().unwrap()
}

fn run<F: Future>(work: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(work)
}

fn record(key: i64) -> Record {
    Record::new(&[Term::Int(key), Term::Int(1), Term::from("x")]).unwrap()
}

type Write = fn(&Table) -> Result<(), TableError>;

const WRITES: [(&str, Write); 9] = [
    ("write", |table| run(table.write(record(1).as_ref()))),
    ("insert_new", |table| run(table.insert_new(record(1).as_ref())).map(drop)),
    ("update_counter", |table| run(table.update_counter(&Term::Int(1), 1, 1)).map(drop)),
    ("write_all", |table| run(table.write_all(&[record(1), record(2)]))),
    ("dirty_write", |table| table.local().unwrap().dirty_write(record(1).as_ref())),
    ("dirty_insert_new", |table| table.local().unwrap().dirty_insert_new(record(1).as_ref()).map(drop)),
    ("dirty_update_counter", |table| {
        table.local().unwrap().dirty_update_counter(&Term::Int(1), 1, 1).map(drop)
    }),
    ("dirty_delete", |table| table.local().unwrap().dirty_delete(&Term::Int(0)).map(drop)),
    ("delete_object", |table| run(table.delete_object(record(0).as_ref())).map(drop)),
];

/// Changes the table in the middle of a write. Returns the write's result and the records afterwards.
fn write_during_change(
    kind: Kind,
    write: Write,
    change: impl FnOnce(Arc<Catalog>) + Send + 'static,
) -> (Result<(), TableError>, Vec<usize>) {
    let pause = Pause::default();
    let catalog = Arc::new(Catalog::local(Box::new(pause.clone())));
    let table = run(catalog.admin().create(shape(&["id", "count", "name"], kind))).unwrap();
    run(table.write(record(0).as_ref())).unwrap();
    // The writer pauses when it reads the clock, which an overwrite does only if it reports the old row.
    let _subscription = table.subscribe(Detail::Detailed, None).unwrap();
    let changed = catalog.clone();
    pause.before_next(move || std::thread::spawn(move || change(changed)).join().unwrap());
    let answer = write(&table);
    assert!(pause.is_over(), "the writer has paused");
    let records = run(table.fold(Vec::new(), |mut records, record| {
        records.push(record.arity());
        records
    }));
    (answer, records.unwrap_or_default())
}

#[test]
fn a_record_that_was_checked_by_the_old_schema_is_not_in_the_transformed_table() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        for (name, write) in WRITES {
            let (answer, records) = write_during_change(kind, write, move |catalog| {
                let (old, new) = (shape(&["id", "count", "name"], kind), shape(&["id", "name"], kind));
                let reshape = Reshape::by_name(&old, &new);
                run(catalog.admin().transform_table("t", new, move |record| reshape.apply(record))).unwrap();
            });
            assert_eq!((answer, records), (Err(TableError::Transforming("t".to_owned())), vec![2]), "{name}");
        }
    }
}

#[test]
fn a_write_that_was_allowed_is_refused_when_the_table_is_read_only_by_then() {
    for (name, write) in WRITES {
        let (answer, records) = write_during_change(Kind::Set, write, |catalog| {
            run(catalog.admin().change_table_access_mode("t", AccessMode::ReadOnly)).unwrap();
        });
        assert_eq!((answer, records), (Err(TableError::ReadOnly("t".to_owned())), vec![3]), "{name}");
    }
}

#[test]
fn a_write_that_was_allowed_is_refused_when_the_table_is_dropped_by_then() {
    for (name, write) in WRITES {
        let (answer, _) =
            write_during_change(Kind::Set, write, |catalog| run(catalog.admin().drop_table("t")).unwrap());
        assert_eq!(answer, Err(TableError::NoTable("t".to_owned())), "{name}");
    }
}

#[test]
fn a_write_succeeds_when_an_index_is_added_concurrently() {
    for (name, write) in WRITES {
        let (answer, _) = write_during_change(Kind::Set, write, |catalog| {
            run(catalog.admin().add_table_index("t", "name")).unwrap()
        });
        assert_eq!(answer, Ok(()), "{name}");
    }
}
