//! The checks that follow the faults.

use super::clients::{Clients, Register};
use super::nodes::{NODES, Nodes, name};
use super::placements::{Guarantee, Key, TABLES, Table};
use super::requests::Failure;

/// The number of rows per table that are written once, before the faults. The next write to a register would
/// hide a loss of the table's rows, but nothing rewrites these.
const FIXED_ROWS: u64 = 6;

/// The fixed rows of a table, each with its value.
fn fixed_rows(table: &'static Table) -> impl Iterator<Item = (Key, u64)> {
    let count = if table.guarantee == Guarantee::Resettable { 0 } else { FIXED_ROWS };
    (1..=count).map(move |value| (table.key(format!("fixed:{value}")), value))
}

pub(super) fn write_fixed_rows(nodes: &Nodes<'_>) {
    for table in TABLES {
        nodes.schedule.retry(&format!("fill {}", table.name), || {
            let mut client = nodes.endpoint(table.servers(nodes)[0])?.connect()?;
            fixed_rows(table).try_for_each(|(key, value)| key.write(&mut client, value))
        });
    }
    // An eventual write is safe from a kill only when it has been replicated.
    let eventual = TABLES.iter().filter(|table| table.guarantee == Guarantee::Eventual);
    eventual.for_each(|table| has_fixed_rows(nodes, table));
}

/// Waits until every register has had a new write acknowledged.
pub(super) fn writers_continue(clients: &Clients<'_>) {
    let sent: Vec<u64> = clients.registers.iter().map(|register| register.history.sent()).collect();
    for (Register { key, history }, sent) in clients.registers.iter().zip(sent) {
        clients.nodes.schedule.retry(&format!("write {key}"), || {
            (history.acknowledged() > sent).then_some(()).ok_or("no write was acknowledged after the faults")
        });
    }
}

/// Checks that every node can write every table and read its fixed rows. The clients may be running.
pub(super) fn every_node_serves_every_table(nodes: &Nodes<'_>) {
    for table in TABLES {
        let key = table.key("probe".to_owned());
        for node in table.servers(nodes) {
            let what = format!("write {key} through {}", name(node));
            nodes.schedule.retry(&what, || key.write(&mut nodes.endpoint(node)?.connect()?, 1));
        }
        has_fixed_rows(nodes, table);
    }
}

/// Checks every table through every node. The clients must have stopped.
pub(super) fn after_faults(clients: &Clients<'_>) {
    let nodes = clients.nodes;
    drop(nodes.exclude_faults());
    for register in &clients.registers {
        let key = &register.key;
        agrees(clients, register, None);
        for node in key.table.servers(nodes) {
            let what = format!("write {key} through {}", name(node));
            let value = nodes.schedule.retry(&what, || register.write(&mut nodes.endpoint(node)?.connect()?));
            agrees(clients, register, Some(value));
        }
    }
    TABLES.iter().for_each(|table| has_fixed_rows(nodes, table));
    nodes.schedule.log("all tables are intact");
}

/// Checks that all nodes return the same value for a register, which must be `expected` if that is given.
fn agrees(clients: &Clients<'_>, register: &Register, expected: Option<u64>) {
    let (nodes, key) = (clients.nodes, &register.key);
    let read = |node| clients.read(register, &mut nodes.endpoint(node)?.connect()?, node);
    nodes.schedule.retry(&format!("read the same value of {key} through all nodes"), || {
        let values: Result<Vec<u64>, Failure> = key.table.servers(nodes).into_iter().map(read).collect();
        let values = values.map_err(|cause| cause.to_string())?;
        let expected = expected.unwrap_or(values[0]);
        if values.iter().all(|value| *value == expected) {
            return Ok(());
        }
        let difference = format!("the nodes return {values:?} instead of {expected}");
        assert!(key.table.guarantee == Guarantee::Eventual, "{key}: {difference}\n{}", clients.describe(key));
        Err(difference)
    });
}

fn has_fixed_rows(nodes: &Nodes<'_>, table: &'static Table) {
    let expected: Vec<u64> = fixed_rows(table).map(|(_, value)| value).collect();
    for node in table.servers(nodes) {
        let what = format!("read the fixed rows of {} through {}", table.name, name(node));
        let read = || -> Result<Vec<u64>, Failure> {
            let mut client = nodes.endpoint(node)?.connect()?;
            fixed_rows(table).map(|(key, _)| key.read(&mut client)).collect()
        };
        nodes.schedule.retry(&what, || {
            let values = read().map_err(|cause| cause.to_string())?;
            if values == expected {
                return Ok(());
            }
            let difference = format!("they have the values {values:?}, where 0 is a missing row");
            assert!(table.guarantee == Guarantee::Eventual, "cannot {what}: {difference}");
            Err(difference)
        });
    }
}

/// Checks the logs, because a supervisor restarts a task that has panicked. The nodes must have been stopped.
pub(super) fn no_node_has_panicked(nodes: &Nodes<'_>) {
    for file in (0..NODES).map(|node| nodes.log_file(node)).filter(|file| file.exists()) {
        let log = std::fs::read_to_string(&file).expect("the log was saved");
        let line = log.lines().find(|line| line.contains("panicked"));
        assert_eq!(line, None, "{}", file.display());
    }
}
