//! Warns about exported records that are too long to import. The text passes through unchanged.

use std::io::{self, Read as _, Write};

use mnemon_backup::text::{ImportOptions, Quotes, TextFormat, records};
use mnemon_http::api::BODY_BYTES_MAX;
use mnemon_table::database_number;
use mnemon_table::schema::Schema;

use super::ExportArgs;
use crate::ctl::import::text_schema;
use crate::output::{human_bytes, note, printable};

/// CSV rows below this size always fit in an import request, because converting to JSON grows them at most
/// sixfold.
const ALWAYS_FITS_BYTES: usize = BODY_BYTES_MAX / 8;
/// The most bytes buffered per record. A longer CSV row cannot fit in an import request, even if half of it is
/// quote escaping.
const MAX_BUFFERED_BYTES: usize = 2 * BODY_BYTES_MAX;
/// The number of leading bytes of a record that a warning shows. They include the key.
const SHOWN_BYTES: usize = 60;

/// A writer that measures each record.
pub(super) struct SizeCheck<'t, W> {
    out: W,
    export: &'t ExportArgs,
    is_csv: bool,
    heading: Vec<u8>,
    /// The table's schema, fetched when the first long CSV row is seen.
    schema: Option<Schema>,
    /// The buffered bytes of the current record.
    record: Vec<u8>,
    /// The number of the line on which the current record begins.
    line: u64,
    lines_ended: u64,
    is_in_quotes: bool,
}

impl<'t, W> SizeCheck<'t, W> {
    pub(super) fn new(out: W, export: &'t ExportArgs) -> Self {
        let is_csv = export.format() == TextFormat::Csv;
        Self {
            out,
            export,
            is_csv,
            heading: Vec::new(),
            schema: None,
            record: Vec::new(),
            line: 1,
            lines_ended: 0,
            is_in_quotes: false,
        }
    }

    fn end_record(&mut self) {
        if self.is_csv && self.line == 1 {
            self.heading.clone_from(&self.record);
        } else if self.converted_bytes().unwrap_or(self.record.len()) > BODY_BYTES_MAX {
            let shown =
                printable(&String::from_utf8_lossy(self.record.get(..SHOWN_BYTES).unwrap_or_default()));
            let (line, limit) = (self.line, human_bytes(BODY_BYTES_MAX as u64));
            note(&format!(
                "line {line}: the record {shown}… was exported, but `ctl import` accepts at most {limit} \
                 per record; transfer it with a backup, the library or RESP"
            ));
        }
        self.record.clear();
        self.line = self.lines_ended + 1;
    }

    /// The size of the current CSV row as JSON. `None` if the row is clearly short enough or clearly too long.
    fn converted_bytes(&mut self) -> Option<usize> {
        if !self.is_csv || !(ALWAYS_FITS_BYTES..MAX_BUFFERED_BYTES).contains(&self.record.len()) {
            return None;
        }
        let (target, table) = (&self.export.target, self.export.table());
        if self.schema.is_none() {
            self.schema = text_schema(target, table).ok();
        }
        let schema = self.schema.as_ref()?;
        let text = self.heading.as_slice().chain(self.record.as_slice());
        let mut options = ImportOptions::from(TextFormat::Csv);
        options.quotes = Some(Quotes::Json);
        let found = records(options, schema, database_number(table).is_some(), text).ok()?.next()?.ok()?;
        let mut json = Vec::new();
        found.put_json(&schema.attribute_names(), &mut json).ok()?;
        Some(json.len())
    }
}

impl<W: Write> Write for SizeCheck<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.record.len() < MAX_BUFFERED_BYTES {
                self.record.extend_from_slice(piece);
            }
            self.is_in_quotes ^= self.is_csv && piece.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
            if piece.ends_with(b"\n") {
                self.lines_ended += 1;
                if !self.is_in_quotes {
                    self.end_record();
                }
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
