//! A job queue. Workers claim jobs in transactions, and a dead worker's job becomes available again when its
//! claim expires.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::sync::Arc;

use mnemon::{Clock, Error, Kind, ManualClock, Node, Record, Table};
use serde::{Deserialize, Serialize};

#[derive(Debug, Record, Serialize, Deserialize)]
struct Job {
    id: u64,
    task: String,
    /// The earliest time a worker may claim the job, in milliseconds since the epoch.
    #[index]
    due_ms: i64,
    attempts: u32,
}

/// How long a claim lasts before another worker may take the job.
const CLAIM_MS: i64 = 30_000;

/// Exclusively claims the job that has been due the longest.
async fn claim(node: &Node, jobs: &Table<Job>, now_ms: i64) -> Result<Option<Job>, Error> {
    node.transaction(async |tx| {
        let due = tx.find(jobs).filter(Job::DUE_MS.le(now_ms)).order_by(Job::DUE_MS);
        let Some(mut job) = due.first().await? else { return Ok(None) };
        job.due_ms = now_ms + CLAIM_MS;
        job.attempts += 1;
        tx.write(jobs, &job).await?;
        Ok(Some(job))
    })
    .await
}

/// Removes a finished job. Returns `false` if the claim expired and another worker has taken the job.
async fn finish(jobs: &Table<Job>, job: &Job) -> Result<bool, Error> {
    jobs.delete_object(job).await
}

async fn work(node: Node, jobs: Table<Job>, now_ms: i64, name: &'static str) -> Result<u32, Error> {
    let mut done = 0;
    while let Some(job) = claim(&node, &jobs, now_ms).await? {
        if job.id == 7 && job.attempts == 1 {
            println!("{name} dies at {:?}", job.task);
            return Ok(done);
        }
        // The actual work goes here.
        tokio::task::yield_now().await;
        done += u32::from(finish(&jobs, &job).await?);
    }
    Ok(done)
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A real program uses `SystemClock`. The manual clock lets this example skip the wait.
    let clock = Arc::new(ManualClock::at(1_000_000));
    let node = Node::builder().start().await?;
    let jobs = node.define::<Job>("jobs").kind(Kind::OrderedSet).await?;
    for id in 1..=100 {
        jobs.write(&Job { id, task: format!("send mail {id}"), due_ms: 0, attempts: 0 }).await?;
    }

    for round in 1..=2 {
        let now_ms = i64::try_from(clock.now_ms())?;
        let workers = ["worker 1", "worker 2", "worker 3"]
            .map(|name| tokio::spawn(work(node.clone(), jobs.clone(), now_ms, name)));
        let mut done = 0;
        for worker in workers {
            done += worker.await??;
        }
        println!("round {round}: {done} jobs done, {} left", jobs.size());
        clock.advance(CLAIM_MS.unsigned_abs());
    }
    node.shutdown().await;
    Ok(())
}
