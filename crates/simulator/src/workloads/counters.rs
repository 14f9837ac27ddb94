//! The workload on counters. It increments them with single commands, in scripts, in pipelines and in transactions.

use mnemon_resp::protocol::Reply;

use super::TableClient;
use super::rows::{KEYS, number_in, read_command};
use crate::client::Failure;
use crate::history::Action;

/// The number of commands in a pipeline. It exceeds the number of counters, so some share a key.
const PIPELINED: usize = 4;
/// Loses an increment unless its read and its write are atomic.
const INCREMENT: &str =
    "local n = (redis.call('GET', KEYS[1]) or 0) + 1 redis.call('SET', KEYS[1], n) return n";

fn incremented(reply: &Reply) -> u64 {
    number_in(reply).expect("a counter is a number")
}

impl TableClient {
    pub(super) async fn increment(&mut self, number: u64) -> Result<(), Failure> {
        let form = self.random.below(6);
        let can_watch = self.table().database().is_some() && !self.table().is_eventual();
        if form == 0 {
            return self.pipeline_counters(can_watch && number == 0).await;
        }
        let call = self.begin(&format!("counter{number}"));
        let command = self.increment_command(&call.key);
        let result = match form {
            1 | 2 if can_watch => self.increment_watched(&call.key).await,
            1 => self.client.transaction(&[command]).await.map(|replies| incremented(&replies[0])),
            3 | 4 if can_watch => self
                .client
                .call_words(&["EVAL", INCREMENT, "1", &call.key])
                .await
                .map(|reply| incremented(&reply)),
            _ => self.client.call(&command).await.map(|reply| incremented(&reply)),
        };
        self.record(call, result, Action::Increment).map(drop)
    }

    pub(super) async fn read_counter(&mut self, number: u64) -> Result<u64, Failure> {
        let call = self.begin(&format!("counter{number}"));
        let result = self.get(&call.key).await.map(Option::unwrap_or_default);
        self.record(call, result, Action::Count)
    }

    fn increment_command(&self, key: &str) -> String {
        match self.table().database() {
            Some(_) => format!("INCR {key}"),
            None => format!("T.COUNTER {} {key} n 1", self.table().name),
        }
    }

    /// Reads a counter and writes the next value. This loses an increment if `WATCH` misses a change.
    async fn increment_watched(&mut self, key: &str) -> Result<u64, Failure> {
        self.client.prepare(&format!("WATCH {key}")).await?;
        let value = number_in(&self.client.prepare(&format!("GET {key}")).await?).unwrap_or_default() + 1;
        self.client.transaction(&[format!("SET {key} {value}")]).await.map(|_| value)
    }

    /// Sends reads and increments in one pipeline. The counters may be in different partitions, unless scripts
    /// increment them.
    async fn pipeline_counters(&mut self, with_scripts: bool) -> Result<(), Failure> {
        let (mut calls, mut commands) = (Vec::new(), Vec::new());
        for _ in 0..PIPELINED {
            let (is_write, number) = (self.random.chance(60), self.random.below(KEYS));
            let call = self.begin(&format!("counter{}", if with_scripts { 0 } else { number }));
            commands.push(if is_write && with_scripts {
                format!("EVAL return(redis.call('INCR',KEYS[1])) 1 {}", call.key)
            } else if is_write {
                self.increment_command(&call.key)
            } else {
                read_command(self.table(), &call.key)
            });
            calls.push((call, if is_write { Action::Increment } else { Action::Count }));
        }
        let (results, mut outcome) = (self.client.pipeline(&commands).await, Ok(()));
        for ((call, action), result) in calls.into_iter().zip(results) {
            let value = result.map(|reply| number_in(&reply).unwrap_or_default());
            outcome = outcome.and(self.record(call, value, action).map(drop));
        }
        outcome
    }
}
