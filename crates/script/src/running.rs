//! The state of the current run, shared by all functions of its interpreter.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::borrowed_calls::BorrowedCalls;
use crate::words::{MAX_IDLE_CAPACITY, Words};
use crate::{Value, json};

/// The state of one run. The buffers are reused across runs.
#[derive(Default)]
pub(crate) struct Running {
    pub(crate) calls: BorrowedCalls,
    /// The protocol version in which the script wants replies.
    pub(crate) version: u8,
    pub(crate) random: u64,
    pub(crate) json: json::Settings,
    pub(crate) has_called: bool,
    /// The command that the script calls.
    pub(crate) words: Words,
    /// The reply to the current command.
    pub(crate) reply: Option<Value>,
    /// The output or the scratch space of the current library function.
    pub(crate) buffer: Vec<u8>,
    /// See [`Call::digits`](crate::library::Call::digits).
    pub(crate) digits: String,
    /// The result of a script that has returned, or the limit that it exceeds.
    pub(crate) result: Option<Result<Value, String>>,
}

pub(crate) type Shared = Arc<Mutex<Running>>;

impl Running {
    pub(crate) fn begin(&mut self, random: u64) {
        (self.version, self.random, self.json) = (2, random, json::Settings::default());
        self.has_called = false;
    }

    pub(crate) fn end(&mut self) {
        self.words.clear();
        self.reply = None;
        self.buffer.clear();
        self.buffer.shrink_to(MAX_IDLE_CAPACITY);
    }
}
