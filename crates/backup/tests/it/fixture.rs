//! Backups of earlier formats stay readable.

use std::path::Path;

use mnemon_backup::{BackedTable, BackupHeader, BackupMeta, BackupReader, BackupWriter, RestorePlan};
use mnemon_store::{Expiry, Op, When};
use mnemon_table::Catalog;
use mnemon_table::schema::{Kind, Schema};
use mnemon_term::Term;

use crate::{NOW_MS, backup, catalog, people, restore_bytes, rows, write};

fn path() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/format-1.backup")
}

/// The contents of the fixture.
async fn model() -> std::sync::Arc<Catalog> {
    let catalog = catalog();
    let table = catalog.admin().create(people(Kind::Bag)).await.unwrap();
    for (id, name) in [(1, "Ada"), (1, "Grace"), (2, "Barbara")] {
        write(&table, &[Term::from(id), Term::from(name)]).await;
    }
    for (key, expiry) in [("a", Expiry::Never), ("b", Expiry::At(NOW_MS + 1_000))] {
        let (key, body) = (key.as_bytes().into(), b"value"[..].into());
        let put = Op::Put { key, body, expiry, when: When::Always, over_bytes_only: false };
        catalog.database(0).local().unwrap().submit(&put).ready().unwrap().unwrap().unwrap();
    }
    let fields = vec![(b"f"[..].into(), b"v"[..].into())];
    let put = Op::FieldPut { key: b"h"[..].into(), fields, when: When::Always };
    catalog.database(0).local().unwrap().submit(&put).ready().unwrap().unwrap().unwrap();
    catalog
}

#[tokio::test]
async fn a_backup_of_format_1_is_read() {
    let file = std::fs::read(path()).unwrap();
    let model = model().await;
    assert_eq!(BackupReader::open("f", &file[..]).unwrap().header().meta.node, "test");
    let restored = catalog();
    restore_bytes(&restored, &file, &RestorePlan::default()).await.unwrap();
    assert_eq!(rows(&restored.get("people").unwrap()), rows(&model.get("people").unwrap()));
    assert_eq!(rows(restored.database(0)), rows(model.database(0)));
}

#[tokio::test]
async fn a_database_that_an_earlier_version_did_not_mark_is_restored() {
    let model = model().await;
    let database = model.database(0);
    let meta = BackupMeta { tables: vec!["db0".to_owned()], ..BackupMeta::default() };
    let header = BackupHeader { clock: 0, created_ms: NOW_MS, id: [7; 16], meta };
    let mut writer = BackupWriter::new("test.backup", Vec::new(), &header).unwrap();
    writer.begin_table(&BackedTable { schema: Schema::clone(&database.schema()), database: false }).unwrap();
    let snapshot = database.local().unwrap().snapshot().unwrap();
    for row in database.pages(&snapshot).flat_map(Result::unwrap) {
        writer.push(&row).unwrap();
    }
    let (file, written) = writer.finish().unwrap();
    assert_eq!(written.rows, 3);
    let restored = catalog();
    restore_bytes(&restored, &file, &RestorePlan::default()).await.unwrap();
    assert_eq!(rows(restored.database(0)), rows(database));
}

/// Run once per format: `cargo test -p mnemon-backup -- --ignored`.
#[tokio::test]
#[ignore = "writes the fixture of the present format"]
async fn write_the_fixture() {
    std::fs::write(path(), backup(&*model().await).await).unwrap();
}
