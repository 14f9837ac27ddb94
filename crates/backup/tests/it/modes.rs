//! Restore modes, for existing and missing tables.

use std::cell::Cell;
use std::sync::Arc;

use mnemon_backup::{BackupError, BackupReader, Mode, Progress, RestorePlan, restore};
use mnemon_store::{Expiry, Op, When};
use mnemon_table::schema::{AttributeType, Kind, Schema};
use mnemon_table::{Catalog, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::Term;

use crate::{NOW_MS, backup, catalog, people, restore_bytes, rows, write};

fn set(catalog: &Catalog, key: &str, value: &str, expiry: Expiry) {
    let put = Op::Put {
        key: key.as_bytes().into(),
        body: value.as_bytes().into(),
        expiry,
        when: When::Always,
        over_bytes_only: false,
    };
    catalog.database(0).local().unwrap().submit(&put).ready().unwrap().unwrap().unwrap();
}

fn set_field(catalog: &Catalog, key: &str, field: &str) {
    let fields = vec![(field.as_bytes().into(), b"v"[..].into())];
    let put = Op::FieldPut { key: key.as_bytes().into(), fields, when: When::Always };
    catalog.database(0).local().unwrap().submit(&put).ready().unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn an_empty_node_gets_everything_back() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let old = catalog();
        let table = old.admin().create(people(kind)).await.unwrap();
        for id in 0..1_000 {
            write(&table, &[Term::from(id % 600), Term::from(format!("name {id}"))]).await;
        }
        set(&old, "greeting", "hello", Expiry::Never);
        set(&old, "soon", "gone", Expiry::At(NOW_MS + 5_000));
        (0..300).for_each(|field| set_field(&old, "hash", &field.to_string()));
        let file = backup(&old).await;

        let new = catalog();
        let restored = restore_bytes(&new, &file, &RestorePlan::default()).await.unwrap();
        let reported: Vec<(&str, bool, u64)> =
            restored.tables.iter().map(|table| (table.name.as_str(), table.made, table.rows)).collect();
        assert_eq!(reported, [("db0", false, 3), ("people", true, 600)]);
        let again = new.get("people").unwrap();
        assert_eq!(rows(&again), rows(&table));
        assert_eq!(rows(new.database(0)), rows(old.database(0)));
        assert_eq!(again.schema().attributes(), table.schema().attributes());
        let found = again.index_read("name", &Term::from("name 7")).await.unwrap();
        assert_eq!(found.len(), usize::from(kind == Kind::Bag), "{kind:?}");
        write(&again, &[Term::from(9_999), Term::from("new")]).await;
    }
}

#[tokio::test]
async fn each_mode_does_what_its_name_says() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let catalog = catalog();
        let table = catalog.admin().create(people(kind)).await.unwrap();
        write(&table, &[Term::from(1), Term::from("old")]).await;
        let file = backup(&catalog).await;
        write(&table, &[Term::from(1), Term::from("changed")]).await;
        write(&table, &[Term::from(2), Term::from("young")]).await;
        let names = async |id: i64| {
            let found = catalog.get("people").unwrap().lookup(&Term::from(id)).await.unwrap();
            let name = |object: &mnemon_table::Object| object.record().get(1)?.as_str().map(str::to_owned);
            found.iter().filter_map(name).collect::<Vec<_>>()
        };
        let plan = RestorePlan::all(Mode::Skip);
        assert_eq!(restore_bytes(&catalog, &file, &plan).await.unwrap().skipped, ["people"]);
        assert!(names(1).await.contains(&"changed".to_owned()));

        restore_bytes(&catalog, &file, &RestorePlan::all(Mode::Keep)).await.unwrap();
        let kept: &[&str] = if kind == Kind::Bag { &["old", "changed"] } else { &["old"] };
        assert_eq!(
            (names(1).await, names(2).await),
            (kept.iter().map(|name| (*name).to_owned()).collect(), vec!["young".to_owned()])
        );

        restore_bytes(&catalog, &file, &RestorePlan::all(Mode::Clear)).await.unwrap();
        assert_eq!((names(1).await, names(2).await), (vec!["old".to_owned()], vec![]));
        // The existing handle still works.
        write(&table, &[Term::from(3), Term::from("by the old handle")]).await;
        assert_eq!(names(3).await, ["by the old handle"]);

        restore_bytes(&catalog, &file, &RestorePlan::all(Mode::Recreate)).await.unwrap();
        assert_eq!((names(1).await, names(3).await), (vec!["old".to_owned()], vec![]));
        assert!(matches!(table.read(&Term::from(1)).await, Err(TableError::NoTable(_))));
    }
}

#[tokio::test]
async fn an_incompatible_backup_is_rejected_before_any_change() {
    let old = catalog();
    let table = old.admin().create(people(Kind::Set)).await.unwrap();
    write(&table, &[Term::from(1), Term::from("a")]).await;
    old.admin().create(Schema::builder("ahead").build().unwrap()).await.unwrap();
    let file = backup(&old).await;

    let typed =
        Schema::builder("people").attribute("id", AttributeType::Int).attribute("name", AttributeType::Int);
    let wide = Schema::builder("people").attribute("a", AttributeType::Any);
    for other in [typed.build().unwrap(), wide.build().unwrap(), people(Kind::Bag)] {
        let new = catalog();
        let present = new.admin().create(other).await.unwrap();
        let refused = restore_bytes(&new, &file, &RestorePlan::default()).await;
        assert!(
            matches!(&refused, Err(BackupError::Misfit { table, .. }) if table == "people"),
            "{refused:?}"
        );
        assert!(new.get("ahead").is_err() && present.local().unwrap().size() == 0);
        restore_bytes(&new, &file, &RestorePlan::all(Mode::Recreate)).await.unwrap();
        assert_eq!(new.get("people").unwrap().schema().attribute_names(), ["id", "name"]);
    }
    let refused = restore_bytes(&catalog(), &file, &RestorePlan::only(["peple"], Mode::Clear)).await;
    assert!(matches!(refused, Err(BackupError::NotInBackup { table, .. }) if table == "peple"));
    let chosen = catalog();
    restore_bytes(&chosen, &file, &RestorePlan::only(["people"], Mode::Clear)).await.unwrap();
    assert!(chosen.get("people").is_ok() && chosen.get("ahead").is_err());
}

#[tokio::test]
async fn expired_records_are_not_restored() {
    let old = catalog();
    set(&old, "short", "v", Expiry::At(NOW_MS + 10));
    set(&old, "long", "v", Expiry::At(NOW_MS + 10_000));
    let file = backup(&old).await;
    let later = Catalog::local(Box::new(mnemon_store::ManualClock::at(NOW_MS + 100)));
    restore_bytes(&later, &file, &RestorePlan::default()).await.unwrap();
    assert_eq!(rows(later.database(0)).len(), 1);
}

/// The tables `a` and `b`, whose key 1 has the value 1, and a backup in which it has the value 0.
async fn two_changed_tables() -> (Arc<Catalog>, [Arc<Table>; 2], Vec<u8>) {
    let catalog = catalog();
    let create =
        async |name: &str| catalog.admin().create(Schema::builder(name).build().unwrap()).await.unwrap();
    let tables = [create("a").await, create("b").await];
    set_both(&tables, 0).await;
    let file = backup(&catalog).await;
    set_both(&tables, 1).await;
    (catalog, tables, file)
}

async fn set_both(tables: &[Arc<Table>; 2], value: i64) {
    for table in tables {
        write(table, &[Term::Int(1), Term::Int(value)]).await;
    }
}

#[tokio::test]
async fn a_restore_that_fails_at_its_last_table_changes_none() {
    let (catalog, tables, file) = two_changed_tables().await;
    let mut damaged = file.clone();
    // Damage the rows. The end blocks of the table and the backup take 96 bytes.
    damaged[file.len() - 100] ^= 1;
    let before = tables.each_ref().map(|table| rows(table));
    for mode in [Mode::Clear, Mode::Keep, Mode::Recreate] {
        let mut versions = [&file[..], &damaged[..]].into_iter();
        let open = || BackupReader::open("b", versions.next().unwrap());
        let stopped = restore(&catalog, open, &RestorePlan::all(mode), &Progress::default()).await;
        assert!(matches!(stopped, Err(BackupError::Corrupt { .. })), "{mode}: {stopped:?}");
        assert_eq!(tables.each_ref().map(|table| rows(table)), before, "{mode}");
        set_both(&tables, 1).await;
    }
}

#[tokio::test]
async fn a_transaction_does_not_read_an_old_and_a_restored_table() {
    for read_only in [false, true] {
        let (catalog, tables, file) = two_changed_tables().await;
        let (catalog, [a, b], file, runs) = (&*catalog, &tables, &file, &Cell::new(0));
        let read_both = |transaction: Transaction| async move {
            let first = transaction.lookup(a, &Term::Int(1)).await?;
            if runs.replace(runs.get() + 1) == 0 {
                restore_bytes(catalog, file, &RestorePlan::default()).await.unwrap();
            }
            let second = transaction.lookup(b, &Term::Int(1)).await?;
            assert_eq!(first[0].record().as_bytes(), second[0].record().as_bytes(), "read_only: {read_only}");
            Ok::<_, TableError>(())
        };
        let options = TransactionOptions { read_only, ..TransactionOptions::default() };
        catalog.transaction_with(options, read_both).await.unwrap();
        assert_eq!(runs.get(), if read_only { 1 } else { 2 });
    }
}
