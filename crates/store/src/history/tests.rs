//! Pins the encoding of histories.

use mnemon_testkit::formats::{pin_bytes, pin_postcard};

use super::Change;
use crate::{Cause, Row, Stamp};

#[test]
fn the_encoding_is_pinned() {
    let [old, new] = [None, Some(9)].map(|expires_at| Some(Row::bytes(2, expires_at, b"key", b"value")));
    let change = Change { stamp: Stamp(1 << 56), cause: Cause::Write, old, new };
    pin_bytes("history_change", &Change::encode_all([&change]).unwrap());
    pin_postcard::<Cause>("history_cause");
    pin_postcard::<Vec<super::files::Listed>>("history_headers");
}
