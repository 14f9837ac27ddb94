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
    /// Whether the last call was rolled back, and must wait for earlier entries.
    is_blocked: bool,
}

impl Host {
    /// Runs calls for a group that this node leads.
    pub fn run_calls(self: &Arc<Self>, leader: &dyn Leader, calls: &[&[u8]]) -> Ran {
        let (mut entry, began) = (Entry::new(self, leader), since_boot());
        let mut results = Vec::with_capacity(calls.len());
        for call in calls {
            let result = entry.add(call);
            if entry.is_blocked {
                break;
            }
            results.push(result);
            if entry.bytes > ENTRY_BYTES || since_boot().saturating_sub(began) > ENTRY_TIME {
                break;
            }
        }
        let rows = leader.unapplied().map(|_| entry.attempt.final_rows()).unwrap_or_default();
        let effects = Commit { ops: entry.attempt.into_ops(), checks: entry.receipts, ..Commit::default() };
        Ran { effects, results, is_blocked: entry.is_blocked, rows }
    }
}

impl<'l> Entry<'l> {
    fn new(host: &'l Arc<Host>, leader: &'l dyn Leader) -> Self {
        let attempt = Attempt::on_leader(leader);
        Self { host, leader, attempt, receipts: Vec::new(), bytes: 0, is_blocked: false }
    }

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
            let is_unknown = |key| self.leader.unapplied().is_some_and(|rows| rows.is_unknown(table, key));
            if let Some(key) = keys.find(|key| is_unknown(key) || self.leader.is_locked(table, key)) {
                self.is_blocked = is_unknown(key);
                return Err(Err(Declined::Locked));
            }
            let reply = encode(&summary, &answer, version).map_err(Err)?;
            self.bytes += bytes + reply.len();
            self.receipts.extend(receipt);
            Ok(reply)
        });
        accepted.or_else(|result| {
            self.attempt = std::mem::take(&mut self.attempt).without_call(start, self.leader);
            result
        })
    }

    /// Returns `None` unless this node agrees with the caller on the table, and the group would accept its writes.
    fn decode(&self, call: &[u8]) -> Option<(ScriptContext<'static>, ArgsBuf)> {
        let Request { table, partition, database: number, is_resp3, grants, tracked, command } =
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
            user: Cow::Owned(grants.into_user(self.host)),
            number,
            database: Cow::Owned(database),
            reach: partition.map(str::to_owned),
            version: if is_resp3 { Version::Resp3 } else { Version::Resp2 },
            speaks_cluster: false,
            is_routed: true,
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

#[cfg(test)]
mod tests {
    use mnemon_store::call::{Unapplied, UnappliedRows};
    use mnemon_store::receipts::RequestId;
    use mnemon_store::{ManualClock, TableId};
    use mnemon_table::Catalog;

    use super::*;
    use crate::host::Settings;
    use crate::routing::wire::Grants;

    const NOW_MS: u64 = 1_000_000;
    const INCREMENT: &str = "return redis.call('INCR', 'n')";

    /// A leader on which the key `locked` is locked.
    struct TestLeader {
        host: Arc<Host>,
        time_ms: u64,
        unapplied: Arc<UnappliedRows>,
    }

    impl Leader for TestLeader {
        fn time_ms(&self) -> u64 {
            self.time_ms
        }

        fn unapplied(&self) -> Option<&Arc<UnappliedRows>> {
            Some(&self.unapplied)
        }

        fn is_writable(&self, _: TableId) -> bool {
            true
        }

        fn is_locked(&self, _: TableId, key: &[u8]) -> bool {
            key == b"locked"
        }

        fn is_withdrawn(&self, _: RequestId) -> bool {
            false
        }
    }

    impl TestLeader {
        fn new() -> Self {
            let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(NOW_MS))));
            Self {
                host: Arc::new(Host::new(catalog, Settings::default())),
                time_ms: NOW_MS,
                unapplied: Arc::default(),
            }
        }

        /// Runs scripts in one entry, which stays unapplied. Returns their replies, and the number of their writes.
        fn run(&mut self, scripts: &[&str]) -> (Vec<Result<String, Declined>>, usize) {
            let (host, mut entry) = (&self.host, Entry::new(&self.host, self));
            let run = |script: &&str| {
                let command = ArgsBuf::from_iter(["EVAL", script, "0"]);
                let request = Request {
                    table: host.catalog.database(0).id(),
                    partition: None,
                    database: 0,
                    is_resp3: false,
                    grants: Grants::of(&host.users.default_user()),
                    tracked: None,
                    command: command.as_args(),
                };
                let request = postcard::to_vec(&request).unwrap();
                // A busy machine can make any script exceed its time.
                let reply =
                    (0..3).map(|_| entry.add(&request)).find(|result| *result != Err(Declined::Unfit));
                if std::mem::take(&mut entry.is_blocked) {
                    return Ok("blocked".to_owned());
                }
                let reply = reply.ok_or(Declined::Unfit)??;
                let answer =
                    wire::take_reply(&mut postcard::take_from_bytes::<Summary>(&reply).unwrap().1).unwrap();
                Ok(String::from_utf8(answer.to_bytes(Version::Resp2)).unwrap().trim_end().to_owned())
            };
            let (replies, attempt) = (scripts.iter().map(run).collect(), entry.attempt);
            for (write, row) in attempt.ops().iter().zip(attempt.final_rows()) {
                Arc::make_mut(&mut self.unapplied).insert(1, write.table, write.op.key().unwrap(), row);
            }
            (replies, attempt.ops().len())
        }
    }

    #[test]
    fn a_call_sees_unapplied_calls_and_waits_for_other_unapplied_writes() {
        let (mut leader, reply) = (TestLeader::new(), |text: &str| Ok(text.to_owned()));
        leader.run(&[INCREMENT, "redis.call('SET', 'deleted', 1) redis.call('DEL', 'deleted')"]);
        let table = leader.host.catalog.database(0).id();
        Arc::make_mut(&mut leader.unapplied).insert(1, table, b"other", Unapplied::Unknown);
        let waits = "redis.call('INCR', 'n') return redis.call('GET', 'other')";
        let (replies, writes) = leader.run(&["return redis.call('EXISTS', 'deleted')", INCREMENT, waits]);
        assert_eq!((replies, writes), (vec![reply(":0"), reply(":2"), reply("blocked")], 1));
        assert_eq!(leader.run(&[INCREMENT]).0, [reply("blocked")], "the rollback has dropped the row");
    }

    #[test]
    fn a_call_sees_the_writes_of_earlier_ones_even_if_they_raise_an_error() {
        let raises = "redis.call('INCR', 'n') return redis.call('LPUSH', 'n', 1)";
        let (replies, writes) = TestLeader::new().run(&[INCREMENT, raises, INCREMENT]);
        assert!(replies[1].as_ref().is_ok_and(|reply| reply.starts_with("-WRONGTYPE")), "{replies:?}");
        assert_eq!((&replies[2], writes), (&Ok(":3".to_owned()), 3));
    }

    #[test]
    fn a_call_that_is_declined_or_stopped_leaves_no_write() {
        for (ending, declined) in [
            ("redis.call('GET', 'locked')", Some(Declined::Locked)),
            ("redis.pcall('KEYS', '*')", Some(Declined::Unfit)),
            ("redis.call('MOVE', 'n', 1)", Some(Declined::Unfit)),
            ("while true do end", Some(Declined::Unfit)),
            ("return string.rep('x', 100000)", Some(Declined::TooLarge)),
            ("return string.rep('x', 2^29)", None),
        ] {
            let script = format!("redis.call('INCRBY', 'n', 100) {ending}");
            let (replies, writes) = TestLeader::new().run(&[INCREMENT, &script, &script, INCREMENT]);
            assert_eq!([replies[1].clone().err(), replies[2].clone().err()], [declined; 2], "{ending}");
            assert_eq!((&replies[3], writes), (&Ok(":2".to_owned()), 2), "{ending}");
        }
    }

    #[tokio::test]
    async fn rows_expire_by_the_time_of_the_entry() {
        let mut leader = TestLeader::new();
        leader.host.run_for_operator(0, &["SET", "n", "5", "PX", "10"]).await;
        assert_eq!(leader.run(&[INCREMENT]).0, [Ok(":6".to_owned())]);
        leader.time_ms += 20;
        assert_eq!(leader.run(&[INCREMENT]).0, [Ok(":1".to_owned())], "an unapplied row");
        leader.unapplied = Arc::default();
        assert_eq!(leader.run(&[INCREMENT]).0, [Ok(":1".to_owned())], "a stored row");
    }
}
