//! A request from a connected node, and the routing of its reply.

use std::ops::Range;
use std::sync::Arc;

use mnemon_etf::Reader;
use mnemon_table::{CancelOnDrop, limit_searches};
use mnemon_term::Term;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::answer::{Answer, ErrorReply};
use crate::encoding;
use crate::envelope::Caller;
use crate::outbox::{Outbox, QueuedFrame};
use crate::service::{CallResult, Service, stack};
use crate::signal::{self, Name};
use crate::tables::{is_long, mentions_long_request};

/// Requests larger than this are decoded on a separate thread.
const LARGE_REQUEST_BYTES: usize = 64 << 10;
/// The bytes of records that a search may copy into memory, unless replies may be larger.
const SEARCH_BYTES: usize = 128 << 20;

/// A queued or running request.
pub(crate) struct Job {
    /// The sending process. Requests from one process run in order, matching Erlang's message ordering.
    pub(crate) process: Box<[u8]>,
    pub(crate) wanted: RequestKind,
    /// The message, and the request's range within it.
    pub(crate) message: (Vec<u8>, Range<usize>),
}

/// The kind of request and the destination of its reply.
pub(crate) enum RequestKind {
    /// A request to a registered name. The caller is `None` if no reply is expected.
    Answer(Name, Option<Caller>),
    /// A function call in a new process, whose exit reason carries the result.
    Call(Call),
}

/// A remote function call. Erlang's `rpc` and `erpc` send it as a request to spawn `erpc:execute_call` or
/// `erpc:execute_cast`.
pub(crate) struct Call {
    pub(crate) module: Name,
    pub(crate) function: Name,
    /// The encoded pid allocated for this call.
    pub(crate) process: Vec<u8>,
    pub(crate) caller: Box<[u8]>,
    /// The reference that identifies the result to the caller, or `None` for a cast.
    pub(crate) result: Option<Box<[u8]>>,
    /// The reference of the caller's monitor on `process`.
    pub(crate) monitor: Box<[u8]>,
}

impl Job {
    fn request(&self) -> &[u8] {
        self.message.0.get(self.message.1.clone()).unwrap_or_default()
    }

    /// The memory that the request uses while queued, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.message.0.len()
    }

    /// The name of the request or function, or `None` if the request is malformed.
    fn verb(&self, service: &Service) -> Option<Name> {
        let mut reader = Reader::new(self.request(), service.limits);
        match &self.wanted {
            RequestKind::Call(call) => Some(call.function.clone()),
            RequestKind::Answer(..) => {
                reader.clone().atom().or_else(|_| reader.tuple().and_then(|_| reader.atom())).ok()
            }
        }
    }

    /// Whether the request only frees state that also expires by itself.
    pub(crate) fn is_optional(&self, service: &Service) -> bool {
        self.verb(service).is_some_and(|verb| verb.as_str() == "transaction_close")
    }

    /// Whether the request may run long enough to delay other requests.
    fn is_long(&self, service: &Service) -> bool {
        // A transaction is also long if it contains a long read, such as `select`.
        self.bytes() > LARGE_REQUEST_BYTES
            || self.verb(service).is_some_and(|verb| {
                is_long(verb.as_str())
                    || verb.as_str().starts_with("transaction") && mentions_long_request(self.request())
            })
    }

    /// Whether the request continues a retry loop, which may hold locks.
    fn may_hold_locks(&self, service: &Service) -> bool {
        let mut reader = Reader::new(self.request(), service.limits);
        reader.tuple().and_then(|_| reader.atom()).is_ok_and(|verb| {
            matches!(verb.as_str(), "transaction_next" | "transaction_finish")
                && matches!(reader.term(), Ok(Term::Binary(id)) if service.tables.attempts.is_retried(&id))
        })
    }

    /// Executes the request and sends the reply. `own_long` limits how many long requests from the calling
    /// Erlang node run concurrently.
    pub(crate) async fn run(self, service: Arc<Service>, outbox: Outbox, own_long: Arc<Semaphore>) {
        if !self.is_long(&service) {
            if let Some(frame) = self.perform(&service, &outbox).await {
                outbox.send_reserved(frame).await;
            }
            return;
        }
        // Requests that wait for locks may occupy all threads, so the holders of locks have their own limit.
        let (_own, thread) = if self.may_hold_locks(&service) {
            (None, None)
        } else {
            let Ok(own) = own_long.acquire().await else { return };
            let Ok(thread) = service.long_requests.clone().acquire_owned().await else { return };
            (Some(own), Some(thread))
        };
        let (runtime, capacity) = (Handle::current(), outbox.clone());
        let (search_bytes, cancel) =
            (service.tables.max_answer_bytes.max(SEARCH_BYTES), CancelOnDrop::default());
        let work = cancel.cover(async move {
            service.permits.run(limit_searches(search_bytes, self.perform(&service, &capacity))).await
        });
        let performed = tokio::task::spawn_blocking(move || (runtime.block_on(work), thread));
        match performed.await {
            Ok((Some(frame), _thread)) => outbox.send_reserved(frame).await,
            Ok((None, _)) => {}
            // Propagate the panic to the request queue, which handles it.
            Err(stopped) if stopped.is_panic() => std::panic::resume_unwind(stopped.into_panic()),
            Err(_) => {}
        }
    }

    /// Executes the request and encodes the reply once the outbox has capacity for it.
    async fn perform(&self, service: &Service, outbox: &Outbox) -> Option<QueuedFrame> {
        match &self.wanted {
            RequestKind::Answer(name, caller) => {
                let reply = service.answer(&self.process, name, self.request()).await;
                let caller = caller.as_ref()?;
                let capacity = outbox.capacity(reply.bytes()).await;
                Some((caller.answer(&service.own, reply.encode().as_bytes()), capacity))
            }
            RequestKind::Call(call) => {
                let called = service.call(&call.caller, &call.module, &call.function, self.request()).await;
                let capacity = match &called {
                    CallResult::Returned(reply) => outbox.capacity(reply.bytes()).await,
                    CallResult::Raised(cause) => outbox.capacity(cause.len() + self.request().len()).await,
                };
                Some((call.end(called, self.request())?, capacity))
            }
        }
    }

    /// Builds the error reply for a request that was not started.
    pub(crate) fn refuse(&self, service: &Service, refusal: ErrorReply) -> Option<Vec<u8>> {
        let answer = Answer::from(refusal);
        match &self.wanted {
            RequestKind::Answer(_, caller) => {
                caller.as_ref().map(|caller| caller.answer(&service.own, answer.as_bytes()))
            }
            RequestKind::Call(call) => call.end(CallResult::Returned(answer.into()), &[]),
        }
    }
}

impl Call {
    /// Builds the signal for the process's exit, whose reason carries the result.
    fn end(&self, called: CallResult, arguments: &[u8]) -> Option<Vec<u8>> {
        let result = self.result.as_ref()?;
        let mut reason = Vec::new();
        match called {
            CallResult::Returned(value) => {
                encoding::tuple(3, &mut reason);
                reason.extend(result);
                encoding::atom("return", &mut reason);
                reason.extend(value.encode().as_bytes());
            }
            CallResult::Raised(cause) => {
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
