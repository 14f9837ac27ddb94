//! A client of transactions across groups. Each adds 1 to an account in one table, and to the total in another.

use parking_lot::FairMutex;
use redis::Value;

use super::nodes::{Nodes, PERMANENT, name};
use super::placements::last_number;
use super::requests::Failure;
use super::schedule::Phase;

const ACCOUNTS: u64 = 5;
const PAUSE_MS: u64 = 30;

#[derive(Debug, Default)]
struct Outcomes {
    acknowledged: u64,
    unknown: u64,
    refused: u64,
}

pub(super) struct Transfers<'a> {
    nodes: &'a Nodes<'a>,
    /// Locked during a transfer and its audit.
    outcomes: FairMutex<Outcomes>,
}

impl<'a> Transfers<'a> {
    pub(super) fn new(nodes: &'a Nodes<'a>) -> Self {
        Self { nodes, outcomes: FairMutex::default() }
    }

    pub(super) fn run_until_recovery(&self) {
        let schedule = self.nodes.schedule;
        for node in (0..PERMANENT).cycle().take_while(|_| !schedule.has_reached(Phase::Recovery)) {
            drop(self.transfer_and_audit(node));
            schedule.pause(PAUSE_MS);
        }
        schedule.log(format_args!("transfers: {:?}", *self.outcomes.lock()));
    }

    pub(super) fn complete_through_every_node(&self) {
        for node in 0..PERMANENT {
            self.nodes
                .schedule
                .retry(&format!("transfer through {}", name(node)), || self.transfer_and_audit(node));
        }
    }

    fn transfer_and_audit(&self, node: usize) -> Result<(), Failure> {
        let client = &mut self.nodes.endpoint(node)?.connect()?;
        let mut outcomes = self.outcomes.lock();
        let mut transfer = redis::pipe();
        transfer.cmd("T.COUNTER").arg(("partitioned", outcomes.acknowledged % ACCOUNTS, "val", 1));
        transfer.cmd("T.COUNTER").arg(("moved", "total", "val", 1));
        let result = transfer.atomic().exec(client).map_err(Failure::from);
        match result {
            Ok(()) => outcomes.acknowledged += 1,
            Err(Failure::Unknown(_)) => outcomes.unknown += 1,
            Err(_) => outcomes.refused += 1,
        }
        result?;

        let mut audit = redis::pipe();
        audit.cmd("T.READ").arg(("moved", "total"));
        for account in 0..ACCOUNTS {
            audit.cmd("T.READ").arg(("partitioned", account));
        }
        let records: Vec<Value> = audit.atomic().query(client)?;
        let (total, sum) = (last_number(&records[0]), records[1..].iter().map(last_number).sum::<u64>());
        assert_eq!(sum, total, "{} sees part of a transaction", name(node));
        let possible = outcomes.acknowledged..=outcomes.acknowledged + outcomes.unknown;
        assert!(possible.contains(&total), "{} sees {total} transfers after {outcomes:?}", name(node));
        Ok(())
    }
}
