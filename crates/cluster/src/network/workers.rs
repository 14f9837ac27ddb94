//! The threads that share the data groups of a large machine.
//!
//! A group belongs to one worker, which handles its connections, the requests that other nodes forward to it and, for a
//! RAM group, its commits. Heartbeats, votes and the main group stay on the node's runtime, so that load does not delay
//! them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mnemon_links::{Class, Links, WORKERS_MAX};
use mnemon_platform::ThreadRuntime;
use mnemon_platform::thread::{self, JoinHandle};
use mnemon_store::GroupId;
use mnemon_store::memory::MemoryBudget;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

/// How long a stopping worker waits for its blocking work.
const BLOCKING_WITHIN: Duration = Duration::from_secs(2);

/// The class of a group's log entries and forwarded requests.
pub(crate) fn class_of(group: GroupId) -> Class {
    if group == GroupId::MAIN { Class::Consensus } else { Class::Data(group.slot().0) }
}

/// Dropping this stops the threads.
#[derive(Default)]
pub(crate) struct Workers {
    threads: Vec<JoinHandle<()>>,
    stop_senders: Vec<oneshot::Sender<()>>,
}

impl Workers {
    /// Starts the workers of `links`. A single worker would only add a hand-over to each request, so none is started then.
    pub(crate) fn start(count: usize, links: &Links, memory: &Arc<MemoryBudget>) -> io::Result<Self> {
        let (mut workers, mut runtimes) = (Self::default(), Vec::new());
        for index in (0..count.min(WORKERS_MAX)).filter(|_| count > 1) {
            let (name, (stop, stopped)) = (format!("groups-{index}"), oneshot::channel());
            let runtime =
                ThreadRuntime::build(Builder::new_current_thread().enable_all().thread_name(&name))?;
            runtime.handle().spawn(memory.release_requests().serve());
            runtimes.push(runtime.handle().clone());
            workers.stop_senders.push(stop);
            let run = move || runtime.run(async { drop(stopped.await) }, BLOCKING_WITHIN);
            workers.threads.push(thread::spawn(name, run)?);
        }
        links.set_workers(runtimes);
        Ok(workers)
    }

    /// Waits until the threads have dropped their tasks.
    pub(crate) async fn stop(self) {
        drop(self.stop_senders);
        for thread in self.threads {
            drop(mnemon_platform::spawn_blocking(move || thread.join()).await);
        }
    }
}
