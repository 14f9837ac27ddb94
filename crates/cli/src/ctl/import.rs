//! `mnemon ctl import`: imports a text file into a table. The file is parsed locally and the records are sent
//! to the node. Imports from Redis and Mnesia are in [`redis`] and [`mnesia`](super::mnesia).

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use mnemon_backup::BackupError;
use mnemon_backup::text::{
    DecimalMark, ImportOptions, Quotes, TextEncoding, TextFormat, database_schema, records,
};
use mnemon_http::api::{BODY_BYTES_MAX, Imported, Table};
use mnemon_table::database_number;
use mnemon_table::schema::{Schema, parse_attributes};

use super::mnesia::MnesiaImport;
use super::percent_encode;
use super::redis::{self, OnExistingKeys};
use super::transfer::{file_error, format, format_from_extension};
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{human_bytes, note, print};

/// Maximum records per batch.
const BATCH_RECORDS: usize = 2_000;
/// Maximum bytes per batch. A batch always has at least one record.
const BATCH_BYTES: usize = 1 << 20;
/// Bytes inspected to detect the format of a file.
const SNIFF_BYTES: u64 = 1_024;

/// The options of `ctl import`.
#[derive(Debug, Args)]
#[command(allow_missing_positional = true)]
pub(super) struct Import {
    /// The name of the table; omit it for a Redis dump (RDB), which names its own databases.
    #[arg(value_name = "TABLE")]
    table: Option<String>,
    /// The file; - is standard input.
    #[arg(required_unless_present_any = ["from", "mnesia"], conflicts_with_all = ["from", "mnesia"])]
    file: Option<PathBuf>,
    /// Copies a running Redis server, redis://[[USER]:PASSWORD@]HOST[:PORT] (rediss:// for TLS), and
    /// replicates its changes until Ctrl-C.
    #[arg(long, value_name = "URL", env = "MNEMON_FROM", hide_env_values = true, group = "running")]
    from: Option<String>,
    /// With --from or --mnesia-node: exits after the initial copy instead of following changes.
    #[arg(long, requires = "running")]
    once: bool,
    /// With --from: accepts a node of a Redis Cluster, and copies only the keys of its slots.
    #[arg(long, requires = "from")]
    one_shard: bool,
    #[command(flatten)]
    mnesia: MnesiaImport,
    /// From Redis and Mnesia: replaces existing keys or tables instead of failing.
    #[arg(long)]
    replace: bool,
    /// jsonl or csv [default: detected from the file extension, or else from the content].
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    format: Option<TextFormat>,
    /// CSV: the field delimiter, a character or tab [default: comma, semicolon or tab, detected from the header].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// CSV: the decimal mark, . or , [default: detected for each number].
    #[arg(long, value_name = "MARK", value_parser = parsed::<DecimalMark>)]
    decimal: Option<DecimalMark>,
    /// The file's encoding, such as windows-1252 [default: UTF-8, or UTF-16 with a byte order mark].
    #[arg(long, value_name = "NAME", value_parser = parsed::<TextEncoding>)]
    encoding: Option<TextEncoding>,
    /// CSV: comma-separated names of columns to ignore.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    ignore_columns: Vec<String>,
    /// CSV: the meaning of values such as "" and "7": keep, for text with its quotes, or json, as in exports [default:
    /// json if the file has the column `$escaped`, and otherwise they are refused].
    #[arg(long, value_name = "MEANING", value_parser = parsed::<Quotes>)]
    quotes: Option<Quotes>,
    #[command(flatten)]
    target: Target,
}

impl Import {
    fn options(&self, file: &Path, beginning: &[u8]) -> ImportOptions {
        let format = self
            .format
            .or_else(|| format_from_extension(file))
            .unwrap_or_else(|| format_from_content(beginning));
        let mut options = ImportOptions::from(format);
        options.quotes = self.quotes;
        options.delimiter = self.delimiter;
        options.decimal = self.decimal;
        options.encoding = self.encoding;
        options.ignored_columns.clone_from(&self.ignore_columns);
        options
    }
}

/// Detects the format: JSON starts with a bracket and a CSV header does not. Works for UTF-8 and UTF-16, with
/// or without a byte order mark.
fn format_from_content(beginning: &[u8]) -> TextFormat {
    match beginning.iter().find(|byte| byte.is_ascii_graphic()) {
        Some(b'{' | b'[') | None => TextFormat::Jsonl,
        Some(_) => TextFormat::Csv,
    }
}

fn parsed<T: std::str::FromStr<Err = BackupError>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: BackupError| error.to_string())
}

fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [b'"' | b'\n' | b'\r'] => Err("a quote or a line break cannot be the delimiter".to_owned()),
        [character] if character.is_ascii() => Ok(*character),
        _ => Err("expected a single ASCII character such as ';' or '|', or the word tab".to_owned()),
    }
}

/// Imports from a file, a Redis server or a Mnesia database.
///
/// # Errors
/// `Unreachable`, `System`; `Refused`, naming the invalid line or record; `Source` if the Redis server cannot
/// be read; `ErlangNode` if the Erlang node is unreachable.
pub(super) fn import(wanted: &Import) -> Result<(), CliError> {
    let present = if wanted.replace { OnExistingKeys::Replaced } else { OnExistingKeys::Refused };
    if wanted.mnesia.is_requested() {
        return wanted.mnesia.import(&wanted.target, wanted.replace, wanted.once);
    }
    match (&wanted.from, &wanted.table, &wanted.file) {
        (Some(url), ..) => redis::follow(&wanted.target, url, present, (wanted.once, wanted.one_shard)),
        (None, Some(table), Some(file)) => import_text(wanted, table, file),
        (None, None, Some(file)) => redis::import_file(&wanted.target, file, present),
        (None, _, None) => Err(CliError::Usage("specify the file to import".to_owned())),
    }
}

fn import_text(wanted: &Import, table: &str, file: &Path) -> Result<(), CliError> {
    let refused = |cause: BackupError| CliError::Refused(cause.to_string());
    let target = &wanted.target;
    let is_database = database_number(table).is_some();
    let schema = text_schema(target, table)?;
    let names = schema.attribute_names();
    let mut input: Box<dyn Read> = if file.as_os_str() == "-" {
        Box::new(io::stdin().lock())
    } else {
        Box::new(File::open(file).map_err(file_error(file))?)
    };
    let mut beginning = Vec::new();
    input.by_ref().take(SNIFF_BYTES).read_to_end(&mut beginning).map_err(file_error(file))?;
    let input = BufReader::with_capacity(256 << 10, beginning.as_slice().chain(input));
    let mut lines =
        records(wanted.options(file, &beginning), &schema, is_database, input).map_err(refused)?;
    let path = format!("/api/v1/tables/{}/import", percent_encode(table));
    let (mut batch, mut count, mut done) = (Vec::new(), 0, Imported::default());
    let mut record = Vec::new();
    loop {
        record.clear();
        let next = lines.next().map(|next| {
            let found = next?;
            found.put_json(&names, &mut record)?;
            check_length(found.line, record.len())
        });
        let ends = !matches!(next, Some(Ok(())));
        if count > 0 && (ends || count >= BATCH_RECORDS || batch.len() + record.len() > BATCH_BYTES) {
            let taken: Imported = target.decode_response(&target.post(&path, &batch)?).map_err(|cause| {
                CliError::Refused(format!("the import failed after {}: {cause}", counted(done.records)))
            })?;
            done.records += taken.records;
            done.replaced += taken.replaced;
            batch.clear();
            count = 0;
        }
        if ends {
            for warning in lines.warnings() {
                note(&format!("warning: {warning}"));
            }
        }
        match next {
            Some(Ok(())) => {
                batch.extend_from_slice(&record);
                count += 1;
            }
            Some(Err(cause)) => {
                let there = format!("{cause}; imported {} before the error", counted(done.records));
                return Err(CliError::Refused(there));
            }
            None => {
                print(&format!("{table}: {} read, {} replaced\n", counted(done.records), done.replaced));
                return Ok(());
            }
        }
    }
}

fn counted(records: u64) -> String {
    format!("{records} record{}", if records == 1 { "" } else { "s" })
}

/// Checks that a record fits in a request to the node.
fn check_length(line: u64, bytes: usize) -> Result<(), BackupError> {
    if bytes <= BODY_BYTES_MAX {
        return Ok(());
    }
    let (has, takes) = (human_bytes(bytes as u64), human_bytes(BODY_BYTES_MAX as u64));
    let cause = format!(
        "the record takes {has} as JSON, but the import limit is {takes}; write it with the Rust library or a Redis client"
    );
    Err(BackupError::Line { line, cause })
}

/// The schema used to parse the text of a table.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn text_schema(target: &Target, table: &str) -> Result<Schema, CliError> {
    if database_number(table).is_some() {
        return Ok(database_schema(table));
    }
    let found: Table = target.read(&format!("/api/v1/tables/{}", percent_encode(table)))?;
    schema_of(&found).map_err(|cause| CliError::Refused(cause.to_string()))
}

/// The parts of a table's schema that are needed to validate records.
fn schema_of(found: &Table) -> Result<Schema, mnemon_table::TableError> {
    // The API reports each attribute as `name:type`, but an index is declared by the name alone.
    let written: Vec<&str> = found.attributes.iter().map(|attribute| attribute.name.as_str()).collect();
    let attributes = parse_attributes(&written.join(","))?;
    let pairs = attributes.iter().zip(&found.attributes);
    let indexes: Vec<String> =
        pairs.filter(|(_, found)| found.indexed).map(|(attribute, _)| attribute.name().to_owned()).collect();
    let builder = Schema::builder(&found.summary.name).attributes(attributes).storage(found.storage.parse()?);
    indexes.into_iter().fold(builder, |builder, name| builder.index(name)).build()
}
