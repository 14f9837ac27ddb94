//! The slow log: recent slow commands, abbreviated as in Redis.
//!
//! Invariants: the number of entries is bounded, as are the arguments and bytes per entry. Passwords are
//! never logged.

use std::borrow::Cow;
use std::collections::VecDeque;

use mnemon_platform::waits::WaitTimes;
use parking_lot::Mutex;

use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Reply};
use crate::{command, subject};

/// Maximum number of arguments per entry. The last may state how many were omitted.
const MAX_ARGS: usize = 32;
/// Maximum number of bytes kept per argument.
const MAX_ARG_LEN: usize = 128;

/// A slow command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Assigned by the log.
    pub(crate) id: u64,
    pub(crate) at_ms: u64,
    pub(crate) took_us: u64,
    pub(crate) waits: WaitTimes,
    pub(crate) database: usize,
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) peer: String,
    pub(crate) name: Vec<u8>,
}

/// A slow command without its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowCommand {
    /// When it ended, in milliseconds since the epoch.
    pub at_ms: u64,
    /// Its duration in microseconds.
    pub took_us: u64,
    /// The parts of that time for which it waited.
    pub waits: WaitTimes,
    /// Its name in lower case.
    pub name: &'static str,
    /// Its table, if it has one.
    pub table: Option<String>,
    /// Its first key, if it has one.
    pub key: Option<String>,
    /// The client's address.
    pub client: String,
}

impl Host {
    /// The newest entries of the slow log.
    pub fn slow_commands(&self, limit: usize) -> Vec<SlowCommand> {
        let describe = |Entry { at_ms, took_us, waits, database, args, peer, .. }| {
            let args: ArgsBuf = args.iter().collect();
            let (args, command) = (args.as_args(), command::find(args.as_args().name())?);
            let table = subject::table(command, args, database);
            let key =
                table.as_ref().and_then(|table| subject::keys(&self.catalog, command, args, table).next());
            Some(SlowCommand { at_ms, took_us, waits, name: command.name, table, key, client: peer })
        };
        self.slowlog.newest(limit).into_iter().filter_map(describe).collect()
    }
}

impl Entry {
    /// Formats the entry for `SLOWLOG GET`.
    pub(crate) fn reply(self) -> Reply {
        let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
        Reply::Array(vec![
            number(self.id),
            number(self.at_ms / 1_000),
            number(self.took_us),
            Reply::Array(self.args.into_iter().map(Reply::Bulk).collect()),
            Reply::bulk(self.peer),
            Reply::Bulk(self.name),
        ])
    }
}

#[derive(Debug, Default)]
struct Entries {
    /// The entries, newest first.
    entries: VecDeque<Entry>,
    next_id: u64,
}

/// The slow commands, newest first.
#[derive(Debug, Default)]
pub(crate) struct SlowLog(Mutex<Entries>);

impl SlowLog {
    /// Adds a command, and drops the oldest entries beyond `max_len`.
    pub(crate) fn add(&self, mut entry: Entry, max_len: usize) {
        let mut log = self.0.lock();
        entry.id = log.next_id;
        log.next_id += 1;
        log.entries.push_front(entry);
        log.entries.truncate(max_len);
    }

    /// The newest `count` entries.
    pub(crate) fn newest(&self, count: usize) -> Vec<Entry> {
        self.0.lock().entries.iter().take(count).cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().entries.len()
    }

    pub(crate) fn clear(&self) {
        self.0.lock().entries.clear();
    }
}

/// Abbreviates and redacts a command's arguments for an entry.
pub(crate) fn shorten(args: Args<'_>) -> ArgsBuf {
    let secret_from = secret_from(args);
    if args.len() <= MAX_ARGS.min(secret_from) && args.iter().all(|arg| arg.len() <= MAX_ARG_LEN) {
        return args.to_buf();
    }
    let shown = if args.len() > MAX_ARGS { MAX_ARGS - 1 } else { args.len() };
    let redact =
        |(place, arg)| if place >= secret_from { Cow::Borrowed(&b"(redacted)"[..]) } else { cut(arg) };
    let omitted = (args.len() > shown).then(|| format!("... ({} more arguments)", args.len() - shown));
    args.iter()
        .enumerate()
        .take(shown)
        .map(redact)
        .chain(omitted.map(|text| text.into_bytes().into()))
        .collect()
}

fn cut(arg: &[u8]) -> Cow<'_, [u8]> {
    match arg.split_at_checked(MAX_ARG_LEN) {
        Some((head, rest)) if !rest.is_empty() => {
            [head, format!("... ({} more bytes)", rest.len()).as_bytes()].concat().into()
        }
        _ => arg.into(),
    }
}

/// The first argument that may be a password.
fn secret_from(args: Args<'_>) -> usize {
    let name = args.name();
    if name.eq_ignore_ascii_case(b"AUTH") {
        1
    } else if ["HELLO", "CONFIG", "ACL", "SENTINEL"]
        .iter()
        .any(|with_secrets| name.eq_ignore_ascii_case(with_secrets.as_bytes()))
    {
        2
    } else {
        usize::MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortened(words: &[&str]) -> Vec<String> {
        let args: ArgsBuf = words.iter().collect();
        shorten(args.as_args()).as_args().iter().map(|arg| String::from_utf8(arg.to_vec()).unwrap()).collect()
    }

    #[test]
    fn long_commands_are_shortened() {
        let long = "x".repeat(130);
        let kept = shortened(&["SET", "k", &long]);
        assert_eq!(kept[2], format!("{}... (2 more bytes)", "x".repeat(128)));
        let many = ["DEL"].into_iter().chain(std::iter::repeat_n("k", 39)).collect::<Vec<_>>();
        let kept = shortened(&many);
        assert_eq!((kept.len(), kept[31].as_str()), (32, "... (9 more arguments)"));
        assert_eq!(shortened(&many[..32]).last().map(String::as_str), Some("k"));
    }

    #[test]
    fn passwords_are_not_kept() {
        assert_eq!(shortened(&["auth", "ada", "pw"]), ["auth", "(redacted)", "(redacted)"]);
        assert_eq!(shortened(&["HELLO", "3", "AUTH"]), ["HELLO", "3", "(redacted)"]);
        assert_eq!(shortened(&["CONFIG", "SET", "requirepass"]), ["CONFIG", "SET", "(redacted)"]);
    }

    #[test]
    fn the_oldest_go_first() {
        let log = SlowLog::default();
        (0..5).for_each(|_| log.add(Entry::default(), 3));
        let ids: Vec<u64> = log.newest(10).into_iter().map(|entry| entry.id).collect();
        assert_eq!((ids, log.len()), (vec![4, 3, 2], 3));
        log.clear();
        assert_eq!(log.len(), 0);
    }
}
