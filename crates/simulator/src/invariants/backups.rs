//! If a row of a strong replicated table is in a cluster backup, so is every such row that was acknowledged before
//! its write began, or before the backup began. `scripts/backup_pause.rs` checks the pause of the writers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use mnemon_backup::{BackupReader, Entry, Part, Value, table_of_label, traverse};
use mnemon_disc::volume::Volume;
use mnemon_table::schema::Placement;
use mnemon_term::TermRef;

use super::Invariant;
use super::balances::Audit;
use super::durability::must_exist;
use crate::cluster::Cluster;
use crate::history::{Action, Call};
use crate::timeline::{self, Moment};
use crate::workloads::bank::{Balances, Bank};

/// The contents of a cluster backup.
pub(crate) struct Backup {
    name: String,
    began: Moment,
    ended: Moment,
    /// The keys of each table that must be consistent with the others.
    keys: BTreeMap<String, BTreeSet<String>>,
}

impl Backup {
    /// Reads a backup that has just been taken. Returns `None` if the machine's disk has been wiped since.
    pub(crate) fn read(cluster: &Cluster, node: usize, name: String, began: Moment) -> Option<Self> {
        let open =
            || cluster.nodes[node].machine.disk.read(Path::new(&format!("/data/backups/{name}.backup")));
        let (schemas, rows) = open().ok().zip(open().ok())?;
        let mut reader = BackupReader::open(&name, schemas).expect("the backup is intact");
        let mut keys = BTreeMap::new();
        if reader.coverage().missing.is_empty() {
            // A table that is absent from a complete backup counts as empty.
            let is_absent =
                |name: &String| reader.header().meta.tables.iter().all(|label| table_of_label(label) != name);
            // A node takes its local tables with it when it leaves, which is some time before its process ends.
            let has_left = |home: usize| cluster.nodes[home].may_be_removed.get();
            let tables = cluster.tables.iter().filter(|table| !table.home().is_some_and(has_left));
            let absent = tables.map(|table| table.name.clone()).filter(is_absent);
            keys.extend(absent.map(|name| (name, BTreeSet::new())));
        }
        while let Some(part) = reader.next_part().expect("the backup is intact") {
            if let Part::Table(table) = part
                && *table.schema.placement() != Placement::Local
                && !table.schema.is_eventual()
            {
                keys.insert(table.name().to_owned(), BTreeSet::new());
            }
        }
        let mut banks = BTreeMap::<Bank, Balances>::new();
        let traversed =
            traverse(BackupReader::open(&name, rows).expect("the backup is intact"), |table, entry| {
                let key = match entry {
                    Entry::Value { key, .. } => key,
                    Entry::Record { record, .. } if let Some(TermRef::Binary(key)) = record.iter().next() => {
                        key
                    }
                    _ => unreachable!("all keys are strings"),
                };
                let position = cluster.tables.iter().position(|known| known.name == table.name());
                if let Some((bank, account)) = position.and_then(|table| Bank::account(table, key)) {
                    banks.entry(bank).or_default()[account] +=
                        balance(&entry).expect("an account has a balance");
                }
                let is_new = keys
                    .get_mut(table.name())
                    .is_none_or(|keys| keys.insert(String::from_utf8_lossy(key).into_owned()));
                assert!(is_new, "{name} has a row of {} twice", table.name());
                Ok(())
            });
        traversed.expect("the rows match their schemas");
        banks.retain(|bank, _| {
            bank.tables.iter().all(|(table, _)| keys.contains_key(&cluster.tables[*table].name))
        });
        let ended = timeline::now();
        let audit =
            |(bank, balances)| Audit { bank, auditor: name.clone(), balances, start: began, end: ended };
        cluster.history.audits.borrow_mut().extend(banks.into_iter().map(audit));
        Some(Self { name, began, ended, keys })
    }

    /// Whether the backup has the row that a call has inserted, or `None` if that is not checked.
    fn has(&self, call: &Call) -> Option<bool> {
        self.keys
            .get(&call.table)
            .filter(|_| call.action == Action::Insert)
            .map(|keys| keys.contains(&call.key))
    }
}

fn balance(account: &Entry<'_>) -> Option<i64> {
    match account {
        Entry::Value { value: Value::Bytes(text), .. } => std::str::from_utf8(text).ok()?.parse().ok(),
        Entry::Record { record, .. } => record.get(1)?.as_int(),
        _ => None,
    }
}

pub(super) fn check(cluster: &Cluster) {
    let calls = cluster.history.calls();
    for backup in cluster.history.backups.borrow().iter() {
        let included = calls.iter().filter(|call| backup.has(call) == Some(true));
        let instant = included.map(|call| call.start).fold(backup.began, Moment::max);
        for table in &cluster.tables {
            let mut resets = table.resets.borrow().clone();
            resets.retain(|reset| reset.start < backup.ended);
            let is_wrong = |call: &&Call| match backup.has(call) {
                Some(true) => call.is_refused(),
                Some(false) => call.end < instant && must_exist(call, &resets) == Some(true),
                None => false,
            };
            if let Some(call) = calls.iter().filter(|call| call.table == table.name).find(is_wrong) {
                let state = if call.is_refused() { "has" } else { "lacks" };
                Invariant::Backups.violated(
                    Some(table),
                    format!("{}, taken at {instant} or later, {state} {call}", backup.name),
                );
            }
        }
    }
}
