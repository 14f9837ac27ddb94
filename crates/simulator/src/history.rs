//! The record of all client calls, from which the invariants judge the data.

use std::cell::{Cell, Ref, RefCell};
use std::fmt;

use crate::invariants::backups::Backup;
use crate::invariants::balances::{Audit, Transfer};
use crate::invariants::connection_order::Pipeline;
use crate::machine;
use crate::tables::Table;
use crate::timeline::{self, Moment};

/// One request and its reply.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) table: String,
    pub(crate) era: usize,
    /// The machine whose node received it.
    pub(crate) node: usize,
    pub(crate) key: String,
    pub(crate) start: Moment,
    pub(crate) end: Moment,
    pub(crate) action: Action,
    pub(crate) outcome: Outcome,
}

/// The kind and result of a call. Results are meaningful only if it succeeded. Written values are unique within a run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Action {
    /// Writes a row under a new key.
    Insert,
    /// Sets a register.
    Write(u64),
    /// Reads a register.
    Read(Option<u64>),
    /// Adds one to a counter, and returns its new value.
    Increment(u64),
    /// Reads a counter.
    Count(u64),
    /// Appends to and reads lists, atomically.
    Transaction(Vec<ListAccess>),
    /// Adds a value to a queue.
    Push(u64),
    /// Waits for a value of a queue, and removes it.
    Pop(Option<u64>),
    /// Reads the values that remain in a queue.
    Remainder(Vec<u64>),
    /// Writes a row with this TTL in milliseconds, under a new key.
    Expire(u64),
    /// Checks whether a row with a TTL exists.
    Exists(bool),
    /// Returns a cached or a loaded value.
    Fetch(u64),
    /// Loads this value for a fetch. The call starts when the loader does.
    Load(u64),
    /// Overwrites or deletes a cached value.
    Invalidate,
}

/// A part of a transaction, with the number of its list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ListAccess {
    Append(usize, u64),
    Read(usize, Vec<u64>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Outcome {
    Done,
    /// The call had no effect. Holds the error.
    Refused(String),
    /// The call may have taken effect, or may do so later. Holds the error.
    Unknown(String),
}

impl Call {
    pub(crate) fn is_done(&self) -> bool {
        self.outcome == Outcome::Done
    }

    pub(crate) fn is_refused(&self) -> bool {
        matches!(self.outcome, Outcome::Refused(_))
    }

    /// Whether the call succeeded before `later` began.
    pub(crate) fn precedes(&self, later: &Self) -> bool {
        self.is_done() && self.end < later.start
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { action, key, start, end, outcome, .. } = self;
        write!(f, "[{action:?} of {key} via {} from {start} to {end}: {outcome:?}]", machine::name(self.node))
    }
}

#[derive(Default)]
pub(crate) struct History {
    calls: RefCell<Vec<Call>>,
    pub(crate) backups: RefCell<Vec<Backup>>,
    pub(crate) transfers: RefCell<Vec<Transfer>>,
    pub(crate) audits: RefCell<Vec<Audit>>,
    pub(crate) pipelines: RefCell<Vec<Pipeline>>,
    last_value: Cell<u64>,
}

impl History {
    /// Returns a number that no other call writes.
    pub(crate) fn new_value(&self) -> u64 {
        self.last_value.update(|value| value + 1);
        self.last_value.get()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.calls.borrow().is_empty()
    }

    pub(crate) fn record(&self, call: Call) {
        timeline::trace((&call.table, call.node, &call.key, &call.action, &call.outcome));
        self.calls.borrow_mut().push(call);
    }

    /// All calls, in the order in which they ended.
    pub(crate) fn calls(&self) -> Ref<'_, Vec<Call>> {
        self.calls.borrow()
    }

    /// The calls on each key of a table, in its eventual or its strong eras. A call that succeeded after the
    /// end of its era is given an unknown outcome.
    pub(crate) fn by_key(&self, table: &Table, is_eventual: bool) -> Vec<Vec<Call>> {
        let mut keys = std::collections::BTreeMap::<String, Vec<Call>>::new();
        let eras = table.eras.borrow();
        for call in self.calls().iter().filter(|call| call.table == table.name) {
            let (era, mut call) = (eras[call.era], call.clone());
            if call.is_done() && call.end > era.until {
                call.outcome = Outcome::Unknown("the table was reset".to_owned());
            }
            if era.is_eventual == is_eventual {
                keys.entry(call.key.clone()).or_default().push(call);
            }
        }
        keys.into_values().collect()
    }
}

#[cfg(test)]
impl Call {
    /// A successful call between two times, for tests of the invariants.
    pub(crate) fn done(start_ms: u64, end_ms: u64, action: Action) -> Self {
        let (start, end, outcome) = (Moment::at(start_ms), Moment::at(end_ms), Outcome::Done);
        Self { table: String::new(), era: 0, node: 0, key: String::new(), start, end, action, outcome }
    }

    pub(crate) fn refused(self) -> Self {
        Self { outcome: Outcome::Refused(String::new()), ..self }
    }

    pub(crate) fn unknown(self) -> Self {
        Self { outcome: Outcome::Unknown(String::new()), ..self }
    }
}
