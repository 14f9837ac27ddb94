//! Operations on the expiry times of hash fields. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::op::{Bytes, ExpireWhen, own_all};

/// An operation on the expiry times of a hash's fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FieldExpiryStep<'a> {
    /// Sets expiry times. Outcome: `Integers`, one per field: `None` if it is absent, 0 if the condition does not
    /// hold, 1 if the time was set, and 2 if the field was deleted because the time has passed.
    Set {
        /// The fields.
        #[serde(borrow, serialize_with = "encoding::list")]
        fields: Vec<Bytes<'a>>,
        /// The time, in milliseconds since the epoch.
        at_ms: u64,
        /// The condition on each field.
        when: ExpireWhen,
    },
    /// Removes expiry times. Outcome: `Integers`, one per field: `None` if it is absent, -1 if it had no expiry
    /// time, and otherwise 1.
    Persist(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Removes expired fields, earliest first. Outcome: `Int`, the number removed.
    Purge {
        /// The maximum number of fields.
        limit: u32,
    },
}

impl FieldExpiryStep<'_> {
    pub(crate) fn into_owned(self) -> FieldExpiryStep<'static> {
        match self {
            Self::Set { fields, at_ms, when } => {
                FieldExpiryStep::Set { fields: own_all(fields), at_ms, when }
            }
            Self::Persist(fields) => FieldExpiryStep::Persist(own_all(fields)),
            Self::Purge { limit } => FieldExpiryStep::Purge { limit },
        }
    }
}
