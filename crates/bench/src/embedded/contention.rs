//! Contention on one row: all transactions increment the same counter. None may abort, and the sum must be
//! correct.

use std::io::Write;

use mnemon_table::Transaction;
use mnemon_term::{Record as TableRecord, Term, TermRef};

use crate::clock;
use crate::embedded::load::EmbeddedNode;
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
    let table = ours.counters()?.untyped().clone();
    let zero = TableRecord::new([TermRef::from(1i64), TermRef::from(0i64)])
        .map_err(mnemon_table::TableError::from)?;
    table.local()?.dirty_write(zero.as_ref())?;
    let started = clock::now();
    let done = ours.tasks(|_| {
        let (catalog, table) = (ours.node.catalog().clone(), table.clone());
        async move {
            let table = &*table;
            for _ in 0..INCREMENTS {
                catalog
                    .transaction(|tx: Transaction| async move {
                        tx.update_counter(table, &Term::Int(1), 1, 1).await.map(drop)
                    })
                    .await?;
            }
            Ok(INCREMENTS)
        }
    })?;
    let seconds = started.elapsed().as_secs_f64();
    let found = table.local()?.dirty_read(&Term::Int(1))?;
    let sum = found.and_then(|object| object.record().get(1)?.as_int()).unwrap_or(0);
    if sum.unsigned_abs() != done {
        return Err(Error::Embedded(format!(
            "{done} increments were acknowledged, but the counter is {sum}"
        )));
    }
    let record = Record::new("embedded").with("command", "one row, 8 tasks").with("increments", done);
    report.add(record.with("aborted", 0).figure("mnemon_ops", Some(done as f64 / seconds)))
}
