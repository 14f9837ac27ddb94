//! Owned operations, which can outlive the request they were parsed from.

use std::borrow::Cow;

use super::{Bytes, Op};

pub(crate) fn own(bytes: Bytes<'_>) -> Bytes<'static> {
    Cow::Owned(bytes.into_owned())
}

pub(crate) fn own_all(list: Vec<Bytes<'_>>) -> Vec<Bytes<'static>> {
    list.into_iter().map(own).collect()
}

impl Op<'_> {
    /// Converts the operation into one that owns its bytes.
    #[must_use]
    pub fn into_owned(self) -> Op<'static> {
        match self {
            Self::Get { key } => Op::Get { key: own(key) },
            Self::Put { key, body, expiry, when, over_bytes_only } => {
                Op::Put { key: own(key), body: own(body), expiry, when, over_bytes_only }
            }
            Self::Delete { key, cause, version } => Op::Delete { key: own(key), cause, version },
            Self::DeleteObject { key, body } => Op::DeleteObject { key: own(key), body: own(body) },
            Self::Counter { key, attribute, by, initial, expires_at } => {
                Op::Counter { key: own(key), attribute, by, initial: initial.map(own), expires_at }
            }
            Self::BoundedCounter { key, attribute, by, initial, expires_at, min, max } => {
                let (key, initial) = (own(key), initial.map(own));
                Op::BoundedCounter { key, attribute, by, initial, expires_at, min, max }
            }
            Self::ExpireAt { key, at_ms, when } => Op::ExpireAt { key: own(key), at_ms, when },
            Self::Increment { key, by } => Op::Increment { key: own(key), by },
            Self::IncrementFloat { key, by } => Op::IncrementFloat { key: own(key), by: own(by) },
            Self::Append { key, tail } => Op::Append { key: own(key), tail: own(tail) },
            Self::FieldPut { key, fields, when } => {
                let fields = fields.into_iter().map(|(field, value)| (own(field), own(value))).collect();
                Op::FieldPut { key: own(key), fields, when }
            }
            Self::FieldDelete { key, fields } => Op::FieldDelete { key: own(key), fields: own_all(fields) },
            Self::FieldIncrement { key, field, by } => {
                Op::FieldIncrement { key: own(key), field: own(field), by }
            }
            Self::FieldIncrementFloat { key, field, by } => {
                Op::FieldIncrementFloat { key: own(key), field: own(field), by: own(by) }
            }
            Self::Clear => Op::Clear,
            Self::SetRange { key, offset, part } => Op::SetRange { key: own(key), offset, part: own(part) },
            Self::Bits { key, steps } => Op::Bits { key: own(key), steps },
            Self::PutCollection { key, collection, expiry } => {
                Op::PutCollection { key: own(key), collection, expiry }
            }
            Self::Assemble { key, length } => Op::Assemble { key: own(key), length },
            Self::Reinsert { key, planned } => Op::Reinsert { key: own(key), planned },
            Self::ChangeFieldExpiry { key, step } => {
                Op::ChangeFieldExpiry { key: own(key), step: step.into_owned() }
            }
            Self::Named { event, op } => Op::Named { event, op: Box::new(op.into_owned()) },
            Self::Count => Op::Count,
            Self::Swap { with } => Op::Swap { with },
            Self::ChangeList { key, step } => Op::ChangeList { key: own(key), step: step.into_owned() },
            Self::ChangeStream { key, step } => {
                Op::ChangeStream { key: own(key), step: Box::new(step.into_owned()) }
            }
            Self::ChangeSet { key, step } => Op::ChangeSet { key: own(key), step: step.into_owned() },
            Self::ChangeSortedSet { key, step } => {
                Op::ChangeSortedSet { key: own(key), step: step.into_owned() }
            }
        }
    }
}
