//! The workloads on lists: list-append transactions, as in Elle, and a queue with blocking pops.

use std::collections::BTreeSet;

use mnemon_resp::protocol::Reply;

use super::{Pending, TableClient};
use crate::client::{Failure, text};
use crate::history::{Action, ListAccess};
use crate::timeline;

/// The number of lists in a set.
const LISTS: usize = 3;
/// How often transactions move on to new lists, which bounds the size of their reads.
const ROTATE_MS: u64 = 4_000;
/// Appends each argument to the corresponding key, or reads the key if the argument is 0.
const SCRIPT: &str = "local replies = {}
for i, key in ipairs(KEYS) do
  replies[i] = ARGV[i] == '0' and redis.call('LRANGE', key, 0, -1) or redis.call('RPUSH', key, ARGV[i])
end
return replies";

fn numbers(reply: &Reply) -> Vec<u64> {
    let elements = if let Reply::Array(elements) = reply { elements.as_slice() } else { &[] };
    elements.iter().filter_map(|element| text(element)?.parse().ok()).collect()
}

/// The key of a list. The lists of a set share a hash tag, unless they are spread over partitions.
pub(super) fn list_key(set: &str, list: usize) -> String {
    if set.contains("spread") { format!("{set}.{list}") } else { format!("{{{set}}}{list}") }
}

impl TableClient {
    pub(super) async fn random_transaction(&mut self, is_script: bool) -> Result<(), Failure> {
        let call = self.begin(&format!("lists{}", timeline::now().ms / ROTATE_MS));
        let accesses = self.random_accesses(3);
        self.transaction(call, accesses, is_script).await
    }

    pub(super) async fn spread_transaction(&mut self) -> Result<(), Failure> {
        let call = self.begin(&format!("spread{}", timeline::now().ms / ROTATE_MS));
        let (count, is_script) = (self.random.pick(&[1, 2, 3]), self.random.chance(30));
        let accesses = self.random_accesses(count);
        self.transaction(call, accesses, is_script).await
    }

    fn random_accesses(&mut self, count: usize) -> Vec<ListAccess> {
        let access = |_| match (self.random.index(LISTS), self.random.chance(50)) {
            (list, true) => ListAccess::Append(list, self.cluster.history.new_value()),
            (list, false) => ListAccess::Read(list, Vec::new()),
        };
        (0..count).map(access).collect()
    }

    async fn transaction(
        &mut self,
        call: Pending,
        mut accesses: Vec<ListAccess>,
        is_script: bool,
    ) -> Result<(), Failure> {
        if self.table().database().is_none() {
            return self.closure_transaction(call, accesses).await;
        }
        let (keys, values): (Vec<String>, Vec<String>) = accesses
            .iter()
            .map(|access| match access {
                ListAccess::Append(list, value) => (list, *value),
                ListAccess::Read(list, _) => (list, 0),
            })
            .map(|(list, value)| (list_key(&call.key, *list), value.to_string()))
            .unzip();
        let result = if is_script {
            let count = keys.len().to_string();
            let arguments = keys.iter().chain(&values).map(String::as_str);
            let words: Vec<&str> = ["EVAL", SCRIPT, &count].into_iter().chain(arguments).collect();
            let replies = |reply| if let Reply::Array(replies) = reply { replies } else { Vec::new() };
            self.client.call_words(&words).await.map(replies)
        } else {
            let command = |(key, value): (&String, &String)| match value.as_str() {
                "0" => format!("LRANGE {key} 0 -1"),
                _ => format!("RPUSH {key} {value}"),
            };
            match &keys.iter().zip(&values).map(command).collect::<Vec<_>>()[..] {
                [only] => self.client.call(only).await.map(|reply| vec![reply]),
                commands => self.client.transaction(commands).await,
            }
        };
        let action = |replies: Vec<Reply>| {
            for (access, reply) in accesses.iter_mut().zip(&replies) {
                if let ListAccess::Read(_, values) = access {
                    *values = numbers(reply);
                }
            }
            Action::Transaction(accesses)
        };
        self.record(call, result, action).map(drop)
    }

    pub(super) async fn push(&mut self) -> Result<(), Failure> {
        let (call, value) = (self.begin("queue"), self.cluster.history.new_value());
        let result = self.client.call(&format!("RPUSH {} {value}", call.key)).await.map(drop);
        self.record(call, result, |()| Action::Push(value))
    }

    pub(super) async fn pop(&mut self) -> Result<(), Failure> {
        let call = self.begin("queue");
        // The other key is always empty. It is in the queue's partition, and makes the pop read before it writes.
        let other = if self.random.chance(50) { format!("{{{}}}empty ", call.key) } else { String::new() };
        let result = self.client.call(&format!("BLPOP {other}{} 0.5", call.key)).await;
        self.record(call, result.map(|reply| numbers(&reply).pop()), Action::Pop).map(drop)
    }

    pub(super) async fn read_queue(&mut self) -> Result<(), Failure> {
        let call = self.begin("queue");
        let result = self.client.call(&format!("LRANGE {} 0 -1", call.key)).await;
        self.record(call, result.map(|reply| numbers(&reply)), Action::Remainder).map(drop)
    }

    /// Reads every list that transactions have used in the current era.
    pub(super) async fn read_all_lists(&mut self) -> Result<(), Failure> {
        let era = self.table().era();
        let keys: BTreeSet<String> = (self.cluster.history.calls().iter())
            .filter(|call| call.table == self.table().name && call.era == era)
            .filter(|call| matches!(call.action, Action::Transaction(_)))
            .map(|call| call.key.clone())
            .collect();
        for key in keys {
            let reads = (0..LISTS).map(|list| ListAccess::Read(list, Vec::new())).collect();
            self.transaction(Pending { era, key, start: timeline::now() }, reads, false).await?;
        }
        Ok(())
    }
}
