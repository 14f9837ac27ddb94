//! Blocking commands such as `BLPOP`, which wait for an element.
//!
//! A blocking command is tried immediately, and again whenever an element may have arrived at its keys. The
//! longest waiter is notified first. Inside `MULTI`, in scripts and in sessions without a client, it is tried
//! only once.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_store::KeyWaiter;
use mnemon_table::Table;
use tokio::time::{Instant, timeout_at};

use super::{Execution, PendingReply, Session};
use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::command::argument::{arg, integer};
use crate::command::stream::read;
use crate::command::{Command, START_IDS};
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Reply, Version};

/// A blocked command is retried at this interval even without a notification, because its table may have been
/// replaced, for example by a restore.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The initial and maximum polling intervals for remote rows, which send no notifications to this node.
const REMOTE_POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(250)];
/// The timeout used when a client sets none. It is longer than any process runs.
const NO_LIMIT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// How long a command may block.
///
/// # Errors
/// Returns an error reply for an invalid timeout, even where the command would not block.
pub(crate) fn blocking_timeout(command: &Command, args: Args<'_>) -> Result<Duration, Answer> {
    let place = usize::from(command.waits.unsigned_abs());
    match command.waits {
        0 => Ok(Duration::ZERO),
        i16::MAX => match read::timeout_index(args) {
            None => Ok(Duration::ZERO),
            Some(place) => milliseconds(arg(args, place)),
        },
        ..0 => seconds(arg(args, args.len().saturating_sub(place))),
        _ => seconds(arg(args, place)),
    }
}

/// Parses an `XREAD` timeout in milliseconds; 0 means no limit.
fn milliseconds(text: &[u8]) -> Result<Duration, Answer> {
    let wait = integer(text).ok_or(Answer::error("ERR timeout is not an integer or out of range"))?;
    let wait = u64::try_from(wait).map_err(|_| Answer::error("ERR timeout is negative"))?;
    Ok(if wait == 0 { NO_LIMIT } else { Duration::from_millis(wait).min(NO_LIMIT) })
}

/// Parses a timeout in seconds; 0 means no limit.
fn seconds(text: &[u8]) -> Result<Duration, Answer> {
    const NO_NUMBER: Answer = Answer::error("ERR timeout is not a float or out of range");
    let seconds: f64 = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(NO_NUMBER)?;
    if seconds.is_nan() {
        return Err(NO_NUMBER);
    }
    if seconds < 0.0 {
        return Err(Answer::error("ERR timeout is negative"));
    }
    if seconds > NO_LIMIT.as_secs_f64() {
        return Err(Answer::error("ERR timeout is out of range"));
    }
    Ok(if seconds == 0.0 { NO_LIMIT } else { Duration::from_secs_f64(seconds) })
}

/// Whether a reply means that no element was available.
fn is_null_reply(answer: &Answer) -> bool {
    match answer {
        Answer::Reply(Reply::Null | Reply::NullArray) => true,
        Answer::Encoded(bytes) => matches!(&**bytes, b"_\r\n" | b"$-1\r\n" | b"*-1\r\n"),
        _ => false,
    }
}

/// A blocked command.
struct Waiting {
    host: Arc<Host>,
    database: usize,
    version: Version,
    /// The local table that signals new elements; `None` if some or all rows are on other nodes.
    table: Option<Arc<Table>>,
    keys: Vec<Box<[u8]>>,
    request: ArgsBuf,
    /// Whether a `WRONGTYPE` error means that nothing was taken, so that the command can keep waiting.
    ignores_wrong_type: bool,
    client_handle: Arc<ClientHandle>,
}

impl Session {
    /// Tries a command, and blocks if no element is available.
    #[cold]
    pub(super) fn run_waiting(&mut self, command: &'static Command, args: Args<'_>) -> Execution {
        let wait = match blocking_timeout(command, args) {
            Ok(wait) => wait,
            Err(refusal) => return Execution::Done(refusal),
        };
        if wait.is_zero() {
            return self.run_anywhere(command, args);
        }
        let start_ids = if command.name == "xread" { read::start_ids_request(args) } else { None };
        let Some(start_ids) = start_ids else { return self.try_then_wait(command, args, wait) };
        // Resolve `$` to an ID once, on the node that has the streams, so that every attempt reads from the
        // same position.
        match self.run_anywhere(&START_IDS, start_ids.as_args()) {
            Execution::Done(ids) => match read::with_start_ids(args, ids) {
                Ok(request) => self.try_then_wait(command, request.as_args(), wait),
                Err(refusal) => Execution::Done(refusal),
            },
            Execution::Later(ids) => self.wait_from(ids, command, args, wait),
            other => other,
        }
    }

    /// Runs a blocking `XREAD` once the reply to `START_IDS` has arrived.
    fn wait_from(&self, ids: PendingReply, command: &Command, args: Args<'_>, wait: Duration) -> Execution {
        let mut waiting = self.waiting(command, args);
        self.client_handle.can_unblock.store(false, Relaxed);
        Execution::Waiting(Box::pin(async move {
            let until = Instant::now() + wait;
            let ids = ids.await;
            waiting.request = match read::with_start_ids(waiting.request.as_args(), ids) {
                Ok(request) => request,
                Err(refusal) => return refusal,
            };
            let place = waiting.expect();
            let answer = waiting.attempt().await;
            if is_null_reply(&answer) { waiting.until(until, place).await } else { answer }
        }))
    }

    fn try_then_wait(&mut self, command: &'static Command, args: Args<'_>, wait: Duration) -> Execution {
        let waiting = self.waiting(command, args);
        // Register before the first attempt, so that no later element is missed.
        let place = waiting.expect();
        self.client_handle.can_unblock.store(false, Relaxed);
        let first: PendingReply = match self.run_anywhere(command, args) {
            Execution::Done(answer) if !is_null_reply(&answer) => return Execution::Done(answer),
            Execution::Done(answer) => Box::pin(std::future::ready(answer)),
            Execution::Later(answering) => answering,
            other => return other,
        };
        Execution::Waiting(Box::pin(async move {
            let until = Instant::now() + wait;
            let answer = first.await;
            if is_null_reply(&answer) { waiting.until(until, place).await } else { answer }
        }))
    }

    fn waiting(&self, command: &Command, args: Args<'_>) -> Waiting {
        // For commands such as `BLMOVE`, wait only on the source key, not on the destination.
        let sources = if command.keys == (1, 2, 1) { 1 } else { usize::MAX };
        let keys = command.key_indexes(args).take(sources).map(|place| arg(args, place).into());
        let catalog = &self.host.catalog;
        let is_elsewhere = catalog.has_remote_tables()
            && (catalog.partitioned(self.number).is_some()
                || catalog.remote_group(&self.database.name()).is_some());
        Waiting {
            host: self.host.clone(),
            database: self.number,
            version: self.version,
            table: (!is_elsewhere).then(|| self.database.clone()),
            keys: keys.collect(),
            request: args.to_buf(),
            // `XREADGROUP` cannot ignore a `WRONGTYPE` error, because it may already have taken entries from
            // its other streams.
            ignores_wrong_type: command.name != "xreadgroup",
            client_handle: self.client_handle.clone(),
        }
    }
}

impl Waiting {
    /// Joins the table's wait queue. Returns `None` if the rows are on other nodes.
    fn expect(&self) -> Option<KeyWaiter> {
        self.table.as_ref().map(|table| table.expect(self.keys.clone()))
    }

    /// Runs the command once, without waiting.
    async fn attempt(&self) -> Answer {
        let mut session = Session::forwarded(&self.host, self.database, self.version);
        session.answer(self.request.as_args()).await
    }

    /// Retries whenever an element may have arrived, until the deadline.
    async fn until(self, until: Instant, mut place: Option<KeyWaiter>) -> Answer {
        let mut pause = REMOTE_POLL_INTERVALS[0];
        loop {
            self.client_handle.can_unblock.store(true, Relaxed);
            if Instant::now() >= until {
                return Reply::NullArray.into();
            }
            if let Some(own) = &mut place {
                if timeout_at(until.min(Instant::now() + RECHECK_INTERVAL), own.arrived()).await.is_err()
                    && let Some(fresh) = self.expect().filter(|fresh| !fresh.is_in_same_queue(own))
                {
                    // The table's wait queue has been replaced.
                    place = Some(fresh);
                }
            } else {
                tokio::time::sleep_until(until.min(Instant::now() + pause)).await;
                pause = (pause * 2).min(REMOTE_POLL_INTERVALS[1]);
            }
            self.client_handle.can_unblock.store(false, Relaxed);
            let answer = self.attempt().await;
            // A blocked client ignores a value of another type that was written while it waited.
            let is_other_type = self.ignores_wrong_type && matches!(answer, Answer::WrongType);
            if !is_null_reply(&answer) && !is_other_type {
                return answer;
            }
            if let Some(own) = place.as_ref().filter(|_| is_other_type) {
                own.pass_on();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_seconds() {
        assert_eq!(seconds(b"0.25").unwrap(), Duration::from_millis(250));
        assert_eq!(seconds(b"0").unwrap(), NO_LIMIT);
        for refused in ["", "x", "nan", "-1", "1e300", "inf"] {
            assert!(seconds(refused.as_bytes()).is_err(), "{refused}");
        }
    }
}
