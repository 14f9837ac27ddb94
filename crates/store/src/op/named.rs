//! Decodes the operation inside [`Op::Named`], without letting the input choose the depth of the recursion.

use std::cell::Cell;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::Op;

thread_local! {
    /// Set while this thread is in [`deserialize`]. Serde passes no state to a nested value.
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn deserialize<'de: 'a, 'a, D: Deserializer<'de>>(from: D) -> Result<Box<Op<'a>>, D::Error> {
    if IS_INSIDE.replace(true) {
        return Err(D::Error::custom("a named operation contains another"));
    }
    let op = Op::deserialize(from);
    IS_INSIDE.set(false);
    op.map(Box::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_operation_inside_another_is_not_decoded() {
        let named = |op| Op::Named { event: None, op: Box::new(op) };
        let once = named(Op::Increment { key: b"k"[..].into(), by: 1 });
        let twice = postcard::to_vec(&named(once.clone())).unwrap();
        assert!(postcard::from_bytes::<Op<'_>>(&twice).is_err());
        assert_eq!(postcard::from_bytes::<Op<'_>>(&postcard::to_vec(&once).unwrap()).unwrap(), once);
    }
}
