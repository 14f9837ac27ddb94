//! Table changes while the log has no space, or space for only part of the change. A refused change has no
//! effect in memory or on disk.

use std::sync::Arc;

use mnemon_disc::testing::{Fate, FaultyDisc, MemoryTrees};
use mnemon_store::{Cause, Durability, Op, TableOp};
use mnemon_table::schema::{AccessMode, AttributeType, Schema, Storage};
use mnemon_table::{Catalog, Reshape, Restore, RestoreInto, TableError};
use mnemon_term::{Record, Term, TermRef};

use crate::held::{FaultyCatalog, SYNC_WITHIN};

const ROWS: i64 = 5;
/// Key lengths of the deletes that fill the log. Each leaves a different amount of free space, so the change
/// fails at a different point.
const LEFT: [usize; 6] = [1, 60, 120, 220, 340, 500];
const STORAGES: [Storage; 3] = [Storage::Ram, Storage::Disc, Storage::DiscOnly];

fn shape(name: &str, storage: Storage, attributes: &[&str]) -> Schema {
    let builder = Schema::builder(name).storage(storage).durability(Durability::Commit);
    let builder = attributes
        .iter()
        .fold(builder, |builder, attribute| builder.attribute(*attribute, AttributeType::Any));
    builder.index("group").build().expect("a schema")
}

async fn write(catalog: &Catalog, name: &str, id: i64) -> Result<(), TableError> {
    let table = catalog.directory().replica(name)?;
    let arity = table.schema().arity();
    let fields = [TermRef::from(id), TermRef::from(id % 2), TermRef::NIL];
    table.write(Record::new(fields[..arity].iter().copied())?.as_ref()).await
}

/// A change that a user may ask for.
#[derive(Clone, Copy, Debug)]
enum TableChange {
    Create,
    Drop,
    AddIndex,
    DropIndex,
    Access,
    Move(Storage),
    Transform,
    Replace,
    Restore,
}

const ALL: [TableChange; 11] = [
    TableChange::Create,
    TableChange::Drop,
    TableChange::AddIndex,
    TableChange::DropIndex,
    TableChange::Access,
    TableChange::Move(Storage::Ram),
    TableChange::Move(Storage::Disc),
    TableChange::Move(Storage::DiscOnly),
    TableChange::Transform,
    TableChange::Replace,
    TableChange::Restore,
];

impl TableChange {
    async fn of(self, catalog: &Arc<Catalog>, storage: Storage) -> Result<(), TableError> {
        match self {
            Self::Create => catalog.admin().create(shape("new", storage, &["id", "group"])).await.map(drop),
            Self::Drop => catalog.admin().drop_table("t").await,
            Self::AddIndex => catalog.admin().add_table_index("t", "note").await,
            Self::DropIndex => catalog.admin().del_table_index("t", "group").await,
            Self::Access => catalog.admin().change_table_access_mode("t", AccessMode::ReadOnly).await,
            Self::Move(to) => catalog.admin().change_table_storage("t", to, Durability::Commit).await,
            Self::Transform => {
                let new = shape("t", storage, &["id", "group"]);
                let reshape = Reshape::by_name(&catalog.directory().replica("t")?.schema(), &new);
                let change = move |record: mnemon_term::RecordRef<'_>| reshape.apply(record);
                catalog.admin().transform_table("t", new, change).await.map(drop)
            }
            Self::Replace => {
                restore(catalog, &shape("t", storage, &["id", "group"]), RestoreInto::NewTable).await
            }
            Self::Restore => {
                let schema = Schema::clone(&catalog.get("t")?.schema());
                restore(catalog, &schema, RestoreInto::PresentRows).await
            }
        }
    }
}

/// Restores a table from a backup without rows.
async fn restore(catalog: &Catalog, schema: &Schema, into: RestoreInto) -> Result<(), TableError> {
    let mut restore = Restore::new(catalog.admin());
    restore.begin(schema, into, &[]).await?;
    restore.switch().await
}

/// The state of each table, and the number of table replicas in the store.
async fn seen(catalog: &Catalog, after_restart: bool) -> (Vec<String>, usize) {
    let mut all = Vec::new();
    for table in catalog.directory().user_tables() {
        let copy = catalog.local_store().copy(table.id()).expect("the copy of a table");
        let schema = table.schema().clone();
        let is_empty = after_restart && schema.storage() == Storage::Ram;
        let rows = if is_empty { ROWS as usize } else { table.local().expect("a replica").size() };
        let grouped = table.index_read("group", &Term::Int(1)).await.map(|rows| rows.len());
        let grouped = if is_empty { grouped.map(|_| 2) } else { grouped };
        all.push(format!(
            "{} {:?} {:?} {:?} {} {rows} rows, {grouped:?} by index, indexes {:?}, sealed {}",
            schema.name(),
            schema.attribute_names(),
            schema.access(),
            schema.indexes(),
            schema.storage(),
            copy.indexed(),
            copy.is_write_locked(),
        ));
    }
    (all, catalog.local_store().copies().len())
}

/// Fills the log by deleting missing keys, first long and then short ones. The log reserves some space for
/// user deletes, which expiry deletes cannot use. If `all` is set, that reserve is filled too.
fn use_up_log(held: &FaultyCatalog, left: usize, all: bool) {
    let table = held.catalog.directory().replica("filler").expect("it was made").id();
    let delete = |bytes: usize, cause| vec![Op::Delete { key: vec![1; bytes].into(), cause, version: 0 }];
    let mut entries = vec![delete(4_000, Cause::Expired), delete(left, Cause::Expired)];
    if all {
        entries.extend([delete(4_000, Cause::Delete), vec![Op::Clear; 200], vec![Op::Clear; left / 2 + 1]]);
    }
    for ops in entries {
        loop {
            let ops = ops.iter().map(|op| TableOp { table, op: op.clone() }).collect();
            match held.catalog.submit(Vec::new(), ops).ready().expect("a local table") {
                Ok(_) => {}
                Err(TableError::DiscFull(_)) => break,
                Err(other) => panic!("{other}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_change_refused_by_a_full_disc_has_no_effect() {
    let (mut refused, mut made) = (0, 0);
    let cases = ALL.iter().flat_map(|asked| STORAGES.map(|storage| (*asked, storage)));
    for (asked, storage) in cases {
        for left in LEFT {
            let case = format!("{asked:?} of a table in {storage}, {left} bytes left");
            let (disc, trees) = (FaultyDisc::new(), MemoryTrees::default());
            let held = FaultyCatalog::start_with_trees(&disc, &trees);
            let catalog = &held.catalog;
            catalog
                .admin()
                .create(shape("t", storage, &["id", "group", "note"]))
                .await
                .expect("there is room");
            let filler = Schema::builder("filler").storage(Storage::Disc).durability(Durability::None);
            catalog
                .admin()
                .create(filler.attribute("id", AttributeType::Any).build().expect("a schema"))
                .await
                .expect("room");
            for id in 0..ROWS {
                write(catalog, "t", id).await.expect("there is room");
            }
            let before = seen(catalog, false).await;
            disc.set_capacity(Some(0));
            use_up_log(&held, left, matches!(asked, TableChange::Drop));

            let answer = asked.of(catalog, storage).await;
            held.log.sync(SYNC_WITHIN).expect("it syncs");
            if answer.is_ok() {
                made += 1;
                continue;
            }
            refused += 1;
            assert_eq!(seen(catalog, false).await, before, "{case}: {answer:?}");
            let again = FaultyCatalog::start_with_trees(&disc.restart(Fate::Kept), &trees.restart());
            assert_eq!(seen(&again.catalog, true).await, before, "{case}, after a restart: {answer:?}");
            // Writes work again in both catalogs.
            disc.set_capacity(None);
            for catalog in [catalog, &again.catalog] {
                while let Err(cause) = write(catalog, "t", ROWS).await {
                    assert!(matches!(cause, TableError::DiscFull(_)), "{case}: {cause}");
                }
            }
        }
    }
    assert!(refused > 50 && made > 0, "{refused} refused, {made} made");
}
