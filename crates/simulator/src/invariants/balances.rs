//! Transfers between two tables are atomic and take effect once: the balances of a bank add up to zero, and each
//! includes the acknowledged transfers and none that was refused.

use super::{Checked, Invariant};
use crate::cluster::Cluster;
use crate::history::Outcome;
use crate::timeline::Moment;
use crate::workloads::bank::{Balances, Bank};

/// A request that adds an amount to each account.
pub(crate) struct Transfer {
    pub(crate) bank: Bank,
    pub(crate) amounts: Balances,
    pub(crate) start: Moment,
    pub(crate) end: Moment,
    pub(crate) outcome: Outcome,
}

/// A bank's balances, as one reader saw them.
pub(crate) struct Audit {
    pub(crate) bank: Bank,
    pub(crate) auditor: String,
    pub(crate) balances: Balances,
    /// The balances must include the transfers that were acknowledged before this moment.
    pub(crate) start: Moment,
    pub(crate) end: Moment,
}

pub(super) fn check(cluster: &Cluster) {
    let transfers = cluster.history.transfers.borrow();
    for audit in cluster.history.audits.borrow().iter() {
        let Audit { bank, auditor, balances, end, .. } = audit;
        if cluster.eras_last_until(&bank.tables, *end)
            && let Err(cause) = check_audit(audit, &transfers)
        {
            let [first, second] = bank.tables.map(|(table, _)| &cluster.tables[table]);
            let message = format!(
                "at {end}, {auditor} saw the balances {balances:?} in the bank shared with {}: {cause}",
                second.name
            );
            Invariant::Balances.violated(Some(first), message);
        }
    }
}

fn check_audit(audit: &Audit, transfers: &[Transfer]) -> Checked {
    let total: i64 = audit.balances.iter().sum();
    if total != 0 {
        return Err(format!("their total is {total}"));
    }
    let may_be_included = |transfer: &&Transfer| {
        transfer.bank == audit.bank
            && transfer.start < audit.end
            && !matches!(transfer.outcome, Outcome::Refused(_))
    };
    let (mut least, mut most) = (Balances::default(), Balances::default());
    for transfer in transfers.iter().filter(may_be_included) {
        let is_certain = transfer.outcome == Outcome::Done && transfer.end < audit.start;
        for (account, amount) in transfer.amounts.into_iter().enumerate() {
            least[account] += if is_certain { amount } else { amount.min(0) };
            most[account] += if is_certain { amount } else { amount.max(0) };
        }
    }
    for ((account, balance), (least, most)) in
        audit.balances.iter().enumerate().zip(least.into_iter().zip(most))
    {
        if !(least..=most).contains(balance) {
            return Err(format!("the transfers allow {least} to {most} for account {account}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BANK: Bank = Bank { tables: [(0, 0), (1, 0)], round: 0 };

    /// Checks an audit from 10 to 20 ms, after a transfer of 5 that started at 0 ms.
    fn is_valid(outcome: Outcome, end_ms: u64, [first, second]: [i64; 2]) -> bool {
        let (start, end, amounts) = (Moment::at(0), Moment::at(end_ms), [5, -5, 0, 0, 0, 0]);
        let transfer = Transfer { bank: BANK, amounts, start, end, outcome };
        let (start, end, balances) = (Moment::at(10), Moment::at(20), [first, second, 0, 0, 0, 0]);
        check_audit(&Audit { bank: BANK, auditor: String::new(), balances, start, end }, &[transfer]).is_ok()
    }

    #[test]
    fn a_concurrent_or_unconfirmed_transfer_may_be_missing() {
        for balances in [[0, 0], [5, -5]] {
            assert!(is_valid(Outcome::Done, 15, balances));
            assert!(is_valid(Outcome::Unknown(String::new()), 5, balances));
        }
    }

    #[test]
    fn partial_lost_repeated_and_refused_transfers_are_found() {
        assert!(is_valid(Outcome::Done, 5, [5, -5]));
        assert!(!is_valid(Outcome::Done, 15, [5, 0]));
        assert!(!is_valid(Outcome::Done, 5, [0, 0]));
        assert!(!is_valid(Outcome::Done, 5, [10, -10]));
        assert!(!is_valid(Outcome::Refused(String::new()), 5, [5, -5]));
    }
}
