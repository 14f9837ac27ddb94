//! The run that is under way, as all functions of its interpreter share it.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::words::Words;
use crate::{Calls, Value, json};

/// What belongs to one run. The buffers serve all runs of an interpreter.
#[derive(Default)]
pub(crate) struct Running {
    pub(crate) calls: Option<Box<dyn Calls>>,
    /// Of the protocol whose replies the script wants.
    pub(crate) version: u8,
    pub(crate) random: u64,
    pub(crate) json: json::Options,
    /// The keys, and behind them the arguments.
    pub(crate) given: Words,
    pub(crate) keys: usize,
    /// The command that the script calls.
    pub(crate) words: Words,
    /// The reply to it.
    pub(crate) reply: Option<Value>,
    /// What the command has panicked with: it goes on when the script has ended.
    pub(crate) panic: Option<Box<dyn Any + Send>>,
}

pub(crate) type Shared = Arc<Mutex<Running>>;

impl Running {
    pub(crate) fn begin(
        &mut self,
        (keys, arguments): (&[&[u8]], &[&[u8]]),
        calls: Box<dyn Calls>,
        random: u64,
    ) {
        (self.calls, self.version, self.random, self.json) =
            (Some(calls), 2, random, json::Options::default());
        self.keys = keys.len();
        keys.iter().chain(arguments).for_each(|word| self.given.push(word));
    }

    /// Gives back who has answered the calls.
    pub(crate) fn end(&mut self) -> Option<Box<dyn Calls>> {
        self.given.clear();
        self.words.clear();
        self.reply = None;
        self.calls.take()
    }
}
