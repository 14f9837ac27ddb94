//! The requests of one connected node: they run beside each other, but those of one process one after the other.
//!
//! What must stay true: nobody waits for the request of another process, and what waits is bounded in number and bytes. Beyond that the node
//! reads on as room is made. When none is made, as while a majority of a cluster is missing, a caller is told so at once; what nobody waits
//! for is never dropped, and keeps what follows it waiting.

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
use crate::service::Service;

/// Requests of one node that run or wait.
const MAX_REQUESTS: usize = 10_000;
/// Bytes that they take.
const MAX_BYTES: usize = 256 << 20;
/// Long requests of one node at the same time, so that others have theirs while it does not take its answers.
const LONG_REQUESTS: usize = 8;
/// How long nothing more is read while there is no room, unless some is made.
const PROGRESS_WITHIN: Duration = Duration::from_millis(500);

/// The process whose request has ended, and the bytes that it took.
type Ended = (Box<[u8]>, usize);

pub(crate) struct Queue {
    service: Arc<Service>,
    outbox: Outbox,
    running: JoinSet<Ended>,
    /// What the processes have asked for beside the request that runs.
    waiting: HashMap<Box<[u8]>, VecDeque<Job>>,
    long_requests: Arc<Semaphore>,
    requests: usize,
    bytes: usize,
    /// There is no room, and none is made.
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

    /// Runs what comes, until nothing comes any more and all is done.
    ///
    /// # Errors
    /// When a request has panicked: its process would wait forever.
    pub(crate) async fn run(mut self, mut jobs: mpsc::Receiver<Job>) -> io::Result<()> {
        loop {
            tokio::select! {
                ended = self.running.join_next(), if !self.running.is_empty() => self.go_on(ended)?,
                job = jobs.recv() => match job {
                    Some(job) => self.take(job).await?,
                    None => break,
                },
            }
        }
        while !self.running.is_empty() {
            let ended = self.running.join_next().await;
            self.go_on(ended)?;
        }
        Ok(())
    }

    async fn take(&mut self, job: Job) -> io::Result<()> {
        while self.requests >= MAX_REQUESTS || self.requests > 0 && self.bytes + job.bytes() > MAX_BYTES {
            if !self.is_stuck {
                match timeout(PROGRESS_WITHIN, self.running.join_next()).await {
                    Ok(ended) => self.go_on(ended)?,
                    Err(_) => self.is_stuck = true,
                }
                continue;
            }
            let text = "more requests of this node wait than may; nothing was done, ask again later";
            if let Some(frame) = job.refuse(&self.service, ErrorReply::new("overloaded", text)) {
                self.outbox.send(frame).await;
                return Ok(());
            }
            let ended = self.running.join_next().await;
            self.go_on(ended)?;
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

    /// A request of a process has ended; the next one is begun.
    fn go_on(&mut self, ended: Option<Result<Ended, JoinError>>) -> io::Result<()> {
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
