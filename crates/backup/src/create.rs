//! Takes a backup: a consistent snapshot of the tables, written without blocking writers.

use std::io::Write;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_store::Limits;
use mnemon_table::{Catalog, CatalogSnapshot, Cut, RowPart, TableSnapshot, database_number};
use tokio::sync::watch;

use crate::coverage::{ALL_TABLES, Coverage, label};
use crate::error::BackupError;
use crate::format::{BackedTable, BackupHeader, BackupMeta};
use crate::writer::{BackupWriter, Written};

/// How long a backup may take before its snapshot is closed, in milliseconds.
const SNAPSHOT_TTL_MS: u64 = 4 * 3_600_000;
/// How long a backup waits for the log to be synced up to its snapshot.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// The progress of a backup or restore. Another thread can read it and request a stop.
#[derive(Debug, Default)]
pub struct Progress {
    rows: AtomicU64,
    bytes: AtomicU64,
    total_bytes: AtomicU64,
    stop: AssertUnwindSafe<watch::Sender<bool>>,
}

impl Progress {
    /// Rows so far.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.rows.load(Relaxed)
    }

    /// Bytes of the file so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The value that [`bytes`](Self::bytes) will about reach. A restore knows it once it has verified the file.
    #[must_use]
    pub fn total_bytes(&self) -> Option<u64> {
        Some(self.total_bytes.load(Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Makes the operation fail with `Unsupported` at the next page or block. A restore that has started to
    /// change tables continues.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    pub(crate) fn note(&self, rows: u64, bytes: u64) {
        self.rows.store(rows, Relaxed);
        self.bytes.store(bytes, Relaxed);
    }

    /// Records that the whole file has been read, and will now be read again.
    pub(crate) fn begin_second_pass(&self) {
        self.total_bytes.store(self.bytes.swap(0, Relaxed), Relaxed);
    }

    /// # Errors
    /// `Unsupported` once a stop has been requested.
    pub(crate) fn check(&self) -> Result<(), BackupError> {
        if *self.stop.borrow() { Err(cancelled()) } else { Ok(()) }
    }

    /// Waits until a stop is requested, and returns the error for it.
    pub(crate) async fn stopped(&self) -> BackupError {
        drop(self.stop.subscribe().wait_for(|stop| *stop).await);
        cancelled()
    }
}

fn cancelled() -> BackupError {
    let cause = "the operation was cancelled because the node is stopping; retry after it restarts";
    BackupError::Unsupported(cause.to_owned())
}

/// Writes a backup of the given tables, or of all tables, to `out`. This blocks until the backup is complete,
/// so call it where blocking is acceptable.
///
/// # Errors
/// `Table` if a table does not exist or is unreachable, if the snapshot was closed because writers replaced
/// too many rows, or if the disk failed before the backup's commits were synced; `Io`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon_backup::{BackupReader, Progress, Source, write_backup};
/// # use mnemon_table::{Catalog, schema::Schema};
/// # use mnemon_store::SystemClock;
///
/// let catalog = Catalog::local(Box::new(SystemClock));
/// catalog.admin().create(Schema::builder("t").build()?).await?;
/// let moment = catalog.admin().moment(60_000).await;
/// let source = Source { catalog: &catalog, moment: &moment, node: "shop1", id: [7; 16] };
/// let (file, written) = write_backup(&source, None, "a.backup", Vec::new(), &Progress::default())?;
/// assert_eq!(written.tables, 1);
/// assert_eq!(BackupReader::open("a.backup", &file[..])?.header().meta.tables, ["t"]);
/// # Ok(()) }
/// ```
pub fn write_backup<W: Write>(
    source: &Source<'_>,
    tables: Option<&[String]>,
    name: &str,
    out: W,
    progress: &Progress,
) -> Result<(W, Written), BackupError> {
    write_snapshot(source, (tables, Coverage::default()), name, out, progress)
}

/// Like [`write_backup`], with a coverage for the header.
pub(crate) fn write_snapshot<W: Write>(
    source: &Source<'_>,
    (tables, coverage): (Option<&[String]>, Coverage),
    name: &str,
    out: W,
    progress: &Progress,
) -> Result<(W, Written), BackupError> {
    let chosen = choose(source, tables)?;
    let meta = new_meta(source.node, chosen.iter().map(|table| table.schema.name().to_owned()).collect());
    let moment = source.moment;
    let header = BackupHeader { clock: moment.clock(), created_ms: moment.time_ms(), id: source.id, meta };
    let mut writer = BackupWriter::covering(name, out, &header, coverage)?;
    writer.piece_bytes = source.catalog.limits().allowed_piece_bytes();
    for table_snapshot in chosen {
        let database = table_snapshot.table.is_database();
        writer.begin_table(&BackedTable {
            schema: table_snapshot.table.with_layout(&table_snapshot.schema)?,
            database,
        })?;
        for page in moment.pages(table_snapshot) {
            page?.iter().try_for_each(|row| writer.push(row))?;
            report(&writer, progress)?;
        }
    }
    let written = writer.finish()?;
    // A backup must never contain commits that a crash could still undo.
    source.catalog.sync(SYNC_TIMEOUT)?;
    Ok(written)
}

/// The labels of the tables that a cut lacks.
pub(crate) fn missing_from(cut: &Cut) -> Vec<String> {
    let local =
        cut.missing.iter().map(|(node, table)| label(Some(node), table.as_deref().unwrap_or(ALL_TABLES)));
    cut.unavailable.iter().cloned().chain(local).collect()
}

/// Writes a cluster backup, as taken by `node`. Blocks on `out`.
pub(crate) async fn write_cut<W: Write>(
    (cut, coverage): (Cut, Coverage),
    (node, limits): (&str, &Limits),
    name: &str,
    out: W,
    progress: &Progress,
) -> Result<(W, Written), BackupError> {
    let labels = cut.tables.iter().map(|table| label(table.node.as_deref(), table.schema.name()));
    let header = new_header(node, labels.collect(), cut.time_ms);
    let mut writer = BackupWriter::covering(name, out, &header, coverage)?;
    writer.piece_bytes = limits.allowed_piece_bytes();
    for table in cut.tables {
        let database = database_number(table.schema.name()).is_some();
        writer.begin_table(&BackedTable { schema: table.schema.clone(), database })?;
        let mut rows = table.rows();
        while let Some(parts) = rows.next_parts(writer.piece_bytes.unwrap_or(usize::MAX)).await? {
            for part in parts {
                match part {
                    RowPart::Row(row) => writer.push(&row)?,
                    RowPart::Piece(piece) => writer.push_piece(&piece)?,
                }
            }
            report(&writer, progress)?;
        }
    }
    writer.finish()
}

/// Records the progress, and fails if the backup was cancelled.
pub(crate) fn report(writer: &BackupWriter<impl Write>, progress: &Progress) -> Result<(), BackupError> {
    let written = writer.written();
    progress.note(written.rows, written.bytes);
    progress.check()
}

/// The header of a file whose tables come from several stores.
pub(crate) fn new_header(node: &str, tables: Vec<String>, created_ms: u64) -> BackupHeader {
    BackupHeader { clock: 0, created_ms, id: random_id(), meta: new_meta(node, tables) }
}

fn new_meta(node: &str, tables: Vec<String>) -> BackupMeta {
    BackupMeta { node: node.to_owned(), version: env!("CARGO_PKG_VERSION").to_owned(), tables }
}

/// The source of a backup.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The tables.
    pub catalog: &'a Catalog,
    /// The snapshot, opened by `Admin::moment`.
    pub moment: &'a CatalogSnapshot,
    /// The node's name.
    pub node: &'a str,
    /// Random bytes that identify the backup.
    pub id: [u8; 16],
}

/// Opens a snapshot for a backup of the given tables, or of all tables.
pub(crate) async fn open_snapshot(catalog: &Catalog, tables: Option<&[String]>) -> CatalogSnapshot {
    catalog.admin().moment_of(tables, SNAPSHOT_TTL_MS).await
}

fn choose<'m>(source: &Source<'m>, tables: Option<&[String]>) -> Result<Vec<&'m TableSnapshot>, BackupError> {
    let Some(wanted) = tables else {
        return match source.moment.unreachable().values().next() {
            Some(cause) => Err(cause.clone().into()),
            None => Ok(source.moment.tables().iter().collect()),
        };
    };
    let mut chosen: Vec<&TableSnapshot> = Vec::new();
    for name in wanted {
        if !chosen.iter().any(|known| known.schema.name() == name) {
            chosen.push(source.moment.table(source.catalog, name)?);
        }
    }
    Ok(chosen)
}

/// Random bytes, derived from the standard library's random hash keys.
pub(crate) fn random_id() -> [u8; 16] {
    use std::hash::{BuildHasher, RandomState};
    let mut bytes = [0; 16];
    for half in bytes.as_chunks_mut().0 {
        *half = RandomState::new().hash_one(0_u8).to_le_bytes();
    }
    bytes
}
