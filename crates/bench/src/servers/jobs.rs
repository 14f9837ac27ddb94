//! One node's share of the empty jobs. Each is a message that is sent to a key of its own.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use mnemon::term::from_term;
use mnemon::{Event, Node, Record, Table, Term};
use mnemon_servers::{BoxError, Context, Server, Servers};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Record, Serialize, Deserialize)]
struct Job {
    /// The node and task that wait for it, and its number.
    key: (u64, usize, u64),
}

impl Server for Job {
    type Message = ();
    type Reply = ();
    type Effect = ();
    type Shared = ();

    fn new(key: (u64, usize, u64)) -> Self {
        Self { key }
    }

    async fn handle(&mut self, (): (), _: &Context<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

#[derive(Clone)]
pub(super) struct Jobs {
    servers: Servers<Job>,
    inbox: Table<Vec<Term>>,
}

impl Jobs {
    pub(super) async fn start(node: &Node) -> Result<Self, BoxError> {
        Ok(Self { servers: Servers::start(node, "jobs", ()).await?, inbox: node.table("jobs_inbox")? })
    }

    /// Returns the number of jobs that were completed in time.
    pub(super) async fn run(&self, node: u64, tasks: u64, time: Duration) -> Result<u64, BoxError> {
        let completions = Arc::<[Notify]>::from_iter((0..tasks).map(|_| Notify::new()));
        let (mut changes, notified) = (self.inbox.subscribe()?, completions.clone());
        let watcher = tokio::spawn(async move {
            while let Some(event) = changes.recv().await? {
                let Event::Deleted { old, .. } = event else { continue };
                let ((owner, task, _), ..) =
                    from_term::<((u64, usize, u64), IgnoredAny, u64, IgnoredAny)>(&old[0])?;
                notified.get(task).filter(|_| owner == node).into_iter().for_each(Notify::notify_one);
            }
            Ok::<_, BoxError>(())
        });
        let until = Instant::now() + time;
        let start = |task| {
            let (servers, completions) = (self.servers.clone(), completions.clone());
            tokio::spawn(async move {
                let mut count = 0;
                while Instant::now() < until {
                    servers.send(&(node, task, count), ()).await?;
                    tokio::time::timeout(Duration::from_secs(30), completions[task].notified()).await?;
                    count += u64::from(Instant::now() <= until);
                }
                Ok::<_, BoxError>(count)
            })
        };
        let counts = try_join_all((0..completions.len()).map(start)).await?;
        watcher.abort();
        counts.into_iter().sum()
    }
}
