//! One node of the benchmark of durable servers. It reads orders from standard input, and prints a number for each.

use std::io::Write as _;
use std::time::Duration;

use futures_util::future::try_join_all;
use mnemon::{Durability, Node, Placement, Record, Table};
use mnemon_servers::{BoxError, Context, Server, Servers};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::NODES;
use super::jobs::Jobs;

/// Longer than the servers' idle timeout.
const IDLE_TIME: Duration = Duration::from_secs(8);
const STOP_AFTER: Duration = Duration::from_secs(2);
const FAILOVER_TIME: Duration = Duration::from_secs(6);
const TIMER_TASKS: u64 = 128;

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    Start {
        index: usize,
        ports: Vec<u16>,
    },
    /// Returns the increments per second.
    Rate(Load),
    /// Returns the empty jobs per second.
    Jobs {
        tasks: u64,
        time: Duration,
    },
    /// Returns seconds.
    LongestCall {
        keys: u64,
        tasks: u64,
    },
    /// Returns when the process may be killed.
    StopSoon {
        is_graceful: bool,
    },
    /// Sets this node's share of the timers.
    SetTimers {
        keys: u64,
    },
    /// Returns the seconds that it has waited.
    Idle,
    CountProcesses,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Load {
    pub(super) uses_servers: bool,
    pub(super) keys: u64,
    pub(super) tasks: u64,
    pub(super) time: Duration,
}

#[derive(Record, Serialize, Deserialize)]
struct Counter {
    key: u64,
    count: u64,
}

impl Server for Counter {
    /// Whether to set a timer.
    type Message = bool;
    type Reply = u64;
    type Effect = ();
    type Shared = ();

    fn new(key: u64) -> Self {
        Self { key, count: 0 }
    }

    async fn handle(&mut self, sets_timer: bool, context: &Context<Self>) -> Result<u64, BoxError> {
        if sets_timer {
            context.set_timer("later", Duration::from_hours(24), false).await?;
        }
        self.count += 1;
        Ok(self.count)
    }
}

#[derive(Clone)]
struct Program {
    index: u64,
    node: Node,
    servers: Servers<Counter>,
    plain: Table<Counter>,
    jobs: Jobs,
}

/// Runs until standard input ends.
pub(crate) fn main() -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut program = None;
    for line in std::io::stdin().lines() {
        let result = match (serde_json::from_str(&line?)?, &program) {
            (Order::Start { index, ports }, _) => {
                program = Some(runtime.block_on(Program::start(index, &ports))?);
                0.0
            }
            (order, Some(program)) => runtime.block_on(program.run(order))?,
            (_, None) => return Err("the node has not been started".into()),
        };
        writeln!(std::io::stdout(), "{result}")?;
    }
    Ok(())
}

impl Program {
    async fn start(index: usize, ports: &[u16]) -> Result<Self, BoxError> {
        let builder = Node::builder()
            .name(format!("n{index}"))
            .data("data")
            .cluster(([127, 0, 0, 1], ports[index]).into());
        let node =
            builder.join(ports.iter().map(|port| format!("127.0.0.1:{port}"))).expect(NODES).start().await?;
        let plain = node.define("plain").copies(Placement::All).disc(Durability::Commit).await?;
        let jobs = Jobs::start(&node).await?;
        let servers = Servers::start(&node, "counters", ()).await?;
        while node.cluster().groups().iter().filter(|of| of.group == "servers:counters").count() < NODES {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(Self { index: index as u64, node, servers, plain, jobs })
    }

    async fn run(&self, order: Order) -> Result<f64, BoxError> {
        Ok(match order {
            Order::Start { .. } => 0.0,
            Order::Rate(load) => self.load(load).await?.0 as f64 / load.time.as_secs_f64(),
            Order::Jobs { tasks, time } => {
                self.jobs.run(self.index, tasks, time).await? as f64 / time.as_secs_f64()
            }
            Order::LongestCall { keys, tasks } => self
                .load(Load { uses_servers: true, keys, tasks, time: FAILOVER_TIME })
                .await?
                .1
                .as_secs_f64(),
            Order::StopSoon { is_graceful } => {
                sleep(STOP_AFTER).await;
                if is_graceful {
                    self.node.shutdown().await;
                }
                0.0
            }
            Order::SetTimers { keys } => {
                let set = |task| tokio::spawn(self.clone().set_timers(self.index * TIMER_TASKS + task, keys));
                try_join_all((0..TIMER_TASKS).map(set))
                    .await?
                    .into_iter()
                    .collect::<Result<(), _>>()
                    .map(|()| 0.0)?
            }
            Order::Idle => {
                sleep(IDLE_TIME).await;
                IDLE_TIME.as_secs_f64()
            }
            Order::CountProcesses => self.node.system().process_count() as f64,
        })
    }

    async fn set_timers(self, first: u64, keys: u64) -> Result<(), BoxError> {
        for key in (first..keys).step_by(NODES * TIMER_TASKS as usize) {
            self.servers.call(&key, true).await?;
        }
        Ok(())
    }

    /// Returns the number of increments, and the duration of the longest.
    async fn load(&self, load: Load) -> Result<(u64, Duration), BoxError> {
        let until = Instant::now() + load.time;
        let start = |task| {
            tokio::spawn(self.clone().increment_until(until, load, 1 + self.index * load.tasks + task))
        };
        let results = try_join_all((0..load.tasks).map(start)).await?;
        results.into_iter().try_fold((0, Duration::ZERO), |(count, longest), result| {
            result.map(|(more, other)| (count + more, longest.max(other)))
        })
    }

    async fn increment_until(
        self,
        until: Instant,
        load: Load,
        mut random: u64,
    ) -> Result<(u64, Duration), BoxError> {
        let (mut count, mut longest, mut began) = (0, Duration::ZERO, Instant::now());
        while began < until {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (key, plain) = ((random >> 33) % load.keys, &self.plain);
            if load.uses_servers {
                self.servers.call(&key, false).await?;
            } else {
                let increment = |tx: mnemon::Transaction| async move {
                    let count = tx.get(plain, &key).await?.map_or(0, |counter| counter.count) + 1;
                    tx.write(plain, &Counter { key, count }).await
                };
                self.node.transaction(increment).await?;
            }
            let ended = Instant::now();
            (count, longest, began) = (count + u64::from(ended <= until), longest.max(ended - began), ended);
        }
        Ok((count, longest))
    }
}
