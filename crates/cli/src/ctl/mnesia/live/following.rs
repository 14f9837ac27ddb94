//! Applies the changes made to the Erlang node's tables after they were copied.
//!
//! The subscription starts before the backup, so some changes are applied twice. This is harmless: the
//! changes of a key arrive in order, and the last ones bring its records to the source's state.

use std::time::Duration;

use indicatif::ProgressBar;
use mnemon_mnesia::{Change, Event, Events};
use mnemon_table::schema::Kind;

use super::changes::Changes;
use super::node::ErlangNode;
use super::spool::{Next, Spool};
use crate::ctl::left_out::SkippedItems;
use crate::ctl::mnesia::MnesiaImport;
use crate::ctl::mnesia::check::unsupported;
use crate::ctl::mnesia::plan::Plan;
use crate::error::CliError;
use crate::operator::Target;
use crate::progress::print_caught_up;
use crate::stop::Stop;

/// How long to wait for a change before checking for a stop request.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Changes between updates of the progress bar.
const PROGRESS_STEP: u64 = 1_024;
/// Pending changes are sent when there are this many.
const SEND_COUNT: u64 = 10_000;
/// Pending changes are sent when they reach this total size.
const SEND_BYTES: usize = 8 << 20;

/// Counts of the changes to one table.
#[derive(Clone, Copy, Default)]
pub(super) struct Applied {
    pub(super) changes: u64,
    /// Changes that were left out as unsupported.
    pub(super) left_out: u64,
}

/// Keeps tables in sync with those of an Erlang node.
pub(super) struct ChangeFollower<'a> {
    node: &'a ErlangNode,
    spool: &'a Spool,
    plan: &'a Plan,
    events: Events,
    tables: Vec<Changes<'a>>,
    applied: Vec<Applied>,
    unsent_count: u64,
    unsent_bytes: usize,
    /// Skipped changes, by table and cause.
    left_out: SkippedItems,
}

impl<'a> ChangeFollower<'a> {
    pub(super) fn new(
        node: &'a ErlangNode,
        spool: &'a Spool,
        plan: &'a Plan,
        target: &'a Target,
        wanted: &MnesiaImport,
    ) -> Self {
        let changes = |planned: &'a super::super::plan::TablePlan| {
            Changes::new(target, &planned.schema, wanted.undefined_as_null)
        };
        Self {
            node,
            spool,
            plan,
            events: Events::new(plan.definitions.clone()),
            tables: plan.tables.iter().map(changes).collect(),
            applied: vec![Applied::default(); plan.tables.len()],
            unsent_count: 0,
            unsent_bytes: 0,
            left_out: SkippedItems::default(),
        }
    }

    /// Applies changes until a signal arrives or, with `once`, until the changes made before this call are applied.
    ///
    /// # Errors
    /// `Unreachable`; `Refused` if the connection is lost or a table can no longer be followed.
    pub(super) fn run(&mut self, once: bool, bar: &ProgressBar) -> Result<(), CliError> {
        if once {
            return self.catch_up();
        }
        let stop = Stop::on_signals()?;
        let mut was_in_step = false;
        while stop.status().is_none() {
            let has_more = self.apply_next(Duration::ZERO)?;
            let taken = self.spool.taken();
            if !has_more || taken.is_multiple_of(PROGRESS_STEP) {
                let behind = self.spool.added() - taken;
                bar.set_message(format!("{taken} changes, {behind} behind; press Ctrl-C to stop"));
            }
            if !has_more {
                self.send()?;
                if !std::mem::replace(&mut was_in_step, true) {
                    print_caught_up(bar, &self.node.name().to_string());
                }
                self.apply_next(POLL_INTERVAL)?;
            }
        }
        self.catch_up()
    }

    /// Applies all changes made so far.
    fn catch_up(&mut self) -> Result<(), CliError> {
        // Erlang delivers messages in order, so after a round trip all earlier changes have been received.
        self.node.round_trip()?;
        self.apply_until(self.spool.added())
    }

    /// Applies changes until a total of `goal` messages have been taken from the queue of received changes.
    pub(super) fn apply_until(&mut self, goal: u64) -> Result<(), CliError> {
        while self.spool.taken() < goal {
            self.apply_next(POLL_INTERVAL)?;
        }
        self.send()
    }

    /// Applies the next change. Returns whether one arrived within `wait`.
    fn apply_next(&mut self, wait: Duration) -> Result<bool, CliError> {
        let message = match self.spool.next(wait)? {
            Next::Message(message) => message,
            Next::Nothing => return Ok(false),
            Next::End => return Err(self.node.end()),
        };
        let event = self.events.read(&message);
        let event = event.map_err(|cause| CliError::Refused(format!("{}: {cause}", self.node.name())))?;
        if let Some(event) = event {
            self.apply(event)?;
        }
        self.unsent_count += 1;
        self.unsent_bytes += message.len();
        if self.unsent_count >= SEND_COUNT || self.unsent_bytes >= SEND_BYTES {
            self.send()?;
        }
        Ok(true)
    }

    fn send(&mut self) -> Result<(), CliError> {
        (self.unsent_count, self.unsent_bytes) = (0, 0);
        self.tables.iter_mut().try_for_each(Changes::send)
    }

    fn apply(&mut self, event: Event) -> Result<(), CliError> {
        let (source, what) = match event {
            Event::Changed(source, change) => {
                self.change(source, change);
                return Ok(());
            }
            Event::Cleared(source) => {
                let place = self.plan.destinations.get(source).copied().flatten();
                let sources = self.plan.destinations.iter().filter(|other| **other == place).count();
                let Some(table) = place.and_then(|place| self.tables.get_mut(place)) else { return Ok(()) };
                if let Some(applied) = place.and_then(|place| self.applied.get_mut(place)) {
                    applied.changes += 1;
                }
                if sources == 1 {
                    return table.clear();
                }
                (source, "(one of several fragments) was cleared")
            }
            Event::Dropped(source) => (source, "was deleted"),
            Event::Redefined(source) => (source, "changed its attributes or fragments"),
            _ => return Ok(()),
        };
        if self.plan.destinations.get(source).copied().flatten().is_none() {
            return Ok(());
        }
        let name = self.plan.definitions.get(source).map_or("a table", |table| table.name.as_str());
        let node = self.node.name();
        Err(CliError::Refused(format!(
            "{name} {what} on {node}; the import cannot apply this change, so restart the import with --replace"
        )))
    }

    fn change(&mut self, source: usize, change: Change) {
        let place = self.plan.destinations.get(source).copied().flatten();
        let found = place.and_then(|place| Some((self.plan.tables.get(place)?, self.tables.get_mut(place)?)));
        let Some((planned, table)) = found else { return };
        let Some(applied) = place.and_then(|place| self.applied.get_mut(place)) else { return };
        applied.changes += 1;
        let schema = &planned.schema;
        let Some(cause) = unsupported(schema, &change, &mut Vec::new()) else {
            table.add(change);
            return;
        };
        applied.left_out += 1;
        let key = match change {
            Change::Write(record) => record.as_ref().key().and_then(|key| key.to_term().ok()),
            Change::Unsupported { key, .. } => key,
            _ => None,
        };
        // In Mnesia the unsupported record overwrote the key's previous record, so delete that record in Mnemon
        // too.
        if let Some(key) = key.filter(|_| schema.kind() != Kind::Bag) {
            table.add(Change::Delete(key));
        }
        self.left_out.add(format!("{}: {cause}", planned.source), None);
    }

    /// The change counts of the table at this index in the plan.
    pub(super) fn applied(&self, place: usize) -> Applied {
        self.applied.get(place).copied().unwrap_or_default()
    }

    /// The changes that were skipped.
    pub(super) fn left_out(&self) -> &SkippedItems {
        &self.left_out
    }
}
