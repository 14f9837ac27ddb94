//! `WATCH` on a partitioned database. A node that has the partition returns the key versions, the client's
//! node stores them, and `EXEC` sends them to the node that runs the transaction.
//!
//! Between nodes the command is `WATCH key token [key token ...]`. An empty token requests the key's current
//! state. The reply has one token per key.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::partition_transactions::CROSS_SLOT;
use super::partitions::only_partition;
use super::{Execution, Session};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, transaction};
use crate::operator::decoded;
use crate::protocol::{Args, ArgsBuf, Reply};

/// The watched keys of one partition.
#[derive(Debug)]
pub(super) struct PartitionWatches {
    pub(super) partition: String,
    /// The version token of each watched key, filled in as replies arrive.
    tokens: Arc<Mutex<HashMap<Vec<u8>, Vec<u8>>>>,
}

impl PartitionWatches {
    pub(super) fn len(&self) -> usize {
        self.tokens.lock().len()
    }

    /// The command that makes another node watch the keys at their recorded versions.
    pub(super) fn request(&self) -> Option<ArgsBuf> {
        let tokens = self.tokens.lock();
        (!tokens.is_empty()).then(|| request(tokens.iter().map(|(key, token)| [&key[..], &token[..]])))
    }
}

fn request<'a>(pairs: impl Iterator<Item = [&'a [u8]; 2]>) -> ArgsBuf {
    std::iter::once(&b"WATCH"[..]).chain(pairs.flatten()).collect()
}

impl Session {
    /// Runs `WATCH` on a partitioned database. Returns `None` if the selected database is not partitioned.
    pub(super) fn watch_in_partition(&mut self, command: &Command, args: Args<'_>) -> Option<Execution> {
        if self.partition.is_some() {
            return Some(self.watch_for_node(args));
        }
        let of = self.host.catalog.partitioned(self.number)?;
        if let Some(refusal) = transaction::refuse_watch(self, args) {
            return Some(Execution::Done(refusal));
        }
        let Some(place) = only_partition(&of, command, args) else {
            return Some(Execution::Done(CROSS_SLOT));
        };
        let partition = &of.names()[place];
        let new = || Box::new(PartitionWatches { partition: partition.clone(), tokens: Arc::default() });
        let watches = self.watches.in_partition.get_or_insert_with(new);
        if watches.partition != *partition {
            return Some(Execution::Done(CROSS_SLOT));
        }
        let (tokens, keys) = (watches.tokens.clone(), args.to_buf());
        let asked = self.ask(partition, request(args.skip(1).iter().map(|key| [key, &[]])).as_args());
        Some(Execution::Later(Box::pin(async move {
            let answer = asked.await;
            let Reply::Array(replies) = decoded(&answer) else {
                // A node that runs an older version treats the request as a client's `WATCH`, and replies
                // without tokens.
                let outdated = Answer::error(
                    "ERR the node that stores these keys runs an older version that does not support \
                     WATCH on a partitioned database; upgrade that node",
                );
                return if answer.is_error() { answer } else { outdated };
            };
            for (key, reply) in keys.as_args().skip(1).iter().zip(replies) {
                if let Reply::Bulk(token) = reply {
                    tokens.lock().entry(key.to_vec()).or_insert(token);
                }
            }
            Answer::OK
        })))
    }

    fn watch_for_node(&mut self, args: Args<'_>) -> Execution {
        if let Some(refusal) = transaction::refuse_watch(self, args) {
            return Execution::Done(refusal);
        }
        if let Some(behind) = self.catch_up(&self.database.clone()) {
            return behind;
        }
        let watch = |place| Reply::Bulk(self.watch_as_of(arg(args, place), arg(args, place + 1)));
        Execution::Done(Reply::Array((1..args.len()).step_by(2).map(watch).collect()).into())
    }
}
