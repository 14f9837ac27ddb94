//! Reads a Mnesia backup sequentially, with a progress bar on a terminal.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use mnemon_mnesia::{Backup, Definition, Item, MnesiaError};

use crate::error::CliError;
use crate::progress::bar;

const READ_BYTES: usize = 256 << 10;
/// Records between updates of the progress bar.
const STEP: u64 = 1_000;

/// A backup that can be read more than once.
pub(super) trait Source {
    /// The name used in messages.
    fn name(&self) -> String;

    /// The size in bytes, or 0 if unknown.
    fn length(&self) -> u64;

    /// Opens the backup at its beginning.
    ///
    /// # Errors
    /// I/O errors.
    fn open(&self) -> io::Result<Box<dyn Read + '_>>;
}

/// A local file.
pub(super) struct BackupFile<'a>(pub(super) &'a Path);

impl Source for BackupFile<'_> {
    fn name(&self) -> String {
        self.0.display().to_string()
    }

    fn length(&self) -> u64 {
        self.0.metadata().map_or(0, |found| found.len())
    }

    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(File::open(self.0)?))
    }
}

fn open(source: &dyn Source) -> Result<Backup<BufReader<Box<dyn Read + '_>>>, CliError> {
    let opened = source.open().map_err(MnesiaError::from);
    opened
        .and_then(|input| Backup::open(BufReader::with_capacity(READ_BYTES, input)))
        .map_err(source_error(source))
}

fn source_error(source: &dyn Source) -> impl Fn(MnesiaError) -> CliError {
    move |cause| CliError::Refused(format!("{}: {cause}", source.name()))
}

/// The tables that a backup defines.
///
/// # Errors
/// `Refused` if the file is invalid.
pub(super) fn tables(source: &dyn Source) -> Result<Vec<Definition>, CliError> {
    open(source).map(|backup| backup.tables().to_vec())
}

/// Visits all records and deletions of a backup that defines `tables`.
///
/// # Errors
/// `Refused` if the file is invalid or has been replaced; any error from `visit`.
pub(super) fn each(
    source: &dyn Source,
    tables: &[Definition],
    doing: &'static str,
    mut visit: impl FnMut(Item) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut backup = open(source)?;
    if backup.tables() != tables {
        return Err(CliError::Refused(format!(
            "{} was replaced while it was being read; retry the import",
            source.name()
        )));
    }
    let bar = bar(Some(source.length()), "{msg} {bar:32} {percent:>3} % of {binary_total_bytes}, {eta} left");
    bar.set_message(doing);
    while let Some(item) = backup.next_item().map_err(source_error(source))? {
        if item.number % STEP == 0 {
            bar.set_position(backup.offset());
        }
        visit(item)?;
    }
    bar.finish_and_clear();
    Ok(())
}
