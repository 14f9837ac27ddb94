//! Fuzz target for serialised Redis values.

use mnemon_rdb::{Item, Snapshot, dump, restore};

/// Treats the input as a type byte and a value: the `DUMP` format without version and checksum.
///
/// Checks that the end of a valid value is found without decoding it, and that the value round-trips.
///
/// # Panics
/// Panics if a check fails.
pub fn redis_value(bytes: &[u8]) {
    let Some((kind, value)) = bytes.split_first() else { return };
    for head in ["REDIS0013", "VALKEY080"] {
        // A file with one key, and no checksum.
        let file = [head.as_bytes(), &[*kind, 1, b'k'], value, &[255], &[0; 8]].concat();
        let Ok(mut snapshot) = Snapshot::open(&*file) else { panic!("the valid header {head} was rejected") };
        let Ok(Some(Item::Key { payload, .. })) = snapshot.next_item() else { continue };
        let is_whole = matches!(snapshot.next_item(), Ok(None));
        let Ok(value) = restore(&payload) else { continue };
        assert!(!is_whole || payload.starts_with(bytes), "the payload must contain the whole value");
        let again = restore(&dump(&value)).expect("a decoded value must round-trip");
        assert_eq!(dump(&again).len(), dump(&value).len());
    }
}
