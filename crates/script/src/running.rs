//! The state of the current run, shared by all functions of its interpreter.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::borrowed_calls::BorrowedCalls;
use crate::words::Words;
use crate::{Value, json};

/// The state of one run. The buffers are reused across runs.
#[derive(Default)]
pub(crate) struct Running {
    pub(crate) calls: BorrowedCalls,
    /// The protocol version in which the script wants replies.
    pub(crate) version: u8,
    pub(crate) random: u64,
    pub(crate) json: json::Options,
    /// The keys, followed by the arguments.
    pub(crate) given: Words,
    pub(crate) keys: usize,
    pub(crate) has_called: bool,
    /// The command that the script calls.
    pub(crate) words: Words,
    /// The reply to the current command.
    pub(crate) reply: Option<Value>,
    /// The payload of a panic in a command. The panic resumes after the script ends.
    pub(crate) panic: Option<Box<dyn Any + Send>>,
}

pub(crate) type Shared = Arc<Mutex<Running>>;

impl Running {
    pub(crate) fn begin(&mut self, (keys, arguments): (&[&[u8]], &[&[u8]]), random: u64) {
        (self.version, self.random, self.json) = (2, random, json::Options::default());
        (self.keys, self.has_called) = (keys.len(), false);
        keys.iter().chain(arguments).for_each(|word| self.given.push(word));
    }

    pub(crate) fn end(&mut self) {
        self.given.clear();
        self.words.clear();
        self.reply = None;
    }
}
