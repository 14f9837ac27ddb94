//! One request of a connected node, and how its answer finds back.

use std::ops::Range;
use std::sync::Arc;

use mnemon_etf::Reader;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::answer::{Answer, ErrorReply};
use crate::encoding;
use crate::envelope::Caller;
use crate::outbox::{Outbox, Waiting};
use crate::service::{Called, Service, stack};
use crate::signal::{self, Name};
use crate::tables::{has_long, is_long};

/// Requests longer than this are read on a thread of their own.
const LONG: usize = 64 << 10;

/// A request that waits for its turn, or runs.
pub(crate) struct Job {
    /// Whose request it is: those of one process are done in their order, as Erlang promises of messages.
    pub(crate) process: Box<[u8]>,
    pub(crate) wanted: Wanted,
    /// Where the request is in the message.
    pub(crate) message: (Vec<u8>, Range<usize>),
}

/// What is asked for, and where the answer goes.
pub(crate) enum Wanted {
    /// A registered name is to answer, unless nobody waits.
    Answer(Name, Option<Caller>),
    /// A function is to run in a process of its own, which ends with its result.
    Call(Call),
}

/// `erpc:execute_call` and `execute_cast`, by which Erlang's `rpc` and `erpc` call functions.
pub(crate) struct Call {
    pub(crate) module: Name,
    pub(crate) function: Name,
    /// The process that it runs in.
    pub(crate) process: Vec<u8>,
    pub(crate) caller: Box<[u8]>,
    /// The reference that the caller knows the result by; `None` when nobody waits.
    pub(crate) result: Option<Box<[u8]>>,
    /// The monitor of the caller.
    pub(crate) monitor: Box<[u8]>,
}

impl Job {
    fn request(&self) -> &[u8] {
        self.message.0.get(self.message.1.clone()).unwrap_or_default()
    }

    /// Bytes that the request takes while it waits.
    pub(crate) fn bytes(&self) -> usize {
        self.message.0.len()
    }

    /// Whether the request may take so long that others must not wait for it.
    fn is_long(&self, service: &Service) -> bool {
        let mut reader = Reader::new(self.request(), service.limits);
        let verb = match &self.wanted {
            Wanted::Call(call) => Ok(call.function.clone()),
            Wanted::Answer(..) => {
                reader.clone().atom().or_else(|_| reader.tuple().and_then(|_| reader.atom()))
            }
        };
        // What a transaction reads stands within it.
        self.bytes() > LONG
            || verb.is_ok_and(|verb| {
                is_long(verb.as_str()) || verb.as_str().starts_with("transaction") && has_long(self.request())
            })
    }

    /// Does what is asked for and sends the answer. `own_long`: how many long requests of this node may run.
    pub(crate) async fn run(self, service: Arc<Service>, outbox: Outbox, own_long: Arc<Semaphore>) {
        if !self.is_long(&service) {
            if let Some(frame) = self.perform(&service, &outbox).await {
                outbox.give(frame).await;
            }
            return;
        }
        let Ok(_own) = own_long.acquire().await else { return };
        let Ok(thread) = service.long_requests.clone().acquire_owned().await else { return };
        let (runtime, room) = (Handle::current(), outbox.clone());
        let performed = tokio::task::spawn_blocking(move || {
            (runtime.block_on(service.permits.run(self.perform(&service, &room))), thread)
        });
        match performed.await {
            Ok((Some(frame), _thread)) => outbox.give(frame).await,
            Ok((None, _)) => {}
            // Who runs the requests sees to it.
            Err(stopped) if stopped.is_panic() => std::panic::resume_unwind(stopped.into_panic()),
            Err(_) => {}
        }
    }

    /// Does what is asked for, and writes the answer when there is room for it.
    async fn perform(&self, service: &Service, outbox: &Outbox) -> Option<Waiting> {
        match &self.wanted {
            Wanted::Answer(name, caller) => {
                let reply = service.answer(name, self.request()).await;
                let caller = caller.as_ref()?;
                let room = outbox.room(reply.bytes()).await;
                Some((caller.answer(&service.own, reply.encode().as_bytes()), room))
            }
            Wanted::Call(call) => {
                let called = service.call(&call.module, &call.function, self.request()).await;
                let room = match &called {
                    Called::Returned(reply) => outbox.room(reply.bytes()).await,
                    Called::Raised(cause) => outbox.room(cause.len() + self.request().len()).await,
                };
                Some((call.end(called, self.request())?, room))
            }
        }
    }

    /// The answer that the request was not begun.
    pub(crate) fn refuse(&self, service: &Service, refusal: ErrorReply) -> Option<Vec<u8>> {
        let answer = Answer::from(refusal);
        match &self.wanted {
            Wanted::Answer(_, caller) => {
                caller.as_ref().map(|caller| caller.answer(&service.own, answer.as_bytes()))
            }
            Wanted::Call(call) => call.end(Called::Returned(answer.into()), &[]),
        }
    }
}

impl Call {
    /// The end of the process, whose reason is the result.
    fn end(&self, called: Called, arguments: &[u8]) -> Option<Vec<u8>> {
        let result = self.result.as_ref()?;
        let mut reason = Vec::new();
        match called {
            Called::Returned(value) => {
                encoding::tuple(3, &mut reason);
                reason.extend(result);
                encoding::atom("return", &mut reason);
                reason.extend(value.encode().as_bytes());
            }
            Called::Raised(cause) => {
                encoding::tuple(4, &mut reason);
                reason.extend(result);
                encoding::atom("error", &mut reason);
                reason.extend(cause);
                stack(&self.module, &self.function, arguments, &mut reason);
            }
        }
        Some(signal::down(&self.process, &self.caller, &self.monitor, &reason))
    }
}
