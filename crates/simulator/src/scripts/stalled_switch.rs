//! Measures the write pause of a migration whose switch is stalled by a fault. Writers must continue after the fence's
//! time limit, and the migration must lose none of their rows.

use std::rc::Rc;
use std::time::Duration;

use mnemon_control::FENCE_LIMIT;

use super::latency::slowest_write_during;
use crate::cluster::Cluster;
use crate::invariants::{Invariant, convergence, durability};
use crate::schedule;
use crate::timeline::note;

const WRITER: usize = 0;
/// The time that the source needs to find out that the fence was lifted, and the writer to retry.
const LIFTED_WITHIN: Duration = Duration::from_millis(700);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let pause = Duration::from_millis(slowest_write_during(cluster, WRITER, schedule::run(cluster)).await);
    note("run", format_args!("the longest pause was {pause:?}"));
    let table = &cluster.tables[0];
    if pause > FENCE_LIMIT + LIFTED_WITHIN {
        Invariant::Availability.violated(Some(table), format!("a fence delayed a write by {pause:?}"));
    }
    assert!(pause > FENCE_LIMIT / 2, "the stall did not delay the switch");
    let keys = convergence::check(cluster, 0).await.expect("the table is readable");
    durability::check(cluster, table, &keys);
}
