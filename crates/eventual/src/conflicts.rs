//! Conflicts: writes that were overwritten by later concurrent writes. Of the two nodes, the one that receives
//! the other's write first records the conflict. If their messages cross, both record it.

use std::collections::VecDeque;

use mnemon_store::{Conflict, Conflicts};

use crate::hybrid_clock::HybridTimestamp;

/// Number of conflicts listed per table.
const MAX_LISTED_CONFLICTS: usize = 100;
/// Maximum size of their keys and element names. The latest conflict is listed whatever its size.
const MAX_LISTED_BYTES: usize = 1 << 20;
/// Maximum length of a losing value that is retained.
const MAX_CONFLICT_VALUE_BYTES: usize = 1024;

/// A part of a key that lost a conflict.
pub(crate) struct LostWrite {
    pub(crate) element: Option<Box<[u8]>>,
    pub(crate) value: Option<Box<[u8]>>,
    pub(crate) timestamp: HybridTimestamp,
}

impl LostWrite {
    pub(crate) fn new(element: Option<&[u8]>, value: Option<&[u8]>, timestamp: HybridTimestamp) -> Self {
        let value = value.filter(|value| value.len() <= MAX_CONFLICT_VALUE_BYTES);
        Self { element: element.map(Box::from), value: value.map(Box::from), timestamp }
    }
}

/// The conflicts of one table.
#[derive(Default)]
pub(crate) struct LostWrites {
    count: u64,
    latest: VecDeque<Conflict>,
}

impl LostWrites {
    pub(crate) fn note(
        &mut self,
        key: &[u8],
        node: &str,
        LostWrite { element, value, timestamp }: LostWrite,
    ) {
        self.count += 1;
        let mut bytes = 0;
        let fitting = self.latest.iter().take(MAX_LISTED_CONFLICTS - 1).take_while(|conflict| {
            bytes += conflict.key.len() + conflict.element.as_ref().map_or(0, |element| element.len());
            bytes <= MAX_LISTED_BYTES
        });
        self.latest.truncate(fitting.count());
        let (key, node, time_ms) = (key.into(), node.to_owned(), timestamp.time_ms());
        self.latest.push_front(Conflict { key, element, value, node, time_ms });
    }

    pub(crate) fn listed(&self) -> Conflicts {
        Conflicts { count: self.count, latest: self.latest.iter().cloned().collect() }
    }
}
