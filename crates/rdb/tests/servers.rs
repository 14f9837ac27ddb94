//! RDB files saved by real servers.

use std::collections::BTreeMap;

use mnemon_rdb::{Item, RdbError, Snapshot, Value, dump, restore};
use mnemon_store::Collection;
use mnemon_store::collection::{CollectionType, End, Hash, List, Set, SortedSet, StreamId};

/// Files with the same keys.
const FILES: [(&str, &[u8]); 3] = [
    ("Redis 7.0", include_bytes!("data/redis-7.0.rdb")),
    ("Redis 8.6", include_bytes!("data/redis-8.6.rdb")),
    ("Valkey 9.0", include_bytes!("data/valkey-9.0.rdb")),
];

/// Files with the value types that these servers have added since Redis 7.0.
const REDIS_TYPES: &[u8] = include_bytes!("data/redis-8.8-types.rdb");
const VALKEY_TYPES: &[u8] = include_bytes!("data/valkey-9.1-types.rdb");

type Keys = BTreeMap<(u64, String), (Option<u64>, Vec<u8>)>;

fn read(file: &[u8]) -> Result<Keys, RdbError> {
    let (mut snapshot, mut database, mut keys) = (Snapshot::open(file)?, 0, Keys::new());
    while let Some(item) = snapshot.next_item()? {
        match item {
            Item::Database(number) => database = number,
            Item::Key { key, expires_at_ms, payload } => {
                keys.insert(
                    (database, String::from_utf8(key).expect("names are texts")),
                    (expires_at_ms, payload),
                );
            }
            _ => {}
        }
    }
    Ok(keys)
}

fn list(elements: &[&str]) -> Value {
    let mut list = List::default();
    elements.iter().for_each(|element| list.push(End::Last, element.as_bytes()));
    Value::Collection(list.into_collection())
}

fn set(members: &[&str]) -> Value {
    let mut set = Set::default();
    for member in members {
        set.insert(member.as_bytes());
    }
    Value::Collection(set.into_collection())
}

fn hash(fields: &[(&str, &str)]) -> Value {
    let mut hash = Hash::default();
    for (field, value) in fields {
        hash.insert(field.as_bytes(), value.as_bytes());
    }
    Value::Collection(hash.into_collection())
}

fn sorted_set(members: &[(&str, f64)]) -> Value {
    let mut set = SortedSet::default();
    for (member, score) in members {
        set.insert(member.as_bytes(), *score);
    }
    Value::Collection(set.into_collection())
}

/// Normalizes the arbitrary order of sets and hashes.
fn sorted(value: &Value) -> Value {
    match value {
        Value::Collection(Collection::Set(members)) => {
            let members: Vec<_> = members.iter().collect();
            let mut members: Vec<&str> =
                members.iter().map(|member| str::from_utf8(member).expect("a text")).collect();
            members.sort_unstable();
            set(&members)
        }
        Value::Collection(Collection::Hash(fields)) => {
            let text = |bytes| str::from_utf8(bytes).expect("a text");
            let mut fields: Vec<_> =
                fields.iter().map(|element| (text(element.field()), text(element.value()))).collect();
            fields.sort_unstable();
            hash(&fields)
        }
        other => other.clone(),
    }
}

#[test]
fn files_of_all_servers_have_the_same_keys() {
    let long: Vec<&str> = "a 0 1 2 3 4 5 6 7 8".split(' ').chain([&*"x".repeat(40).leak(), "b"]).collect();
    let huge = "y".repeat(9_000);
    let expected = [
        ("bytes", Value::String(b"\x00\xff\r\n".to_vec())),
        ("expiring", Value::String(b"x".to_vec())),
        ("hash-long", hash(&[("f", "v"), ("n", "7"), ("o", "w"), ("p", "-8")])),
        ("hash-short", hash(&[("f", "v"), ("n", "7")])),
        ("list-huge", list(&[&huge, "small"])),
        ("list-long", list(&long)),
        ("list-short", list(&["1", "two", "-3"])),
        ("long", Value::String(b"abcd".repeat(100))),
        ("number", Value::String(b"-70000".to_vec())),
        ("set-long", set(&["5", "a", "b", "c", "d"])),
        ("set-of-numbers", set(&["-2", "1", "70000"])),
        ("set-short", set(&["2", "a"])),
        ("zset-long", sorted_set(&[("d", f64::NEG_INFINITY), ("b", -2.5), ("a", 1.0), ("c", f64::INFINITY)])),
        ("zset-short", sorted_set(&[("b", -2.5), ("a", 1.0)])),
    ];
    for (server, file) in FILES {
        let keys = read(file).unwrap();
        for (name, value) in &expected {
            let (expires_at_ms, payload) = &keys[&(0, (*name).to_owned())];
            assert_eq!(sorted(&restore(payload).unwrap()), *value, "{server}: {name}");
            assert_eq!(
                *expires_at_ms,
                (*name == "expiring").then_some(4_102_444_800_000),
                "{server}: {name}"
            );
        }
        assert!(keys.contains_key(&(2, "elsewhere".to_owned())), "{server}");
        assert_eq!(keys.len(), expected.len() + 2, "{server}");
    }
}

#[test]
fn streams_of_all_servers_have_their_groups() {
    let id = |ms, sequence| StreamId { ms, sequence };
    for (server, file) in FILES {
        let payload = &read(file).unwrap()[&(0, "stream".to_owned())].1;
        let Value::Collection(Collection::Stream(stream)) = restore(payload).unwrap() else {
            panic!("{server}: no stream");
        };
        let ids: Vec<_> = stream.range(StreamId::MIN..=StreamId::MAX).map(|entry| entry.id()).collect();
        assert_eq!(ids, [id(1, 1), id(3, 1), id(4, 1), id(5, 1), id(9, 9)], "{server}");
        let last: Vec<&[u8]> = stream.get(id(9, 9)).unwrap().fields().collect();
        assert_eq!(last, [&b"other"[..], b"field", b"m", b"-1000"], "{server}");
        let facts = stream.facts();
        assert_eq!((facts.last, facts.last_deleted, facts.added), (id(9, 9), id(2, 1), 6), "{server}");
        let group = stream.group(b"group").unwrap();
        let pending: Vec<_> =
            group.pending().iter().map(|(id, pending)| (*id, &*pending.consumer, pending.count)).collect();
        assert_eq!(pending, [(id(3, 1), &b"ann"[..], 1), (id(4, 1), b"bob", 1)], "{server}");
        assert_eq!((group.last, group.consumers().len()), (id(4, 1), 2), "{server}");
        // A stream that this crate dumps can be restored by it.
        let again = restore(&dump(&Value::Collection(Collection::Stream(stream.clone())))).unwrap();
        assert_eq!(again, Value::Collection(Collection::Stream(stream)), "{server}");
    }
}

#[test]
fn a_file_that_is_cut_off_or_changed_is_refused() {
    for (server, file) in FILES {
        for length in 0..file.len() {
            assert!(read(&file[..length]).is_err(), "{server} at {length}");
        }
        let mut changed = file.to_vec();
        let middle = changed.len() / 2;
        changed[middle] ^= 1;
        assert!(read(&changed).is_err(), "{server}");
    }
}

#[test]
fn damaged_values_are_refused_whatever_is_damaged() {
    for (server, file) in FILES {
        for ((_, key), (_, payload)) in read(file).unwrap() {
            for place in 0..payload.len() {
                let mut changed = payload.clone();
                changed[place] ^= 0x55;
                assert!(matches!(restore(&changed), Err(RdbError::Checksum)), "{server}: {key} at {place}");
            }
        }
    }
}

#[test]
fn every_value_of_the_newest_servers_is_restored_or_unsupported() {
    for (file, expected) in [
        (REDIS_TYPES, ["hash hash-long plain produced stream", "array array-inserted array-ring"]),
        (VALKEY_TYPES, ["hash hash-long plain stream", ""]),
    ] {
        let (mut restored, mut unsupported) = (Vec::new(), Vec::new());
        for ((_, key), (_, payload)) in read(file).unwrap() {
            match restore(&payload) {
                Ok(_) => restored.push(key),
                Err(RdbError::Unsupported(_)) => unsupported.push(key),
                Err(cause) => panic!("{key}: {cause}"),
            }
        }
        assert_eq!([restored.join(" "), unsupported.join(" ")], expected);
    }
}

#[test]
fn a_stream_entry_released_by_xnack_stays_pending() {
    let value = restore(&read(REDIS_TYPES).unwrap()[&(0, "stream".to_owned())].1).unwrap();
    assert_eq!(restore(&dump(&value)).unwrap(), value);
    let Value::Collection(Collection::Stream(stream)) = value else { panic!("no stream") };
    let group = stream.group(b"group").unwrap();
    let pending: Vec<_> = group.pending().iter().map(|(id, pending)| (id.ms, &*pending.consumer)).collect();
    assert_eq!(pending, [(1, &b"ann"[..]), (2, &b""[..])]);
}

#[test]
fn module_metadata_is_reported_and_its_key_keeps_the_expiry_time() {
    let file = b"REDIS0014\xfc\x07\0\0\0\0\0\0\0\xf3\x01name\x02\x09\0\0\x01k\x01v";
    let mut snapshot = Snapshot::open(&file[..]).unwrap();
    assert_eq!(snapshot.next_item().unwrap(), Some(Item::Module));
    assert!(matches!(snapshot.next_item(), Ok(Some(Item::Key { expires_at_ms: Some(7), .. }))));
}

#[test]
fn a_valkey_snapshot_taken_during_a_slot_migration_is_refused() {
    assert!(matches!(read(b"VALKEY080\xf3"), Err(RdbError::Unsupported(_))));
}
