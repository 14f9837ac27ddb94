//! Runs the [calls](super::call) of one log entry in order, on one overlay.
//!
//! Invariant: a call that is declined leaves no effect, and no later call sees its writes.

use std::borrow::Cow;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::since_boot;
use mnemon_store::call::{CallResult, Declined, Leader, Ran};
use mnemon_store::{Check, Commit};
use mnemon_table::{Attempt, DATABASES};

use super::call::{BYTES_MAX, RUN_TIME_MAX, Request, Summary};
use super::pending_commit::PendingCommit;
use super::run::{Run, Tried, Work};
use super::workspace::{STORED_REPLY_BYTES, Workspace};
use crate::answer::Answer;
use crate::executor::{ScriptContext, TrackedCall};
use crate::host::Host;
use crate::protocol::{ArgsBuf, Version};
use crate::routing::wire;

/// An entry takes no further call after this time, so that its first callers need not wait for its last.
const ENTRY_TIME: Duration = Duration::from_millis(2);
/// An entry takes no further call once its writes and replies have this size.
const ENTRY_BYTES: usize = 1 << 20;

/// The effects of the calls so far.
struct Entry<'l> {
    host: &'l Arc<Host>,
    leader: &'l dyn Leader,
    attempt: Attempt<'static>,
    receipts: Vec<Check<'static>>,
    bytes: usize,
}

impl Host {
    /// Runs calls for a group that this node leads.
    pub fn run_calls(self: &Arc<Self>, leader: &dyn Leader, calls: &[&[u8]]) -> Ran {
        let (attempt, began) = (Attempt::on_leader(leader.time_ms()), since_boot());
        let mut entry = Entry { host: self, leader, attempt, receipts: Vec::new(), bytes: 0 };
        let mut results = Vec::with_capacity(calls.len());
        for call in calls {
            results.push(entry.add(call));
            if entry.bytes > ENTRY_BYTES || since_boot().saturating_sub(began) > ENTRY_TIME {
                break;
            }
        }
        let effects = Commit { ops: entry.attempt.into_ops(), checks: entry.receipts, ..Commit::default() };
        Ran { effects, results }
    }
}

impl Entry<'_> {
    fn add(&mut self, call: &[u8]) -> CallResult {
        let (base, command) = self.decode(call).ok_or(Declined::Unfit)?;
        let (args, version, table) = (command.as_args(), base.version, base.database.id());
        let run = match Work::of(self.host, args) {
            Ok(work) => Run { host: Cow::Borrowed(self.host), base, work },
            Err(refusal) => return encode(&Summary::default(), &refusal, version),
        };
        let start = self.attempt.call_start();
        let commit = PendingCommit::new(std::mem::take(&mut self.attempt));
        let mut workspace = Workspace::new(self.host, &run.base, commit);
        workspace.is_on_leader = true;
        let ended = match run.execute(args, &mut workspace, RUN_TIME_MAX) {
            Continue(answer) if workspace.is_confined() => match workspace.conclude(|| answer.clone()) {
                Ok(receipt) => Ok((answer, receipt)),
                Err(_) => Err(Err(Declined::Unfit)),
            },
            // The script was stopped, and its writes are incomplete.
            Break(Tried::Answered(refusal)) => Err(encode(&Summary::default(), &refusal, version)),
            Continue(_) | Break(_) => Err(Err(Declined::Unfit)),
        };
        let summary = Summary { has_written: workspace.has_written(), messages: workspace.take_messages() };
        let written_bytes = workspace.written_bytes();
        self.attempt = workspace.into_commit().attempt;

        let accepted = ended.and_then(|(answer, receipt)| {
            let bytes = written_bytes.max(self.attempt.value_bytes(start));
            let mut keys = self
                .attempt
                .new_keys(start, table)
                .filter(|_| bytes <= BYTES_MAX)
                .ok_or(Err(Declined::Unfit))?;
            if keys.any(|key| self.leader.is_locked(table, key)) {
                return Err(Err(Declined::Locked));
            }
            let reply = encode(&summary, &answer, version).map_err(Err)?;
            self.bytes += bytes + reply.len();
            self.receipts.extend(receipt);
            Ok(reply)
        });
        accepted.or_else(|result| {
            self.attempt = std::mem::take(&mut self.attempt).without_call(start);
            result
        })
    }

    /// Returns `None` unless this node agrees with the caller on the table, and the group would accept its writes.
    fn decode(&self, call: &[u8]) -> Option<(ScriptContext<'static>, ArgsBuf)> {
        let Request { table, partition, database: number, is_resp3, user, tracked, command } =
            postcard::from_bytes::<Request<'_, ArgsBuf>>(call).ok()?;
        let catalog = &self.host.catalog;
        let database = match partition {
            _ if number >= DATABASES => return None,
            Some(name) => catalog.directory().partition_here(name)?,
            None => catalog.database(number).clone(),
        };
        let is_usable = database.id() == table
            && self.leader.is_writable(table)
            && database.check_open().is_ok()
            && !tracked.is_some_and(|(id, _)| self.leader.is_withdrawn(id));
        let base = ScriptContext {
            user: Cow::Owned(user.into_user(self.host)),
            number,
            database: Cow::Owned(database),
            reach: partition.map(str::to_owned),
            version: if is_resp3 { Version::Resp3 } else { Version::Resp2 },
            speaks_cluster: false,
            tracked: tracked.map(|(id, table)| TrackedCall { id, table }),
        };
        is_usable.then_some((base, command))
    }
}

fn encode(summary: &Summary, answer: &Answer, version: Version) -> CallResult {
    let mut reply = postcard::to_vec(summary).map_err(|_| Declined::Unfit)?;
    wire::append_reply(&mut reply, Some(answer), version, &mut Vec::new());
    if reply.len() <= STORED_REPLY_BYTES { Ok(reply) } else { Err(Declined::TooLarge) }
}
