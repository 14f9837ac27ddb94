//! One client for each server, run in lockstep.
//!
//! Invariant: both servers have the same data. This server therefore runs a command first, and Redis receives it
//! only if it was not refused because of a documented limitation.

use std::net::SocketAddr;

use mnemon_resp::protocol::Reply;

use super::commands::{called, words};
use super::limitations::is_documented;
use super::placements::Target;
use super::{Command, equal_enough};
use crate::client::Client;

/// The maximum number of pages that a `SCAN` may take.
const MAX_PAGES: usize = 100;

/// A reply and its bytes.
type Received = (Reply, Vec<u8>);

/// The position of the cursor in a `SCAN`, or in a script that calls it.
fn scan_cursor_at(command: &Command) -> Option<usize> {
    let inner = called(command).unwrap_or_else(|| command.clone());
    (inner[0] == b"SCAN").then(|| command.len() - inner.len() + 1)
}

pub(super) struct Pair {
    pub(super) target: Target,
    /// The number of commands that both servers have run.
    pub(super) compared: usize,
    /// The number of transactions of several commands that both servers have committed.
    pub(super) transactions: usize,
    refused: usize,
    ours: Client,
    theirs: Client,
    version: &'static str,
    history: Vec<String>,
}

impl Pair {
    pub(super) fn connect(target: Target, redis: SocketAddr, version: &'static str) -> Self {
        let [ours, theirs] = [target.addr, redis].map(|addr| {
            let mut client = Client::connect(addr);
            let greeting = client.call(&["HELLO", version]);
            assert!(!greeting.is_error(), "{greeting:?}");
            client
        });
        Self { target, compared: 0, transactions: 0, refused: 0, ours, theirs, version, history: Vec::new() }
    }

    /// The number of commands that were compared or refused.
    pub(super) fn sent(&self) -> usize {
        self.compared + self.refused
    }

    /// Adds a command to the history that a failure shows.
    pub(super) fn record(&mut self, prefix: &str, command: &Command) {
        let shown: Vec<_> = command.iter().map(|arg| arg.escape_ascii().to_string()).collect();
        self.history.push(format!("{prefix}{}", shown.join(" ")));
    }

    /// Compares the replies to one command. Returns this server's, or `None` for a documented refusal.
    pub(super) fn ask(&mut self, command: &Command) -> Option<Reply> {
        let mut ours = self.ask_ours(command);
        if is_documented(self.target.placement, &[command], &ours.0) {
            self.record_refusal(1);
            return None;
        }
        if self.target.placement.is_partitioned()
            && let Some(cursor_at) = scan_cursor_at(command)
        {
            self.finish_scan(command, cursor_at, &mut ours.0);
        }
        self.compare(command, &ours, &[]);
        Some(ours.0)
    }

    /// Compares the replies to a transaction. `watch` is the `WATCH` that both servers have accepted for it.
    pub(super) fn transact(&mut self, watch: Option<&Command>, commands: &[Command], end: &str) {
        let (placement, multi, end) = (self.target.placement, words(&["MULTI"]), words(&[end]));
        let opened = self.ask_ours(&multi);
        let mut queued: Vec<_> = commands.iter().map(|command| (command, self.ask_ours(command))).collect();
        let mut ended = self.ask_ours(&end);

        let all: Vec<&Command> = watch.into_iter().chain([&multi]).chain(commands).collect();
        let is_refusal = |received: &Received| is_documented(placement, &all, &received.0);
        if is_refusal(&ended) || queued.iter().any(|(_, received)| is_refusal(received)) {
            let is_discarded = ended.0.is_error() || end[0] == b"DISCARD";
            assert!(is_discarded, "EXEC ran after a refusal: {:?}\n{}", ended.0, self.context());
            assert_eq!(self.theirs.say("UNWATCH"), Reply::OK);
            self.record_refusal(commands.len() + 2);
            return;
        }
        if let Reply::Array(results) = &mut ended.0 {
            assert_eq!(results.len(), queued.len(), "{}", self.context());
            // A command that is refused while the transaction runs does not affect the others.
            for place in (0..queued.len()).rev() {
                if is_documented(placement, &[queued[place].0], &results[place]) {
                    queued.remove(place);
                    results.remove(place);
                    self.record_refusal(1);
                }
            }
            self.transactions += usize::from(results.len() > 1);
        }

        self.compare(&multi, &opened, &[]);
        for (command, received) in &queued {
            self.compare(command, received, &[]);
        }
        let queued: Vec<&Command> = queued.iter().map(|(command, _)| *command).collect();
        self.compare(&end, &ended, &queued);
    }

    fn ask_ours(&mut self, command: &Command) -> Received {
        self.record("", command);
        self.ours.send(command);
        self.ours.receive()
    }

    fn record_refusal(&mut self, commands: usize) {
        self.refused += commands;
        self.history.push(format!("({commands} refused and not sent to Redis)"));
    }

    /// Replaces the first page of a `SCAN` with one that has all keys, because a page covers only one partition.
    fn finish_scan(&mut self, command: &Command, cursor_at: usize, reply: &mut Reply) {
        let (mut next, mut keys) = (command.clone(), Vec::new());
        for _ in 0..MAX_PAGES {
            let Reply::Array(page) = &mut *reply else { return };
            let [Reply::Bulk(cursor), Reply::Array(found)] = page.as_mut_slice() else { return };
            keys.append(found);
            if *cursor == b"0" {
                *found = keys;
                return;
            }
            next[cursor_at].clone_from(cursor);
            *reply = self.ask_ours(&next).0;
        }
    }

    /// Whether a `SCAN` in a transaction has returned a cursor and some of Redis's keys: those of one partition.
    fn is_first_page(&self, command: &Command, ours: &Reply, theirs: &Reply) -> bool {
        let (Reply::Array(ours), Reply::Array(theirs)) = (ours, theirs) else { return false };
        let ([cursor, Reply::Array(page)], [_, Reply::Array(all)]) = (&ours[..], &theirs[..]) else {
            return false;
        };
        let is_paged = self.target.placement.is_partitioned() && scan_cursor_at(command).is_some();
        is_paged && *cursor != Reply::bulk("0") && page.iter().all(|key| all.contains(key))
    }

    /// Sends a command to Redis and requires this server's reply. `queued` has the commands of an `EXEC`.
    fn compare(&mut self, command: &Command, (our_reply, our_bytes): &Received, queued: &[&Command]) {
        self.theirs.send(command);
        let (their_reply, their_bytes) = self.theirs.receive();
        let is_equal = match (our_reply, &their_reply) {
            _ if *our_bytes == their_bytes => true,
            (Reply::Array(ours), Reply::Array(theirs)) if command[0] == b"EXEC" => {
                let mut replies = queued.iter().zip(ours.iter().zip(theirs));
                ours.len() == theirs.len()
                    && replies.all(|(command, (one, other))| {
                        one == other
                            || equal_enough(command, one, other)
                            || self.is_first_page(command, one, other)
                    })
            }
            (ours, theirs) => equal_enough(command, ours, theirs),
        };
        assert!(
            is_equal,
            "the replies to {} differ\n  ours:   {}\n  theirs: {}\n{}",
            command[0].escape_ascii(),
            our_bytes.escape_ascii(),
            their_bytes.escape_ascii(),
            self.context()
        );
        self.compared += 1;
    }

    /// The target and the last commands, for the message of a failure.
    fn context(&self) -> String {
        let history = self.history[self.history.len().saturating_sub(25)..].join("\n  ");
        format!("on {:?} with RESP{} after\n  {history}", self.target, self.version)
    }
}
