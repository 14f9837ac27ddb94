//! Runs writes of many megabytes on a blocking thread. Copying the values and checksumming them for the log
//! would otherwise delay the other clients of the I/O thread.
//!
//! The request bytes are not copied. The connection hands over its buffer when `Client::request_sender` shows
//! that a task is waiting for it.

use tokio::sync::oneshot;

use super::Client;
use crate::answer::Answer;
use crate::command::{Command, Run, flag};
use crate::executor::{Execution, Executor};
use crate::protocol::{Limits, Parser, Progress};

/// Minimum total argument size for offloading. Smaller writes take a few milliseconds at most.
pub(super) const LARGE_WRITE_BYTES: usize = 4 << 20;

/// The raw bytes of a command.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) bytes: Vec<u8>,
    /// The offset of the command in `bytes`.
    pub(crate) start: usize,
}

/// Sends the bytes of the last request to the task that is waiting for them.
pub(crate) type RequestSender = oneshot::Sender<Request>;

impl Client {
    /// Runs a large write on a blocking thread if possible. Returns `None` if it should run on this thread.
    #[cold]
    pub(super) fn run_on_blocking_thread(&mut self, command: &Command) -> Option<Execution> {
        let catalog = &self.host().catalog;
        let is_plain = matches!(command.run, Run::Data(_)) && command.has(flag::WRITE);
        // In a cluster, writes are split into messages and have a lower size limit.
        let is_of_group =
            catalog.has_groups() || catalog.has_remote_tables() || self.executor.commits_asynchronously;
        if !is_plain || is_of_group || self.handle.thread.is_none() {
            return None;
        }
        let executor = Executor::new(self.host(), self.executor.number, self.version());
        let (request_sender, request) = oneshot::channel();
        self.request_sender = Some(request_sender);
        Some(Execution::Later(Box::pin(async move {
            let Ok(request) = request.await else {
                return failed("the connection closed before the command started");
            };
            match mnemon_platform::spawn_blocking(move || run(executor, &request)).await {
                Ok(Execution::Done(answer)) => answer,
                Ok(Execution::Later(answering) | Execution::Waiting(answering)) => answering.await,
                Ok(Execution::Behind(_)) => failed("the table has moved to other nodes"),
                Err(stopped) => failed(&stopped.to_string()),
            }
        })))
    }
}

fn run(mut executor: Executor, request: &Request) -> Execution {
    // The request was already checked against the limits when it arrived.
    let limits = Limits { max_bulk_len: usize::MAX, max_request_len: usize::MAX, ..Limits::default() };
    let mut parser = Parser::new(limits);
    let bytes = request.bytes.get(request.start..).unwrap_or_default();
    match parser.advance(bytes) {
        Ok(Progress::Command { .. }) => executor.execute(parser.args(bytes)),
        _ => Execution::Done(failed("internal error: a worker thread could not parse the request")),
    }
}

fn failed(cause: &str) -> Answer {
    Answer::failure(format!("TRYAGAIN the command was not run: {cause}"))
}
