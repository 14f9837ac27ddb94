//! Contention on one row: all transactions increment the same counter. None may abort, and the sum must be
//! correct.

use std::io::Write;

use crate::clock;
use crate::embedded::load::{EmbeddedNode, transact};
use crate::error::Error;
use crate::report::{Record, Report};

/// The number of increments performed by each of the eight tasks.
const INCREMENTS: u64 = 10_000;

/// Runs the benchmark once and reports the result.
///
/// # Errors
/// Fails if a transaction aborts, the sum is wrong, or the results cannot be written.
pub(crate) fn run(report: &mut Report<impl Write>) -> Result<(), Error> {
    let ours = EmbeddedNode::start()?;
    let table = ours.counters()?;
    table.dirty_write(&(1, 0))?;
    let started = clock::now();
    let done = ours.tasks(|_| {
        let (node, table) = (ours.node.clone(), table.clone());
        async move {
            for _ in 0..INCREMENTS {
                transact(&node, &table, 1).await?;
            }
            Ok(INCREMENTS)
        }
    })?;
    let seconds = started.elapsed().as_secs_f64();
    let sum = table.dirty_read(&1)?.map_or(0, |(_, count)| count);
    if sum.unsigned_abs() != done {
        return Err(Error::Embedded(format!(
            "{done} increments were acknowledged, but the counter is {sum}"
        )));
    }
    let record = Record::new("embedded").with("command", "one row, 8 tasks").with("increments", done);
    report.add(record.with("aborted", 0).figure("mnemon_ops", Some(done as f64 / seconds)))
}
