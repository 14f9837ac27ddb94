//! Writes one state of a table as text.
//!
//! Invariant: the rows of a strong table are those of one instant. The partitions of such a table are in several
//! groups, so they are read from a cut. So is a table with a prepared transaction. Any other table is read from a
//! snapshot, which needs no other group.

use std::io::Write;

use mnemon_store::{Expiry, Row};
use mnemon_table::schema::{Consistency, Schema};
use mnemon_table::{Catalog, CatalogSnapshot, CutRows, TableError, TableSnapshot, database_number};
use mnemon_term::{Record, RecordRef};
use tokio::runtime::Handle;

use super::{EXPIRES_AT, TextFormat, database, field, formula, put_json};
use crate::error::BackupError;

/// How long an export may hold its snapshot. A long limit is safe, because the store limits the memory that
/// snapshots retain.
const SNAPSHOT_TTL_MS: u64 = 24 * 3_600_000;

/// The options of an export. The defaults for a [`TextFormat`] lose nothing, and are safe to open in a spreadsheet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextOptions {
    /// The output format.
    pub format: TextFormat,
    /// Whether the expiry times are omitted.
    pub omits_expiry: bool,
    /// Whether CSV is written for other programs: without escaped formulas, their marker and a byte order mark.
    pub is_plain: bool,
}

impl From<TextFormat> for TextOptions {
    fn from(format: TextFormat) -> Self {
        Self { format, ..Self::default() }
    }
}

/// One state of a table, to be written as text. Writes continue, and the rows that they replace are retained until
/// this is dropped.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon_backup::text::{Export, TextFormat, import};
/// # use mnemon_table::{Catalog, schema::{AttributeType, Schema}};
/// # use mnemon_store::SystemClock;
/// # use mnemon_term::{Record, Term};
/// # let catalog = Catalog::local(Box::new(SystemClock));
/// # let schema = Schema::builder("t").attribute("id", AttributeType::Int).attribute("name", AttributeType::String);
/// let table = catalog.admin().create(schema.build()?).await?;
/// table.write(Record::new(&[Term::from(1), Term::from("Ada")])?.as_ref()).await?;
///
/// let mut text = Vec::new();
/// Export::open(&catalog, "t").await?.write(TextFormat::Jsonl, &mut text)?;
/// assert_eq!(String::from_utf8_lossy(&text), "{\"id\":1,\"name\":\"Ada\"}\n");
///
/// table.clear().await?;
/// assert_eq!(import(&catalog, &table, TextFormat::Jsonl, &text[..]).await?, 1);
/// # Ok(()) }
/// ```
pub struct Export {
    schema: Schema,
    source: Source,
}

enum Source {
    Snapshot(Box<CatalogSnapshot>, TableSnapshot),
    Cut(Box<CutRows>, Handle),
}

impl Export {
    /// Captures the current state of a table or of one of `db0`…`db15`.
    ///
    /// # Errors
    /// `Table` if it does not exist, is unreachable or has no quorum.
    pub async fn open(catalog: &Catalog, name: &str) -> Result<Self, BackupError> {
        catalog.catch_up_if_unknown(name).await?;
        let names = [name.to_owned()];
        let needs_cut = || {
            let partitions = catalog.directory().partitions_of(name);
            partitions.is_some_and(|of| of.partition_layout.consistency == Consistency::Strong)
        };
        if !needs_cut() {
            // Without a quorum, the snapshot would have the state of this node's replica, however old it is.
            catalog.get(name)?.caught_up().await?;
            let moment = catalog.admin().moment_of(Some(&names[..]), SNAPSHOT_TTL_MS).await;
            // The table may have been partitioned in the meantime.
            if !needs_cut() {
                match moment.table(catalog, name).cloned() {
                    Ok(table) if !moment.is_unsettled(&table) => {
                        let schema = Schema::clone(&table.schema);
                        return Ok(Self { schema, source: Source::Snapshot(Box::new(moment), table) });
                    }
                    Ok(_) => {}
                    // This node's replica is still arriving, but other nodes have the rows.
                    Err(TableError::Loading { .. }) if catalog.directory().group_of(name).is_some() => {}
                    Err(cause) => return Err(cause.into()),
                }
            }
        }
        let node = catalog.router().member_name().unwrap_or_default();
        let cut = catalog.admin().cut(&node, Some(&names[..])).await?;
        let table = cut.tables.into_iter().find(|table| table.node.is_none());
        let table = table.ok_or_else(|| TableError::NoTable(name.to_owned()))?;
        let schema = table.schema.clone();
        Ok(Self { schema, source: Source::Cut(Box::new(table.rows()), Handle::current()) })
    }

    /// Writes the records, and returns their number. The keys and values of `db0`…`db15` are written as records with
    /// the attributes `key` and `value`. This blocks: if other nodes have the rows, call it on a blocking thread.
    ///
    /// # Errors
    /// `Table` if the snapshot was closed, or a node with rows is lost; `Io`.
    pub fn write(self, options: impl Into<TextOptions>, out: impl Write) -> Result<u64, BackupError> {
        let mut writer = TextWriter::begin(self.schema, options.into(), out)?;
        match self.source {
            Source::Snapshot(moment, table) => {
                for page in moment.pages(&table) {
                    writer.write_page(&page?)?;
                }
            }
            Source::Cut(mut rows, runtime) => {
                while let Some(page) = mnemon_platform::block_on(&runtime, rows.next_page())? {
                    writer.write_page(&page)?;
                }
            }
        }
        writer.out.flush().map_err(BackupError::io("write", "the export"))?;
        Ok(writer.count)
    }
}

struct TextWriter<W> {
    out: W,
    /// The schema of the text form.
    schema: Schema,
    is_database: bool,
    options: TextOptions,
    count: u64,
}

impl<W: Write> TextWriter<W> {
    /// Writes the header of a CSV file.
    fn begin(schema: Schema, options: TextOptions, mut out: W) -> Result<Self, BackupError> {
        let is_database = database_number(schema.name()).is_some();
        let schema = if is_database { database::schema(schema.name()) } else { schema };
        if options.format == TextFormat::Csv {
            let mut columns = schema.attribute_names();
            columns.extend((!options.omits_expiry).then_some(EXPIRES_AT));
            columns.extend((!options.is_plain).then_some(formula::ESCAPED));
            // Without a byte order mark, Excel assumes a legacy encoding.
            let mut line = Vec::from(if options.is_plain { "" } else { "\u{feff}" });
            field::put_line(&Vec::from_iter(columns.into_iter().map(Vec::from)), &mut line);
            out.write_all(&line).map_err(BackupError::io("write", "the export"))?;
        }
        Ok(Self { out, schema, is_database, options, count: 0 })
    }

    fn write_page(&mut self, rows: &[Row]) -> Result<(), BackupError> {
        let Self { out, schema, is_database, options, count } = self;
        let (names, mut line) = (schema.attribute_names(), Vec::new());
        for row in rows {
            // A record without an expiry in the text gets its table's time to live.
            let expiry = row.expires_at().map(Expiry::At).or(schema.ttl_ms().map(|_| Expiry::Never));
            let expiry = expiry.filter(|_| !options.omits_expiry);
            let value =
                is_database.then(|| database::record_of(row)).transpose().map_err(TableError::from)?;
            let own = (!*is_database).then(|| row.records().map(RecordRef::trusted));
            for record in value.iter().map(Record::as_ref).chain(own.into_iter().flatten()) {
                line.clear();
                match options.format {
                    TextFormat::Jsonl => put_json(record, &names, expiry, &mut line)?,
                    TextFormat::Csv => {
                        field::put_record(record, schema, *is_database, expiry, *options, &mut line)
                    }
                }
                out.write_all(&line).map_err(BackupError::io("write", "the export"))?;
                *count += 1;
            }
        }
        Ok(())
    }
}
