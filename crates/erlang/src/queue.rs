//! The request queue of one connected node. Requests run concurrently, except that requests from the same
//! process run in order.
//!
//! Invariants: no process waits for another process's request, and the queue is bounded in count and in
//! bytes. When it is full, reading continues only as capacity is freed. If it makes no progress, for example
//! because the cluster has no quorum, calls are rejected immediately. Casts block the requests behind them
//! instead. Only a cast of `transaction_close` is dropped, because an open attempt also expires.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

use crate::answer::ErrorReply;
use crate::job::Job;
use crate::outbox::Outbox;
use crate::reason::Reason;
use crate::service::Service;

/// The maximum number of running and queued requests per node.
const MAX_REQUESTS: usize = 10_000;
/// The maximum total size of the running and queued requests per node.
const MAX_BYTES: usize = 256 << 20;
/// The maximum number of long-running requests, such as `select`, that one Erlang node can have in progress.
/// It keeps a node that does not read its replies from starving other nodes.
const LONG_REQUESTS: usize = 8;
/// How long reading pauses on a full queue before the queue is considered stuck.
const PROGRESS_WITHIN: Duration = Duration::from_millis(500);

/// The process whose request has completed, and the size of the request.
type CompletedRequest = (Box<[u8]>, usize);

pub(crate) struct Queue {
    service: Arc<Service>,
    outbox: Outbox,
    running: JoinSet<CompletedRequest>,
    /// Each process's requests that are queued behind its running request.
    waiting: HashMap<Box<[u8]>, VecDeque<Job>>,
    long_requests: Arc<Semaphore>,
    requests: usize,
    bytes: usize,
    /// The queue is full and makes no progress.
    is_stuck: bool,
}

impl Queue {
    pub(crate) fn new(service: Arc<Service>, outbox: Outbox) -> Self {
        Self {
            service,
            outbox,
            running: JoinSet::new(),
            waiting: HashMap::new(),
            long_requests: Arc::new(Semaphore::new(LONG_REQUESTS)),
            requests: 0,
            bytes: 0,
            is_stuck: false,
        }
    }

    /// Runs incoming requests until the channel closes and all requests have completed.
    ///
    /// # Errors
    /// Fails if a request panicked, because its process would otherwise wait forever.
    pub(crate) async fn run(mut self, mut jobs: mpsc::Receiver<Job>) -> io::Result<()> {
        loop {
            tokio::select! {
                ended = self.running.join_next(), if !self.running.is_empty() => self.finish_request(ended)?,
                job = jobs.recv() => match job {
                    Some(job) => self.take(job).await?,
                    None => break,
                },
            }
        }
        while !self.running.is_empty() {
            let ended = self.running.join_next().await;
            self.finish_request(ended)?;
        }
        Ok(())
    }

    async fn take(&mut self, job: Job) -> io::Result<()> {
        while self.requests >= MAX_REQUESTS || self.requests > 0 && self.bytes + job.bytes() > MAX_BYTES {
            if !self.is_stuck {
                match timeout(PROGRESS_WITHIN, self.running.join_next()).await {
                    Ok(ended) => self.finish_request(ended)?,
                    Err(_) => self.is_stuck = true,
                }
                continue;
            }
            let text = "too many requests from your node are queued, so this one was not run; retry later";
            if let Some(frame) = job.refuse(&self.service, ErrorReply::new(Reason::Overloaded, text)) {
                self.outbox.send(frame).await;
                return Ok(());
            }
            if job.is_optional(&self.service) {
                return Ok(());
            }
            let ended = self.running.join_next().await;
            self.finish_request(ended)?;
        }
        self.requests += 1;
        self.bytes += job.bytes();
        match self.waiting.get_mut(&job.process) {
            Some(before) => before.push_back(job),
            None => {
                self.waiting.insert(job.process.clone(), VecDeque::new());
                self.start(job);
            }
        }
        Ok(())
    }

    /// Handles a completed request and starts the same process's next one.
    fn finish_request(&mut self, ended: Option<Result<CompletedRequest, JoinError>>) -> io::Result<()> {
        let Some((process, bytes)) = ended.transpose().map_err(io::Error::other)? else { return Ok(()) };
        self.is_stuck = false;
        self.requests -= 1;
        self.bytes -= bytes;
        match self.waiting.get_mut(&process).and_then(VecDeque::pop_front) {
            Some(job) => self.start(job),
            None => drop(self.waiting.remove(&process)),
        }
        Ok(())
    }

    fn start(&mut self, job: Job) {
        let (process, bytes) = (job.process.clone(), job.bytes());
        let running = job.run(self.service.clone(), self.outbox.clone(), self.long_requests.clone());
        self.running.spawn(async move {
            running.await;
            (process, bytes)
        });
    }
}
