//! The final check of an import: every table has as many records as its source, or the difference has a stated reason.

use std::io::{self, Write};

use mnemon_http::api::Table;
use mnemon_table::schema::Kind;

use super::plan::TablePlan;
use crate::ctl::percent_encode;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{note, print, table};

/// The record counts of one table, in Mnesia and on the Mnemon node.
pub(super) struct Count<'a> {
    pub(super) table: &'a str,
    pub(super) source_count: u64,
    pub(super) target_count: u64,
    /// Why the two counts differ, if the reason is known.
    pub(super) reason: Option<&'static str>,
}

/// Prints the counts under `header`, and the reason for each difference.
///
/// # Errors
/// `Refused` if a difference has no reason.
pub(super) fn report(header: &[&str; 3], counts: &[Count<'_>]) -> Result<(), CliError> {
    let row = |count: &Count<'_>| {
        vec![count.table.to_owned(), count.source_count.to_string(), count.target_count.to_string()]
    };
    print(&format!("\n{}", table(header, counts.iter().map(row))));
    let mut unexplained = Vec::new();
    for count in counts.iter().filter(|count| count.source_count != count.target_count) {
        match count.reason {
            Some(reason) => note(&format!("the counts of {} differ because {reason}", count.table)),
            None => unexplained.push(count.table),
        }
    }
    if unexplained.is_empty() {
        return Ok(());
    }
    Err(CliError::Refused(format!(
        "the record counts of {} differ between Mnesia and Mnemon. Another client may have written to the node, or distinct Mnesia records became identical. \
         Import again with --replace",
        unexplained.join(", ")
    )))
}

/// The number of records in the table on the Mnemon node.
pub(super) fn count_records(target: &Target, planned: &TablePlan) -> Result<u64, CliError> {
    let path = format!("/api/v1/tables/{}", percent_encode(planned.schema.name()));
    if planned.schema.kind() != Kind::Bag {
        return Ok(target.read::<Table>(&path)?.summary.rows);
    }
    // A bag's size counts keys, not records.
    let mut lines = Lines(0);
    target.download(&format!("{path}/export?format=jsonl"), &mut lines)?;
    Ok(lines.0)
}

/// Counts lines.
struct Lines(u64);

impl Write for Lines {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.0 += text.iter().filter(|byte| **byte == b'\n').count() as u64;
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
