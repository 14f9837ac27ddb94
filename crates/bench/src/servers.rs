//! Durable servers on three nodes, compared with hand-written transactions on the same nodes, and with BullMQ.
//!
//! Each node is a copy of this program (`replica.rs`), because all of them must run the servers.

mod jobs;
pub(crate) mod replica;

use std::io::{BufRead as _, BufReader, Write};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

use crate::cluster::programs::{CONSUMERS, SyncedBullMq};
use crate::command::Running;
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::redis::Redis;
use crate::process;
use crate::report::{Record, Report};
use crate::scratch::Scratch;
use crate::server::free_port;
use crate::statistics::{median, ratios};
use replica::{Load, Order};

const NODES: usize = 3;
/// The callers on each node.
const TASKS: u64 = 16;
const MANY_KEYS: u64 = 10_000;

fn failed(cause: impl std::fmt::Display) -> Error {
    Error::Embedded(cause.to_string())
}

struct Replica {
    child: Running,
    orders: ChildStdin,
    results: BufReader<ChildStdout>,
    _directory: Scratch,
}

impl Replica {
    fn order(&mut self, order: &Order) -> Result<(), Error> {
        writeln!(self.orders, "{}", serde_json::to_string(order).map_err(failed)?).map_err(failed)
    }

    fn result(&mut self) -> Result<f64, Error> {
        let mut line = String::new();
        self.results.read_line(&mut line).map_err(failed)?;
        line.trim().parse().map_err(|_| failed(format!("a node has reported {line:?}")))
    }
}

fn start() -> Result<Vec<Replica>, Error> {
    let ports = (0..NODES).map(|_| free_port()).collect::<Result<Vec<_>, _>>()?;
    let start = |index| {
        let directory = Scratch::new("servers")?;
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.arg("--replica").current_dir(directory.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = Running(command.spawn().map_err(failed)?);
        let (orders, results) =
            child.0.stdin.take().zip(child.0.stdout.take()).ok_or_else(|| failed("no pipes"))?;
        let mut replica = Replica { child, orders, results: BufReader::new(results), _directory: directory };
        replica.order(&Order::Start { index, ports: ports.clone() }).map(|()| replica)
    };
    let mut replicas = (0..NODES).map(start).collect::<Result<Vec<_>, Error>>()?;
    results(&mut replicas).map(|_| replicas)
}

fn results(replicas: &mut [Replica]) -> Result<Vec<f64>, Error> {
    replicas.iter_mut().map(Replica::result).collect()
}

/// Runs an order on all nodes, and adds up the results.
fn sum(replicas: &mut [Replica], order: &Order) -> Result<f64, Error> {
    replicas.iter_mut().try_for_each(|replica| replica.order(order))?;
    Ok(results(replicas)?.into_iter().sum())
}

/// Runs the benchmarks of durable servers.
///
/// # Errors
/// Fails if a measurement fails or the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    valkey: &Presence<Redis>,
) -> Result<(), Error> {
    let mut replicas = start()?;
    empty_jobs(options, report, &mut replicas, valkey)?;
    let figure =
        |name: &str, value: f64| Record::new("servers").with("figure", name).figure("mnemon", Some(value));
    for (name, keys) in [("calls per second on 10,000 keys", MANY_KEYS), ("calls per second on one key", 1)] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..options.runs {
            let load =
                |uses_servers| Order::Rate(Load { uses_servers, keys, tasks: TASKS, time: options.phase() });
            ours.push(sum(&mut replicas, &load(true))?);
            theirs.push(sum(&mut replicas, &load(false))?);
        }
        let pairs = ratios(&ours, &theirs);
        let record =
            figure(name, median(&ours).unwrap_or(0.0)).with("peer", "read-modify-write transactions");
        report.add(
            record
                .figure("peer_figure", median(&theirs))
                .figure("ratio", median(&pairs))
                .figures("ratios", &pairs),
        )?;
    }
    idle_timers(options, &mut replicas)?
        .into_iter()
        .try_for_each(|(name, value)| report.add(figure(name, value)))?;
    drop(replicas);
    for (name, is_graceful) in
        [("longest call during kill -9, s", false), ("longest call during a graceful stop, s", true)]
    {
        // Each round has a new cluster, so about a third of the victims are leaders.
        let calls = (0..2 * NODES)
            .map(|round| longest_call(round % NODES, is_graceful))
            .collect::<Result<Vec<_>, _>>()?;
        report.add(figure(name, calls.iter().copied().fold(0.0, f64::max)).figures("rounds", &calls))?;
    }
    Ok(())
}

/// Both products keep one job in progress per consumer, and add the next when its completion has been committed.
fn empty_jobs(
    options: &Options,
    report: &mut Report<impl Write>,
    replicas: &mut [Replica],
    valkey: &Presence<Redis>,
) -> Result<(), Error> {
    let peer = SyncedBullMq::start(valkey)?;
    if let Err(reason) = &peer {
        report.absent("servers", "bullmq", reason)?;
    }
    for consumers in CONSUMERS {
        let (mut ours, mut theirs, time) = (Vec::new(), Vec::new(), options.phase());
        for _ in 0..options.runs {
            ours.push(sum(replicas, &Order::Jobs { tasks: (consumers / NODES) as u64, time })?);
            theirs.extend(peer.as_ref().ok().map(|peer| peer.jobs_per_second(consumers, time)).transpose()?);
        }
        let (name, pairs) = (format!("empty jobs per second, {consumers} at a time"), ratios(&ours, &theirs));
        let record = Record::new("servers").with("figure", name).figure("mnemon", median(&ours));
        let record = record.with("peer", "BullMQ on Valkey").figure("peer_figure", median(&theirs));
        report.add(record.figure("ratio", median(&pairs)).figures("ratios", &pairs))?;
    }
    Ok(())
}

fn idle_timers(options: &Options, replicas: &mut [Replica]) -> Result<[(&'static str, f64); 5], Error> {
    let keys = if options.quick { 100_000 } else { 1_000_000 };
    let total = |replicas: &[Replica], read: fn(u32) -> Result<u64, Error>| {
        replicas.iter().map(|replica| Ok(read(replica.child.0.id())? as f64)).sum::<Result<f64, Error>>()
    };
    let idle_cpu = |replicas: &mut [Replica]| {
        sum(replicas, &Order::Idle)?;
        let before = total(replicas, process::cpu_us)?;
        let seconds = sum(replicas, &Order::Idle)?;
        Ok::<_, Error>((total(replicas, process::cpu_us)? - before) / seconds / 1e4)
    };
    let (cpu_before, processes_before) = (idle_cpu(replicas)?, sum(replicas, &Order::CountProcesses)?);
    let bytes_before = total(replicas, process::resident_bytes)?;
    sum(replicas, &Order::SetTimers { keys })?;
    let cpu = idle_cpu(replicas)?;
    let bytes = total(replicas, process::resident_bytes)? - bytes_before;
    Ok([
        ("idle keys with a timer", keys as f64),
        ("processes for them", sum(replicas, &Order::CountProcesses)? - processes_before),
        ("resident bytes per key and node", bytes / keys as f64 / NODES as f64),
        ("CPU per idle node with them, %", cpu),
        ("CPU per idle node without them, %", cpu_before),
    ])
}

/// The duration of the longest call on the other nodes while one stops.
fn longest_call(victim: usize, is_graceful: bool) -> Result<f64, Error> {
    let mut replicas = start()?;
    let mut victim = replicas.remove(victim);
    replicas
        .iter_mut()
        .try_for_each(|replica| replica.order(&Order::LongestCall { keys: MANY_KEYS, tasks: TASKS }))?;
    victim.order(&Order::StopSoon { is_graceful })?;
    victim.result()?;
    drop(victim);
    Ok(results(&mut replicas)?.into_iter().fold(0.0, f64::max))
}
