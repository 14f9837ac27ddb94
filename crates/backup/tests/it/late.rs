//! Imports and restores during which the table's schema changes.

use std::io::{BufReader, Read};
use std::sync::Arc;

use mnemon_backup::text::{TextFormat, import};
use mnemon_backup::{BackupError, BackupReader, Mode, Progress, RestorePlan, restore};
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Catalog, Reshape, Table, TableError};
use mnemon_term::Term;

use crate::{backup, catalog, rows, write};

fn shape(attributes: [&str; 3]) -> Schema {
    let schema = Schema::builder("payments");
    let add = |schema: mnemon_table::schema::SchemaBuilder, name| schema.attribute(name, AttributeType::Any);
    attributes.into_iter().fold(schema, add).build().unwrap()
}

async fn payments() -> (Arc<Catalog>, Arc<Table>) {
    let catalog = catalog();
    let table = catalog.admin().create(shape(["id", "from", "to"])).await.unwrap();
    write(&table, &[Term::Int(1), Term::Int(10), Term::Int(20)]).await;
    (catalog, table)
}

/// Swaps two attributes, from synchronous code.
fn transform(catalog: &Arc<Catalog>) {
    let catalog = catalog.clone();
    let transform = move || {
        let (old, new) = (shape(["id", "from", "to"]), shape(["id", "to", "from"]));
        let reshape = Reshape::by_name(&old, &new);
        let work = catalog.admin().transform_table("payments", new, move |record| reshape.apply(record));
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work).unwrap();
    };
    std::thread::spawn(transform).join().unwrap();
}

/// A reader that transforms the table when it reaches its end.
struct Slow<'t> {
    text: &'t [u8],
    catalog: Option<Arc<Catalog>>,
}

impl Read for Slow<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if self.text.is_empty()
            && let Some(catalog) = self.catalog.take()
        {
            transform(&catalog);
        }
        self.text.read(buffer)
    }
}

#[tokio::test]
async fn records_of_a_text_that_were_read_for_the_old_shape_are_refused() {
    for (format, text) in [
        (TextFormat::Jsonl, &b"{\"id\":2,\"from\":1,\"to\":2}\n"[..]),
        (TextFormat::Csv, &b"id,from,to\n2,1,2\n"[..]),
    ] {
        let (catalog, table) = payments().await;
        let text = BufReader::new(Slow { text, catalog: Some(catalog.clone()) });
        let refused = import(&catalog, &table, format, text).await;
        let is_transforming = matches!(refused, Err(BackupError::Table(TableError::Transforming(_))));
        assert!(is_transforming, "{format}: {refused:?}");
        assert_eq!(table.local().unwrap().size(), 1, "{format}");
    }
}

#[tokio::test]
async fn a_backup_that_was_checked_against_the_old_shape_changes_nothing() {
    for mode in [Mode::Clear, Mode::Keep] {
        let (catalog, table) = payments().await;
        let file = backup(&catalog).await;
        write(&table, &[Term::Int(2), Term::Int(1), Term::Int(2)]).await;
        let mut opened = 0;
        let open = || {
            opened += 1;
            if opened == 2 {
                transform(&catalog);
            }
            BackupReader::open("test.backup", &file[..])
        };
        let refused = restore(&catalog, open, &RestorePlan::all(mode), &Progress::default()).await;
        assert!(refused.is_err(), "{mode}: {refused:?}");
        assert_eq!(rows(&table).len(), 2, "{mode}");
        // The table accepts writes again.
        write(&table, &[Term::Int(3), Term::Int(1), Term::Int(2)]).await;
    }
}
