//! Reads a backup created by Mnesia item by item, as well as damaged copies of it.

use std::collections::BTreeMap;

use mnemon_mnesia::{Backup, Change, Definition, MnesiaError};
use mnemon_table::schema::{Kind, Storage};
use mnemon_term::{Record, Term};

/// Created by `fixtures/backup.escript`.
const TABLES: &[u8] = include_bytes!("../fixtures/tables.backup");

fn definition(name: &str) -> Definition {
    let backup = Backup::open(TABLES).expect("it is a backup");
    backup.tables().iter().find(|table| table.name == name).expect("it has the table").clone()
}

#[test]
fn definitions_are_translated() {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let users = definition("users");
    assert_eq!((users.kind, users.storage), (Kind::Set, Storage::Disc));
    assert_eq!(
        (users.attributes, users.indexes),
        (names(&["id", "name", "age", "info"]), names(&["name", "age"]))
    );
    assert_eq!((users.base, users.unsupported), (None, vec![]));
    assert_eq!((definition("visits").kind, definition("prices").storage), (Kind::Bag, Storage::DiscOnly));
    let ranks = definition("ranks");
    assert_eq!((ranks.kind, ranks.storage), (Kind::OrderedSet, Storage::Ram));
    assert_eq!((ranks.load_order, ranks.is_read_only), (7, true));
    let orders = definition("orders");
    assert_eq!(orders.unsupported.len(), 2);
    assert!(orders.properties.contains_key(&Term::atom("user_properties")));
    assert_eq!(definition("orders_frag3").base.as_deref(), Some("orders"));
}

#[test]
fn replaying_items_yields_the_state_at_backup_start() {
    let mut backup = Backup::open(TABLES).unwrap();
    let mut visits: BTreeMap<Term, Vec<Record>> = BTreeMap::new();
    let (mut refused, mut number) = (Vec::new(), 0);
    while let Some(item) = backup.next_item().unwrap() {
        number += 1;
        assert_eq!(item.number, number);
        let is_visit = backup.tables()[item.table].name == "visits";
        match item.change {
            Change::Write(record) if is_visit => {
                let key = record.as_ref().key().unwrap().to_term().unwrap();
                visits.entry(key).or_default().push(record);
            }
            Change::Delete(key) if is_visit => drop(visits.remove(&key)),
            Change::Unsupported { attribute, cause, .. } => refused.push((attribute, cause)),
            _ => {}
        }
    }
    assert_eq!(backup.offset(), TABLES.len() as u64);
    // User 21 and an extra record of user 1 were added after the backup began.
    assert_eq!(visits.len(), 20);
    assert_eq!(visits.values().map(Vec::len).sum::<usize>(), 30);
    assert!(refused.is_empty(), "{refused:?}");
}

/// Reads the whole backup and returns the number of items.
fn read(bytes: &[u8]) -> Result<u64, MnesiaError> {
    let mut backup = Backup::open(bytes)?;
    let mut count = 0;
    while backup.next_item()?.is_some() {
        count += 1;
    }
    Ok(count)
}

#[test]
fn truncation_is_reported_except_at_record_boundaries() {
    let whole = read(TABLES).unwrap();
    let mut ends = 0;
    for end in 0..TABLES.len() {
        match read(&TABLES[..end]) {
            Ok(count) => {
                assert!(count < whole);
                ends += 1;
            }
            Err(MnesiaError::Truncated { offset }) => assert_eq!(offset, end as u64),
            Err(MnesiaError::NotBackup(_)) => assert!(end <= 8, "{end}"),
            Err(other) => panic!("cut at {end}: {other}"),
        }
    }
    // The file can end cleanly after each table and each record.
    assert!(ends as u64 > whole);
}

#[test]
fn damaged_byte_never_panics() {
    for place in 0..TABLES.len() {
        // A short run damages every byte once, and uses the masks in turn.
        for sign in [0x01, 0x80, 0xFF].into_iter().cycle().skip(place % 3).take(mnemon_testkit::scaled(1, 3))
        {
            let mut bytes = TABLES.to_vec();
            bytes[place] ^= sign;
            // Any result is acceptable, because a changed byte in a name or number is still valid.
            drop(read(&bytes));
        }
    }
}
