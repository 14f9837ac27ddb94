//! The items of a backup: a header, the table definitions, then records and deletions in the order in which
//! they apply.
//!
//! The records of a table are contiguous. Keys that were written during the backup appear again after them:
//! each is deleted, followed by the records that it had when the backup began. A later item therefore always
//! overrides an earlier one.

use std::collections::HashMap;
use std::io::Read;

use mnemon_etf::{Error, Limits, Reader, unpack};
use mnemon_term::Term;

use crate::change::{self, Change};
use crate::definition::Definition;
use crate::error::{MnesiaError, Result};
use crate::log::{ITEM_BYTES_MAX, Log};

const LIMITS: Limits = change::limits(ITEM_BYTES_MAX as usize);

/// The header versions in which tables are defined by property lists.
const VERSIONS: [&str; 2] = ["1.1", "1.2"];

/// A backup that is being read.
#[derive(Debug)]
pub struct Backup<R> {
    log: Log<R>,
    tables: Vec<Definition>,
    by_name: HashMap<String, usize>,
    /// The bytes of the last item read.
    item: Vec<u8>,
    /// The full length of the last item, which exceeds `item.len()` if the item was too long to read
    /// completely.
    length: u64,
    item_offset: u64,
    /// Whether `item` holds the first record, which was read to find the end of the tables.
    has_pending_item: bool,
    number: u64,
}

/// A record of a backup, or a deletion.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Item {
    /// The item's position in the backup, from 1.
    pub number: u64,
    /// The index of its table in [`Backup::tables`].
    pub table: usize,
    /// The change to the table.
    pub change: Change,
}

impl<R: Read> Backup<R> {
    /// Reads the header and the table definitions. `input` should be buffered.
    ///
    /// # Errors
    /// [`MnesiaError`] if the file is not a backup or is damaged.
    pub fn open(input: R) -> Result<Self> {
        let log = Log::open(input)?;
        let mut backup = Self {
            log,
            tables: Vec::new(),
            by_name: HashMap::new(),
            item: Vec::new(),
            length: 0,
            item_offset: 0,
            has_pending_item: false,
            number: 0,
        };
        backup.read_header()?;
        while backup.read()? && backup.read_table()? {}
        let by_name = backup.tables.iter().enumerate().map(|(place, table)| (table.name.clone(), place));
        backup.by_name = by_name.collect();
        Ok(backup)
    }

    /// The tables, in the order of the file.
    pub fn tables(&self) -> &[Definition] {
        &self.tables
    }

    /// How many bytes of the file have been read.
    pub fn offset(&self) -> u64 {
        self.log.offset()
    }

    /// Reads the next record or deletion, or returns `None` at the end.
    ///
    /// # Errors
    /// [`MnesiaError`] with the problem and its position.
    pub fn next_item(&mut self) -> Result<Option<Item>> {
        while std::mem::take(&mut self.has_pending_item) || self.read()? {
            self.number += 1;
            if let Some(item) = self.parse()? {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }

    /// Decodes the item. Returns `None` for a deletion that cannot match any imported record.
    fn parse(&self) -> Result<Option<Item>> {
        let number = self.number;
        let damaged = |what: String| MnesiaError::Damaged {
            offset: self.item_offset,
            what: format!("record {number}: {what}"),
        };
        let invalid = |cause: Error| damaged(cause.to_string());
        let unpacked = unpack(&self.item, LIMITS).map_err(invalid)?;
        let mut reader = Reader::new(&unpacked.body, LIMITS);
        let arity = reader.tuple().map_err(invalid)?;
        let name = reader.atom().map_err(invalid)?;
        let Some((&table, definition)) =
            self.by_name.get(name.as_str()).and_then(|place| Some((place, self.tables.get(*place)?)))
        else {
            return Err(damaged(format!(
                "it belongs to table {:?}, which the backup does not define",
                name.as_str()
            )));
        };
        let change = if self.length > ITEM_BYTES_MAX {
            Some(change::too_long(ITEM_BYTES_MAX, reader))
        } else {
            change::read(&mut reader, arity.saturating_sub(1), definition).map_err(damaged)?
        };
        Ok(change.map(|change| Item { number, table, change }))
    }

    fn read(&mut self) -> Result<bool> {
        self.item_offset = self.log.offset();
        let length = self.log.read_item(&mut self.item)?;
        self.length = length.unwrap_or(0);
        Ok(length.is_some())
    }

    /// Reads and checks the first item, which has the form `{log_header, backup_log, Version, …}`.
    fn read_header(&mut self) -> Result<()> {
        let no_backup = |what: &str| MnesiaError::NotBackup(what.to_owned());
        if !self.read()? {
            return Err(no_backup("it is an empty Erlang disk_log"));
        }
        let other = |_| no_backup("it is another kind of Erlang disk_log");
        let unpacked = unpack(&self.item, LIMITS).map_err(other)?;
        let mut reader = Reader::new(&unpacked.body, LIMITS);
        let arity = reader.tuple().map_err(other)?;
        let kind = [reader.atom().map_err(other)?, reader.atom().map_err(other)?];
        if arity < 3 || kind.each_ref().map(|name| name.as_str()) != ["log_header", "backup_log"] {
            return Err(no_backup("it is another kind of Erlang disk_log"));
        }
        // An Erlang string is a list of characters.
        let version = reader.term().map_err(other)?;
        let is_known = |known: &&str| {
            version == Term::list(known.bytes().map(|character| Term::from(i64::from(character))))
        };
        if VERSIONS.iter().any(is_known) {
            return Ok(());
        }
        Err(no_backup(&format!("its format version is not one of {}", VERSIONS.join(", "))))
    }

    /// Reads the current item if it is a table definition. Returns `false` if it is the first record instead.
    fn read_table(&mut self) -> Result<bool> {
        let damaged = |what: String| MnesiaError::Damaged { offset: self.item_offset, what };
        let invalid = |cause: Error| damaged(cause.to_string());
        let unpacked = unpack(&self.item, LIMITS).map_err(invalid)?;
        let mut reader = Reader::new(&unpacked.body, LIMITS);
        let arity = reader.tuple().map_err(invalid)?;
        if reader.atom().map_err(invalid)?.as_str() != "schema" {
            self.has_pending_item = true;
            return Ok(false);
        }
        let name = reader.atom().map_err(invalid)?;
        // `{schema, Table}` deletes any earlier definition of the table.
        self.tables.retain(|table| table.name != name.as_str());
        if arity > 2 && name.as_str() != "schema" {
            let properties = reader.elements().map_err(invalid)?;
            self.tables.push(Definition::read(name.as_str(), &properties, LIMITS).map_err(damaged)?);
        }
        Ok(true)
    }
}
