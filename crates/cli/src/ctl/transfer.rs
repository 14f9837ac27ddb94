//! `mnemon ctl export`: writes a table to a text file. `redis` writes RDB files.

mod size_check;

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use mnemon_backup::text::TextFormat;
use mnemon_backup::{BackupError, Scope};
use mnemon_rdb::Dialect;

use super::{percent_encode, redis};
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{human_bytes, note, print};
use size_check::SizeCheck;

/// The options of `ctl export`.
#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// The table's name.
    #[arg(required_unless_present = "rdb")]
    table: Option<String>,
    /// The file; - is standard output.
    #[arg(required_unless_present = "rdb")]
    file: Option<PathBuf>,
    /// jsonl or csv [default: detected from the file extension, or else jsonl].
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    format: Option<TextFormat>,
    /// Omits the expiry times, which are otherwise written as `$expires_at`.
    #[arg(long)]
    no_expiry: bool,
    /// CSV for other programs: omits the apostrophe before text such as =SUM(1,2), the column `$escaped` and the byte
    /// order mark. A spreadsheet evaluates the formulas in such a file.
    #[arg(long)]
    plain: bool,
    /// Writes db0 to db15 to this RDB file, which Redis 7.0 or later and Valkey can load.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["table", "file", "format", "no_expiry", "plain"])]
    rdb: Option<PathBuf>,
    /// With --rdb, writes for redis (7.4 or later) or valkey (9 or later) only. Required if hash fields have TTLs.
    #[arg(long = "for", value_name = "SERVER", value_parser = parse_dialect, requires = "rdb", conflicts_with = "table")]
    dialect: Option<Dialect>,
    /// With --rdb, omits the local databases of other nodes, and reads each partition at its own point in time.
    #[arg(long, requires = "rdb", conflicts_with = "table")]
    this_node: bool,
    /// With --rdb, the key file of a node that encrypts its backups.
    #[arg(long, value_name = "FILE", requires = "rdb", conflicts_with = "table")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

impl ExportArgs {
    /// The table of a text export.
    fn table(&self) -> &str {
        self.table.as_deref().unwrap_or_default()
    }

    /// The file of a text export.
    fn file(&self) -> &Path {
        self.file.as_deref().unwrap_or(Path::new("-"))
    }

    /// The URL path of the export.
    fn path(&self) -> String {
        let expiry = if self.no_expiry { "&no_expiry" } else { "" };
        let plain = if self.plain { "&plain" } else { "" };
        format!(
            "/api/v1/tables/{}/export?format={}{expiry}{plain}",
            percent_encode(self.table()),
            self.format()
        )
    }

    fn format(&self) -> TextFormat {
        self.format
            .or_else(|| format_from_extension(self.file()))
            .or(self.plain.then_some(TextFormat::Csv))
            .unwrap_or_default()
    }

    /// Writes the export and warns about records that an import would reject. Returns the size in bytes.
    fn download(&self, out: impl Write) -> Result<u64, CliError> {
        self.target.download(&self.path(), &mut SizeCheck::new(out, self))
    }
}

/// The format implied by the file extension.
pub(super) fn format_from_extension(file: &Path) -> Option<TextFormat> {
    match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "json" => Some(TextFormat::Jsonl),
        ending => ending.parse().ok(),
    }
}

pub(super) fn format(text: &str) -> Result<TextFormat, String> {
    text.parse().map_err(|error: BackupError| error.to_string())
}

fn parse_dialect(text: &str) -> Result<Dialect, String> {
    match text {
        "redis" => Ok(Dialect::Redis),
        "valkey" => Ok(Dialect::Valkey),
        _ => Err("expected redis or valkey".to_owned()),
    }
}

/// Writes a table to a file or to standard output, or all databases to an RDB file.
///
/// # Errors
/// `Unreachable`, `Refused`, `System`.
pub(super) fn export(wanted: &ExportArgs) -> Result<(), CliError> {
    if let Some(file) = &wanted.rdb {
        let scope = if wanted.this_node { Scope::Node } else { Scope::Cluster };
        let dialect = wanted.dialect.unwrap_or(Dialect::Common);
        return redis::export_file(&wanted.target, file, dialect, scope, wanted.key_file.as_deref());
    }
    if wanted.plain && wanted.format() != TextFormat::Csv {
        return Err(CliError::Refused("--plain writes CSV; use a .csv file or --format csv".to_owned()));
    }
    if wanted.file().as_os_str() == "-" {
        return wanted.download(io::stdout().lock()).map(drop);
    }
    let (table, file) = (wanted.table(), wanted.file().display());
    if wanted.format.or_else(|| format_from_extension(wanted.file())).is_none() {
        let written = if wanted.plain { "CSV" } else { "JSON lines" };
        note(&format!("{file} does not end in .csv, .json or .jsonl; writing {written} (see --format)"));
    }
    let bytes = write_file(wanted.file(), |out| wanted.download(out))?;
    print(&format!("exported {table} to {file}, {}\n", human_bytes(bytes)));
    Ok(())
}

/// Writes a temporary file, and renames it to `file` when it is complete. Returns the result of `write`. A new file is
/// private to its owner.
pub(super) fn write_file(
    file: &Path,
    write: impl FnOnce(&mut BufWriter<File>) -> Result<u64, CliError>,
) -> Result<u64, CliError> {
    let draft = temporary_path(file);
    // A leftover draft would keep its mode.
    drop(fs::remove_file(&draft));
    let mode = mnemon_platform::files::mode_of(file).unwrap_or(0o600);
    let created = File::options().write(true).create_new(true).mode(mode).open(&draft);
    let mut out = BufWriter::new(created.map_err(file_error(file))?);
    let written = write(&mut out).and_then(|bytes| {
        out.flush()?;
        out.get_ref().sync_all()?;
        fs::rename(&draft, file).map(|()| bytes).map_err(file_error(file))
    });
    // If the removal fails too, the leftover file is recognizable by its suffix.
    written.inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// Wraps an I/O error with the file name.
pub(super) fn file_error(file: &Path) -> impl Fn(io::Error) -> CliError {
    move |cause| CliError::Refused(format!("{}: {cause}", file.display()))
}

fn temporary_path(file: &Path) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(".draft");
    file.with_file_name(name)
}
