//! The clients: one writer for each register, and readers that check all registers.

use mnemon_testkit::scaled;
use redis::{Connection, Value};

use super::nodes::{NODES, Nodes, name};
use super::placements::{Guarantee, Key, TABLES, Table, last_number};
use super::register::History;
use super::requests::Failure;
use super::schedule::Phase;
use crate::cluster::ask;

/// The pauses between calls, which leave most of the CPU time to the nodes. A short run doubles them.
const WRITE_PAUSE_MS: u64 = 60;
const READ_PAUSE_MS: u64 = 10;
/// A client switches to another node after this many calls, or after an error.
const CALLS_PER_NODE: usize = 30;

/// A key that one writer sets to 1, 2, 3, …
pub(super) struct Register {
    pub(super) key: Key,
    pub(super) history: History,
}

impl Register {
    /// Writes the next value, and returns it.
    pub(super) fn write(&self, client: &mut Connection) -> Result<u64, Failure> {
        let value = self.history.next_value();
        let written = self.key.write(client, value);
        match &written {
            Ok(()) => self.history.acknowledge(value),
            Err(Failure::Unknown(_)) => self.history.give_up(value),
            Err(cause) => {
                let refused = self.history.refuse(value);
                refused.unwrap_or_else(|violation| panic!("{}: {violation}; {cause}", self.key));
            }
        }
        written.map(|()| value)
    }
}

pub(super) struct Clients<'a> {
    pub(super) nodes: &'a Nodes<'a>,
    pub(super) registers: Vec<Register>,
}

impl<'a> Clients<'a> {
    pub(super) fn new(nodes: &'a Nodes<'a>) -> Self {
        let registers_of = |table: &'static Table| {
            table.types.iter().map(move |&key_type| Register {
                key: Key { table, key_type, name: format!("register:{key_type:?}") },
                history: History::default(),
            })
        };
        Self { nodes, registers: TABLES.iter().flat_map(registers_of).collect() }
    }

    pub(super) fn write_until_over(&self, register: &Register) {
        // Spread the writers over the nodes.
        let first = self.registers.iter().take_while(|other| !std::ptr::eq(*other, register)).count();
        let servers = (0..NODES).filter(|node| register.key.table.is_served_by(*node));
        self.visit(servers.cycle().skip(first), WRITE_PAUSE_MS, |client, _| register.write(client).map(drop));
    }

    pub(super) fn read_until_over(&self, first: usize) {
        let (mut calls, mut registers) = (0_u64, self.registers.iter().cycle());
        self.visit((0..NODES).cycle().skip(first), READ_PAUSE_MS, |client, node| {
            calls += 1;
            if calls.is_multiple_of(3) {
                return self.read_two_databases(client, node);
            }
            let register = registers.find(|register| register.key.table.is_served_by(node));
            self.read(register.expect("it is a cycle"), client, node).map(drop)
        });
    }

    /// Makes calls to each of these nodes in turn until the run is over.
    fn visit(
        &self,
        turns: impl Iterator<Item = usize>,
        pause_ms: u64,
        mut call: impl FnMut(&mut Connection, usize) -> Result<(), Failure>,
    ) {
        let (schedule, pause_ms) = (self.nodes.schedule, scaled(2 * pause_ms, pause_ms));
        for node in turns.take_while(|_| !schedule.has_reached(Phase::Over)) {
            if let Ok(mut client) = self.nodes.endpoint(node).and_then(|endpoint| endpoint.connect()) {
                for _ in 0..CALLS_PER_NODE {
                    if schedule.has_reached(Phase::Over) || call(&mut client, node).is_err() {
                        break;
                    }
                    schedule.pause(pause_ms);
                }
            }
            schedule.pause(pause_ms);
        }
    }

    /// Reads a register and checks it against its writer's history.
    pub(super) fn read(
        &self,
        register: &Register,
        client: &mut Connection,
        node: usize,
    ) -> Result<u64, Failure> {
        let acknowledged = register.history.acknowledged();
        let value = register.key.read(client)?;
        self.check(register, value, acknowledged, &name(node));
        Ok(value)
    }

    /// Reads a register of `db0` and one of `db1` in one pipeline, because a node can be up to date with one
    /// and not the other.
    fn read_two_databases(&self, client: &mut Connection, node: usize) -> Result<(), Failure> {
        let mut pipeline = redis::pipe();
        let reads = ["0", "1"].map(|number| {
            let found = self.registers.iter().find(|register| register.key.table.database() == Some(number));
            let register = found.expect("the database has a register");
            pipeline.cmd("SELECT").arg(number).ignore().add_command(register.key.read_command());
            (register, register.history.acknowledged())
        });
        let replies: [Value; 2] = pipeline.query(client)?;
        for ((register, acknowledged), reply) in reads.into_iter().zip(replies) {
            self.check(register, last_number(&reply), acknowledged, &format!("a pipeline on {}", name(node)));
        }
        Ok(())
    }

    /// Panics unless a read may return `value`, if `acknowledged` was the last acknowledged write when it began.
    fn check(&self, register: &Register, value: u64, acknowledged: u64, source: &str) {
        let checked = match register.key.table.guarantee {
            Guarantee::Linearizable | Guarantee::Local(_) => register.history.check(value, acknowledged),
            Guarantee::Eventual | Guarantee::Resettable => register.history.check_written(value),
        };
        if let Err(violation) = checked {
            let violation = format!("{} through {source}: {violation}", register.key);
            // Describing the key may have to wait for a frozen node.
            self.nodes.schedule.log(&violation);
            panic!("{violation}\n{}", self.describe(&register.key));
        }
    }

    /// Describes a key and its table on all nodes.
    pub(super) fn describe(&self, key: &Key) -> String {
        let query = |node| -> Result<_, Failure> {
            let mut client = self.nodes.endpoint(node)?.connect()?;
            Ok((key.read(&mut client), ask::<Value>(&mut client, &["T.INFO", key.table.name])))
        };
        let describe = |node| format!("{} now: {:?}", name(node), query(node));
        key.table.servers(self.nodes).into_iter().map(describe).collect::<Vec<_>>().join("\n")
    }
}
