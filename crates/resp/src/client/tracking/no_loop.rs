//! Registers the writes of a client with `NOLOOP`, if their replies can prove that they changed their keys.

use std::collections::BTreeSet;

use crate::answer::Answer;
use crate::client::Client;
use crate::command::argument::arg;
use crate::command::{Command, Found};
use crate::executor::Execution;
use crate::protocol::{Args, Version};
use crate::tracking::OwnWrite;

/// The reply that shows that a command has changed each of its keys.
#[derive(Clone, Copy)]
pub(super) enum Proof {
    Ok,
    AnyNumber,
    /// A count of at least 1 for each key.
    Count,
}

impl Proof {
    pub(super) fn of(command: &Command, args: Args<'_>) -> Option<Self> {
        // With an expiry in the past, `SET` may change nothing. With `GET`, its reply is the old value.
        let is_special = |word: &[u8]| {
            ["exat", "pxat", "get"].iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
        };
        match command.name {
            "set" if args.iter().skip(3).any(is_special) => None,
            "set" | "setex" | "psetex" | "mset" | "hmset" => Some(Self::Ok),
            "incr" | "decr" | "incrby" | "decrby" | "hset" | "hincrby" => Some(Self::AnyNumber),
            "del" | "unlink" | "setnx" | "expire" | "pexpire" | "persist" | "hsetnx" | "hdel" | "sadd"
            | "srem" | "zrem" | "lpush" | "rpush" => Some(Self::Count),
            _ => None,
        }
    }

    fn is_given(self, answer: &Answer, keys: usize) -> bool {
        let reply = answer.to_bytes(Version::Resp2);
        let number = || str::from_utf8(reply.strip_prefix(b":")?).ok()?.trim_end().parse::<i64>().ok();
        match self {
            Self::Ok => reply == b"+OK\r\n",
            Self::AnyNumber => number().is_some(),
            Self::Count => number().is_some_and(|count| count >= keys as i64),
        }
    }
}

impl Client {
    /// Runs a command for a client with `NOLOOP`.
    #[cold]
    pub(crate) fn execute_without_loop(&mut self, found: Found, args: Args<'_>) -> Execution {
        let Some((mut write, proof, keys)) =
            found.and_then(|(_, command)| self.begin_own_write(command, args))
        else {
            return self.perform(found, args);
        };
        self.perform(found, args).map(move |answer: Answer| {
            write.mark(proof.is_given(&answer, keys));
            answer
        })
    }

    fn begin_own_write(&self, command: &Command, args: Args<'_>) -> Option<(OwnWrite, Proof, usize)> {
        let proof = Proof::of(command, args)
            .filter(|_| self.transaction.queue().is_none() && command.takes(args.len()))?;
        let table = self.host().catalog.get(&format!("db{}", self.executor.number)).ok()?;
        // Another replica of an eventual table may report two writes as one change.
        if table.is_remote() && table.schema().is_eventual() {
            return None;
        }
        let keys: BTreeSet<Box<[u8]>> =
            command.key_indexes(args).map(|index| arg(args, index).into()).collect();
        let count = keys.len();
        Some((
            OwnWrite::begin(self.host(), self.id(), self.executor.number, keys.into_iter().collect())?,
            proof,
            count,
        ))
    }
}
