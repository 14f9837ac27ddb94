//! Real programs on one node and on three, compared with Valkey: job queues, a rate limiter, plain writes and
//! a page cache.
//!
//! Each program keeps one job in progress per consumer, and spreads its consumers over the nodes.

mod clients;
mod counts;
mod queues;

use std::io::Write;
use std::time::Duration;

use hdrhistogram::Histogram;

use super::nodes::Nodes;
use super::trio::{Trio, wait_for_reply};
use crate::client::Client;
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::redis::Redis;
use crate::report::{Record, Report};
use crate::server::{Launch, Server, free_port};
use crate::statistics::{median, ratios};
use queues::Library;

const BENCH: &str = "programs";
pub(crate) const CONSUMERS: [usize; 2] = [12, 48];

/// Where `db0` is stored. Valkey has two asynchronous replicas if it is on three nodes.
#[derive(Clone, Copy)]
struct Placement {
    name: &'static str,
    /// The arguments of `T.PLACE db0`, or `None` for a single node.
    place: Option<&'static str>,
    /// Valkey's `appendonly`.
    is_synced: bool,
}

/// The single node comes first, because the others are also compared with it.
const PLACEMENTS: [Placement; 4] = [
    Placement { name: "one node", place: None, is_synced: false },
    Placement { name: "all, ram", place: Some("COPIES all STORAGE ram"), is_synced: false },
    Placement { name: "all, disc", place: Some("COPIES all STORAGE disc"), is_synced: true },
    Placement { name: "64 partitions", place: Some("PARTITIONS 64 COPIES 2 STORAGE ram"), is_synced: false },
];

#[derive(Clone, Copy)]
enum Program {
    /// A job queue, with the name of its queue.
    Queue(Library, &'static str),
    RateLimiter,
    Set,
    PageCache,
}

const PROGRAMS: [(&str, Program); 6] = [
    ("bullmq", Program::Queue(Library::BullMq, "jobs")),
    ("bullmq {tag}", Program::Queue(Library::BullMq, "{jobs}")),
    ("celery", Program::Queue(Library::Celery, "celery")),
    ("rate limiter", Program::RateLimiter),
    ("set", Program::Set),
    ("page cache", Program::PageCache),
];

/// The load of one run.
#[derive(Clone, Copy)]
struct Load<'p> {
    ports: &'p [u16],
    consumers: usize,
    phase: Duration,
    /// Whether `WAIT 1` follows each write.
    waits_for_replica: bool,
}

/// The servers of one product, and the ports at which they take clients.
struct System {
    servers: Vec<Server>,
    ports: Vec<u16>,
    http_ports: Vec<u16>,
}

/// One value per run.
#[derive(Default)]
struct Figures {
    jobs_per_second: Vec<f64>,
    p99_ms: Vec<f64>,
    cpu_us_per_job: Vec<f64>,
}

impl Program {
    /// Returns the latency of each job in µs.
    fn run(self, load: Load<'_>) -> Result<Vec<u64>, Error> {
        match self {
            Self::Queue(library, queue) => library.run(queue, load),
            Self::RateLimiter => clients::limit_rate(load),
            Self::Set => clients::set_keys(load),
            Self::PageCache => clients::read_pages(load),
        }
    }
}

/// The measurements of one program with one number of consumers.
#[derive(Default)]
struct Comparison {
    own: Figures,
    peer: Figures,
    /// Valkey with `WAIT 1` after each write, which is the nearest to Mnemon's guarantee.
    waiting_peer: Figures,
    counts: counts::Counts,
}

impl Comparison {
    fn measure(
        options: &Options,
        (ours, theirs): (&System, Option<&System>),
        program: Program,
        consumers: usize,
    ) -> Result<Self, Error> {
        let (mut all, phase) = (Self::default(), options.phase());
        for _ in 0..options.runs {
            ours.measure(program, ours.prepare(program, consumers, phase)?, &mut all.own)?;
            let Some(theirs) = theirs else { continue };
            let load = theirs.prepare(program, consumers, phase)?;
            theirs.measure(program, load, &mut all.peer)?;
            if theirs.servers.len() > 1 && matches!(program, Program::RateLimiter | Program::Set) {
                theirs.measure(program, Load { waits_for_replica: true, ..load }, &mut all.waiting_peer)?;
            }
        }
        // Tracing slows the servers down, so the counts have their own run.
        if consumers == CONSUMERS[0] {
            let load = ours.prepare(program, consumers, phase)?;
            all.counts = counts::per_job(&ours.servers, &ours.http_ports, || Ok(program.run(load)?.len()))?;
        }
        Ok(all)
    }
}

impl System {
    fn mnemon(launch: &Launch, placement: Placement) -> Result<Self, Error> {
        let (servers, http_ports) = match placement.place {
            None => {
                let (port, mut launch) = (free_port()?, launch.clone());
                launch.arguments.extend(["--http".to_owned(), format!("127.0.0.1:{port}")]);
                (vec![Server::start(&launch)?], vec![port])
            }
            Some(place) => {
                let Nodes { servers, http_ports, .. } = Nodes::start(launch, 3, || Ok(Vec::new()))?;
                let words = Vec::from_iter(["T.PLACE", "db0"].into_iter().chain(place.split(' ')));
                wait_for_reply(servers[0].port(), &words, "+OK")?;
                (servers, http_ports)
            }
        };
        Ok(Self { ports: servers.iter().map(Server::port).collect(), servers, http_ports })
    }

    fn peer(launch: &Launch, placement: Placement) -> Result<Self, Error> {
        let servers = match placement.place {
            None => vec![Server::start(launch)?],
            Some(_) => Trio::redis_with(launch, placement.is_synced)?.into_servers(),
        };
        Ok(Self { ports: vec![servers[0].port()], servers, http_ports: Vec::new() })
    }

    fn cpu_us(&self) -> Result<u64, Error> {
        self.servers.iter().map(Server::cpu_us).sum()
    }

    /// Prepares the data of a program, and returns its load.
    fn prepare(&self, program: Program, consumers: usize, phase: Duration) -> Result<Load<'_>, Error> {
        wait_for_reply(self.ports[0], &["FLUSHDB"], "+OK")?;
        if matches!(program, Program::PageCache) {
            Client::connect(self.ports[0])?.fill(0..clients::CACHED_KEYS)?;
        }
        Ok(Load { ports: &self.ports, consumers, phase, waits_for_replica: false })
    }

    fn measure(&self, program: Program, load: Load<'_>, into: &mut Figures) -> Result<(), Error> {
        let (phase, before) = (load.phase, self.cpu_us()?);
        let latencies_us = program.run(load)?;
        let (jobs, mut histogram) =
            (latencies_us.len() as f64, Histogram::<u64>::new(3).expect("3 digits are allowed"));
        latencies_us.into_iter().for_each(|latency| histogram += latency);
        into.jobs_per_second.push(jobs / phase.as_secs_f64());
        into.p99_ms.push(histogram.value_at_quantile(0.99) as f64 / 1e3);
        into.cpu_us_per_job.push((self.cpu_us()? - before) as f64 / jobs);
        Ok(())
    }
}

/// BullMQ on Valkey, with two replicas and `appendfsync always`.
pub(crate) struct SyncedBullMq(System);

impl SyncedBullMq {
    /// The inner error says why it is absent.
    pub(crate) fn start(valkey: &Presence<Redis>) -> Result<Result<Self, String>, Error> {
        Ok(match (valkey, Library::BullMq.absence()) {
            (Presence::Absent(reason), _) => Err(reason.clone()),
            (_, Some(reason)) => Err(reason),
            (Presence::Present(peer), None) => Ok(Self(System::peer(&peer.launch, PLACEMENTS[2])?)),
        })
    }

    pub(crate) fn jobs_per_second(&self, consumers: usize, phase: Duration) -> Result<f64, Error> {
        let program = Program::Queue(Library::BullMq, "jobs");
        Ok(program.run(self.0.prepare(program, consumers, phase)?)?.len() as f64 / phase.as_secs_f64())
    }
}

/// Measures each program on each placement. A failed measurement is reported, and the others still run.
///
/// # Errors
/// Fails if a server cannot be started or the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    valkey: &Presence<Redis>,
) -> Result<(), Error> {
    if let Presence::Absent(reason) = valkey {
        report.absent(BENCH, "valkey", reason)?;
    }
    let (mut cases, mut all_counts) = (Vec::new(), Vec::new());
    for (name, program) in PROGRAMS.into_iter().filter(|(name, _)| options.wants_program(name)) {
        match program {
            Program::Queue(library, _) if let Some(reason) = library.absence() => {
                report.absent(BENCH, name, &reason)?
            }
            _ => cases.extend(CONSUMERS.map(|consumers| (name, program, consumers, None))),
        }
    }
    for placement in PLACEMENTS {
        let ours = System::mnemon(mnemon, placement)?;
        let theirs = valkey.present().map(|peer| System::peer(&peer.launch, placement)).transpose()?;
        for (name, program, consumers, on_one_node) in &mut cases {
            let Comparison { own, peer, waiting_peer, counts } =
                match Comparison::measure(options, (&ours, theirs.as_ref()), *program, *consumers) {
                    Ok(measured) => measured,
                    Err(error) => {
                        report.failed(BENCH, &format!("{name}, {}", placement.name), &error)?;
                        continue;
                    }
                };
            let cpu_us = median(&own.cpu_us_per_job);
            *on_one_node = if placement.place.is_none() { cpu_us } else { *on_one_node };
            let record = || {
                Record::new(BENCH)
                    .with("placement", placement.name)
                    .with("program", *name)
                    .with("consumers", *consumers)
            };
            if !counts.is_empty() {
                all_counts.push(
                    counts.into_iter().fold(record(), |record, (name, count)| record.figure(name, count)),
                );
            }
            let record = record()
                .figure("jobs", median(&own.jobs_per_second))
                .figure("p99_ms", median(&own.p99_ms))
                .figure("cpu_us", cpu_us)
                .figure("one_node_cpu_ratio", on_one_node.zip(cpu_us).map(|(one, own): (f64, f64)| one / own))
                .figure("valkey_jobs", median(&peer.jobs_per_second))
                .figure("valkey_p99_ms", median(&peer.p99_ms))
                .figure("valkey_cpu_us", median(&peer.cpu_us_per_job))
                .figure("ratio", median(&ratios(&own.jobs_per_second, &peer.jobs_per_second)))
                .figure("cpu_ratio", median(&ratios(&peer.cpu_us_per_job, &own.cpu_us_per_job)))
                .figure("wait_ratio", median(&ratios(&own.jobs_per_second, &waiting_peer.jobs_per_second)));
            report.add(record)?;
        }
    }
    all_counts.into_iter().try_for_each(|record| report.add(record))
}
