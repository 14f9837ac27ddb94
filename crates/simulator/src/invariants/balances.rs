//! No transaction, attempt or backup sees a part of a transfer: the balances of a bank add up to zero.

use super::Invariant;
use crate::cluster::Cluster;
use crate::timeline::Moment;
use crate::workloads::bank::Bank;

/// The sum of a bank's balances, as one reader saw them.
pub(crate) struct Audit {
    pub(crate) bank: Bank,
    pub(crate) auditor: String,
    pub(crate) total: i64,
    pub(crate) end: Moment,
}

pub(super) fn check(cluster: &Cluster) {
    for Audit { bank, auditor, total, end } in cluster.history.audits.borrow().iter() {
        let is_current =
            |(table, era): &(usize, usize)| *end <= cluster.tables[*table].eras.borrow()[*era].until;
        if *total != 0 && bank.0.iter().all(is_current) {
            let [first, second] = bank.0.map(|(table, _)| &cluster.tables[table]);
            let message =
                format!("at {end}, {auditor} saw a total of {total} in the bank shared with {}", second.name);
            Invariant::Balances.violated(Some(first), message);
        }
    }
}
