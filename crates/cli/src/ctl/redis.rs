//! Imports data from Redis, either from an RDB file or from a running server, and exports RDB files.

mod counts;
mod deadlines;
mod export;
mod following;
mod lag;
mod mark;
mod sink;
mod source;
mod trimming;

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use mnemon_rdb::{Item, RdbError, Snapshot};

use self::counts::Sizes;
use self::sink::Sink;
use super::transfer::file_error;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::print;
use crate::progress::bar;

pub(super) use self::export::export_file;
pub(super) use self::following::follow;

/// The size of one read, in bytes.
const READ_CHUNK_BYTES: usize = 256 << 10;
/// Keys between updates of the progress bar.
const PROGRESS_STEP: u64 = 1_024;

/// How to treat keys that already exist on the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnExistingKeys {
    /// Existing keys are overwritten.
    Replaced,
    /// The import fails if the node has any keys.
    Refused,
}

/// Imports the keys of an RDB file; `-` is standard input.
///
/// # Errors
/// `Unreachable`; `Refused` if the file is not an RDB file, the node already has keys, anything was skipped,
/// or the final counts differ.
pub(super) fn import_file(target: &Target, file: &Path, present: OnExistingKeys) -> Result<(), CliError> {
    let (input, length): (Box<dyn Read>, u64) = if file.as_os_str() == "-" {
        (Box::new(io::stdin().lock()), 0)
    } else {
        let opened = File::open(file).map_err(file_error(file))?;
        let length = opened.metadata().map_or(0, |facts| facts.len());
        (Box::new(opened), length)
    };
    let refused = |cause: RdbError| match cause {
        RdbError::NotRdb => CliError::Refused(format!(
            "{} is not a Redis dump; to import a text file, name the table: mnemon ctl import TABLE FILE",
            file.display()
        )),
        cause => CliError::Refused(format!("{}: {cause}", file.display())),
    };
    let mut snapshot = Snapshot::open(BufReader::with_capacity(READ_CHUNK_BYTES, input)).map_err(refused)?;
    let mut sink = Sink::open(target, present, 0)?;
    let bar = progress_bar(length);
    let taken = import_snapshot(&mut snapshot, &mut sink, &bar);
    bar.finish_and_clear();
    let there = taken.map_err(|failed| match failed {
        Failed::Reading(cause) => CliError::Refused(format!(
            "{}: {cause}; {} keys were imported before the error",
            file.display(),
            sink.keys()
        )),
        Failed::Writing(cause) => cause,
    })?;
    print(&format!("{}: {} keys\n", file.display(), sink.keys()));
    counts::report(&mut sink, &there, false)
}

/// Why the import failed.
enum Failed {
    Reading(RdbError),
    Writing(CliError),
}

impl From<RdbError> for Failed {
    fn from(cause: RdbError) -> Self {
        Self::Reading(cause)
    }
}

impl From<CliError> for Failed {
    fn from(cause: CliError) -> Self {
        Self::Writing(cause)
    }
}

/// Sends all keys of a snapshot to the node, and returns how many each database has.
fn import_snapshot<R: Read>(
    snapshot: &mut Snapshot<R>,
    sink: &mut Sink,
    bar: &ProgressBar,
) -> Result<Sizes, Failed> {
    let (mut stream_database, mut database, mut sizes) = (None, 0, Sizes::new());
    while let Some(item) = snapshot.next_item()? {
        match item {
            Item::Database(number) => {
                sink.select(number)?;
                database = number;
            }
            Item::Key { key, expires_at_ms, payload } => {
                sink.restore(&key, expires_at_ms, &payload)?;
                *sizes.entry(database).or_default() += 1;
                if sink.keys().is_multiple_of(PROGRESS_STEP) {
                    bar.set_position(snapshot.position());
                    bar.set_message(format!("{} keys", sink.keys()));
                }
            }
            Item::StreamDatabase(number) => stream_database = Some(number),
            Item::Functions => sink.skip_item("Redis functions are not supported", "a function library"),
            Item::Module => sink.skip_item("Redis modules are not supported", "auxiliary module data"),
            _ => {}
        }
    }
    if let Some(number) = stream_database {
        sink.select(number)?;
    }
    sink.flush_and_wait()?;
    Ok(sizes)
}

/// A progress bar for `length` bytes; 0 means that the length is unknown.
fn progress_bar(length: u64) -> ProgressBar {
    let template = match length {
        0 => "{spinner} {bytes}, {msg}",
        _ => "{bar:32} {bytes} of {total_bytes}, {msg}, {eta} left",
    };
    let bar = bar(Some(length).filter(|length| *length > 0), template);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}
