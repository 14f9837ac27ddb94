//! Traverses and rewrites a backup record by record, like Mnesia's `traverse_backup`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Arc;

use mnemon_store::collection::Bag;
use mnemon_store::{Collection, Kind, Row};
use mnemon_term::Record;

use crate::coverage::{label, node_of_label};
use crate::encryption::Encrypting;
use crate::entry::{Entry, check_row, each};
use crate::error::BackupError;
use crate::format::{BackedTable, BackupHeader};
use crate::reader::{BackupReader, Part, RowBlock, Summary};
use crate::writer::{BackupWriter, Written};

/// What to do with a record when a backup is rewritten.
#[derive(Clone, Debug, PartialEq)]
pub enum Rewritten {
    /// Keep the record.
    AsItIs,
    /// Omit the record.
    Gone,
    /// Replace the record with these, which inherit its expiry. Not allowed for the values of `db0`…`db15`.
    Becomes(Vec<Record>),
}

/// Visits and verifies every entry of a backup, in file order.
///
/// # Errors
/// Any error from `visit`, which ends the traversal; `Corrupt`, `Io`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon_backup::{BackupReader, Entry, Progress, Source, traverse, write_backup};
/// # use mnemon_table::{Catalog, schema::Schema};
/// # use mnemon_store::SystemClock;
/// # use mnemon_term::{Record, Term};
/// # let catalog = Catalog::local(Box::new(SystemClock));
/// # let table = catalog.admin().create(Schema::builder("t").build()?).await?;
/// # table.write(Record::new(&[Term::from(1), Term::from("a")])?.as_ref()).await?;
/// # let moment = catalog.admin().moment(60_000).await;
/// # let source = Source { catalog: &catalog, moment: &moment, node: "n", id: [7; 16] };
/// # let (file, _) = write_backup(&source, None, "a.backup", Vec::new(), &Progress::default())?;
/// let mut keys = Vec::new();
/// traverse(BackupReader::open("a.backup", &file[..])?, |table, entry| {
///     if let Entry::Record { record, .. } = entry {
///         keys.push((table.name().to_owned(), record.key().map(|key| key.to_string())));
///     }
///     Ok(())
/// })?;
/// assert_eq!(keys, [("t".to_owned(), Some("1".to_owned()))]);
/// # Ok(()) }
/// ```
pub fn traverse<R: Read>(
    mut reader: BackupReader<R>,
    mut visit: impl FnMut(&BackedTable, Entry<'_>) -> Result<(), BackupError>,
) -> Result<Summary, BackupError> {
    let mut summary = Summary { missing: reader.coverage().missing.clone(), ..Summary::default() };
    let mut current: Option<Box<BackedTable>> = None;
    while let Some(part) = reader.next_part()? {
        match (part, &current) {
            (Part::Table(table), _) => {
                summary.tables.push((reader.label().to_owned(), 0));
                current = Some(table);
            }
            (Part::Rows(block), Some(table)) => {
                summary.raw_bytes += block.bytes();
                for row in checked(&block, table) {
                    each(table, &row?, |entry| visit(table, entry))?;
                    summary.rows += 1;
                }
            }
            (Part::TableEnd { rows }, _) => {
                if let Some((_, count)) = summary.tables.last_mut() {
                    *count = rows;
                }
            }
            (Part::Rows(_), None) => return Err(reader.incomplete_table_error()),
        }
    }
    summary.bytes = reader.offset();
    Ok(summary)
}

/// Writes a transformed copy of a backup. `tables` returns each table's new description, or `None` to omit
/// it, and `records` decides what happens to each entry. `open` must open the backup at its beginning. It is
/// called twice, because the new header lists the tables. The copy keeps the original's clock and time but
/// has a new `id`. It is encrypted if the backup was opened with a key.
///
/// # Errors
/// `Misfit` if a record does not fit its table's new schema; any error from `tables` or `records`; `Corrupt`,
/// `Io`.
pub fn rewrite<R: Read, W: Write>(
    mut open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
    (name, id, out): (&str, [u8; 16], W),
    mut tables: impl FnMut(&BackedTable) -> Result<Option<BackedTable>, BackupError>,
    mut records: impl FnMut(&BackedTable, Entry<'_>) -> Result<Rewritten, BackupError>,
) -> Result<(W, Written), BackupError> {
    let mut reader = open()?;
    let mut shapes: BTreeMap<String, Option<BackedTable>> = BTreeMap::new();
    let mut names = Vec::new();
    while let Some(part) = reader.next_part()? {
        if let Part::Table(table) = part {
            let shape = tables(&table)?;
            names.extend(shape.iter().map(|shape| label(node_of_label(reader.label()), shape.name())));
            shapes.insert(reader.label().to_owned(), shape);
        }
    }
    let mut header = BackupHeader { id, ..reader.header().clone() };
    header.meta.tables = names;
    let out = Encrypting::new(out, reader.key.as_ref()).map_err(BackupError::io("write", name))?;
    let mut writer = BackupWriter::covering(name, out, &header, reader.coverage().clone())?;
    let mut reader = open()?;
    let mut current: Option<(Box<BackedTable>, BackedTable)> = None;
    while let Some(part) = reader.next_part()? {
        match part {
            Part::Table(table) => {
                let shape = shapes.get(reader.label()).cloned().flatten();
                if let Some(shape) = &shape {
                    writer.begin_table(shape)?;
                }
                current = shape.map(|shape| (table, shape));
            }
            Part::Rows(block) => {
                let Some((table, shape)) = &current else { continue };
                // Every version that can read the original can read the copy.
                writer.piece_bytes =
                    block.is_in_pieces().then(|| mnemon_store::Limits::default().piece_bytes());
                for row in checked(&block, table) {
                    for row in rewritten(table, shape, &row?, &mut records)? {
                        writer.push(&row)?;
                    }
                }
            }
            Part::TableEnd { .. } => {}
        }
    }
    let (out, written) = writer.finish()?;
    Ok((out.finish().map_err(BackupError::io("write", name))?, written))
}

/// The rows of a block, each checked against its table.
fn checked<'b>(
    block: &'b RowBlock,
    table: &'b BackedTable,
) -> impl Iterator<Item = Result<Row, BackupError>> + 'b {
    block.rows().map(move |row| {
        let row = row?;
        check_row(&table.schema, table.database, &row).map_err(|what| block.corrupt(&what))?;
        Ok(row)
    })
}

/// The rows that replace one row.
fn rewritten(
    table: &BackedTable,
    shape: &BackedTable,
    row: &Row,
    records: &mut impl FnMut(&BackedTable, Entry<'_>) -> Result<Rewritten, BackupError>,
) -> Result<Vec<Row>, BackupError> {
    let misfit = |cause: String| BackupError::Misfit { table: shape.name().to_owned(), cause };
    let mut answers = Vec::new();
    each(table, row, |entry| {
        answers.push(records(table, entry)?);
        Ok::<_, BackupError>(())
    })?;
    if table.database {
        return match answers.pop() {
            Some(Rewritten::AsItIs) => Ok(vec![row.clone()]),
            Some(Rewritten::Gone) | None => Ok(Vec::new()),
            Some(Rewritten::Becomes(_)) => {
                Err(misfit("values of db0…db15 cannot be replaced by records".to_owned()))
            }
        };
    }
    let mut kept: Vec<(Vec<u8>, Vec<Vec<u8>>)> = Vec::new();
    let mut keep = |body: Vec<u8>| {
        let record = mnemon_term::RecordRef::parse(&body).map_err(|cause| misfit(cause.to_string()))?;
        let mut key = Vec::new();
        shape.schema.key_of(record, &mut key);
        match kept.iter_mut().find(|(known, _)| *known == key) {
            Some((_, bodies)) => bodies.push(body),
            None => kept.push((key, vec![body])),
        }
        Ok::<_, BackupError>(())
    };
    for (body, answer) in row.records().zip(answers) {
        match answer {
            Rewritten::AsItIs => keep(body.to_vec())?,
            Rewritten::Gone => {}
            Rewritten::Becomes(records) => {
                records.into_iter().try_for_each(|record| keep(record.into_bytes()))?;
            }
        }
    }
    let build = |(key, bodies): (Vec<u8>, Vec<Vec<u8>>)| {
        let row = row_of(shape, row, &key, &bodies);
        check_row(&shape.schema, false, &row).map_err(misfit)?;
        Ok(row)
    };
    kept.into_iter().map(build).collect()
}

fn row_of(shape: &BackedTable, old: &Row, key: &[u8], bodies: &[Vec<u8>]) -> Row {
    if shape.schema.kind() == Kind::Bag {
        let mut bag = Bag::default();
        for body in bodies {
            bag.insert(body);
        }
        return Row::collection(old.version(), old.expires_at(), key, Arc::new(Collection::Bag(bag)));
    }
    let body = bodies.last().map(Vec::as_slice).unwrap_or_default();
    Row::bytes(old.version(), old.expires_at(), key, body)
}
