//! Registers the writes of a client with `NOLOOP`, if their replies can prove that they changed their keys.

use std::collections::BTreeSet;

use super::{Client, Execution, Found};
use crate::answer::Answer;
use crate::command::Command;
use crate::command::argument::arg;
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

/// Runs a command for a client with `NOLOOP`.
#[cold]
pub(super) fn perform(client: &mut Client, found: Found, args: Args<'_>) -> Execution {
    let Some((mut write, proof, keys)) =
        found.and_then(|(_, command)| begin_own_write(client, command, args))
    else {
        return client.perform(found, args);
    };
    let mut finish = move |answer: Answer| {
        write.mark(proof.is_given(&answer, keys));
        answer
    };
    match client.perform(found, args) {
        Execution::Done(answer) => Execution::Done(finish(answer)),
        Execution::Later(reply) => Execution::Later(Box::pin(async move { finish(reply.await) })),
        Execution::Waiting(reply) => Execution::Waiting(Box::pin(async move { finish(reply.await) })),
        behind @ Execution::Behind(_) => behind,
    }
}

fn begin_own_write(client: &Client, command: &Command, args: Args<'_>) -> Option<(OwnWrite, Proof, usize)> {
    let proof = Proof::of(command, args).filter(|_| client.queue.is_none() && command.takes(args.len()))?;
    let table = client.host.catalog.get(&format!("db{}", client.number)).ok()?;
    // Another replica of an eventual table may report two writes as one change.
    if table.is_remote() && table.schema().is_eventual() {
        return None;
    }
    let keys: BTreeSet<Box<[u8]>> = command.key_indexes(args).map(|index| arg(args, index).into()).collect();
    let count = keys.len();
    Some((
        OwnWrite::begin(&client.host, client.id(), client.number, keys.into_iter().collect())?,
        proof,
        count,
    ))
}
