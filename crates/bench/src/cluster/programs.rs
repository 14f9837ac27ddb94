//! Real programs on one node and on three, compared with Valkey: job queues, a rate limiter and a page cache.
//!
//! Each program keeps one job in progress per consumer, and spreads its consumers over the nodes.

mod clients;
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
use crate::server::{Launch, Server};
use crate::statistics::{median, ratios};
use queues::Library;

const BENCH: &str = "programs";
const CONSUMERS: [usize; 2] = [12, 48];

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
    PageCache,
}

const PROGRAMS: [(&str, Program); 5] = [
    ("bullmq", Program::Queue(Library::BullMq, "jobs")),
    ("bullmq {tag}", Program::Queue(Library::BullMq, "{jobs}")),
    ("celery", Program::Queue(Library::Celery, "celery")),
    ("rate limiter", Program::RateLimiter),
    ("page cache", Program::PageCache),
];

/// The load of one run.
#[derive(Clone, Copy)]
struct Load<'p> {
    ports: &'p [u16],
    consumers: usize,
    phase: Duration,
}

/// The servers of one product, and the ports at which they take clients.
struct System {
    servers: Vec<Server>,
    ports: Vec<u16>,
}

/// One value per run.
#[derive(Default)]
struct Figures {
    jobs_per_second: Vec<f64>,
    p99_ms: Vec<f64>,
    cpu_us_per_job: Vec<f64>,
}

impl System {
    fn mnemon(launch: &Launch, placement: Placement) -> Result<Self, Error> {
        let servers = match placement.place {
            None => vec![Server::start(launch)?],
            Some(place) => {
                let servers = Nodes::start(launch, 3, || Ok(Vec::new()))?.servers;
                let words = Vec::from_iter(["T.PLACE", "db0"].into_iter().chain(place.split(' ')));
                wait_for_reply(servers[0].port(), &words, "+OK")?;
                servers
            }
        };
        Ok(Self { ports: servers.iter().map(Server::port).collect(), servers })
    }

    fn peer(launch: &Launch, placement: Placement) -> Result<Self, Error> {
        let servers = match placement.place {
            None => vec![Server::start(launch)?],
            Some(_) => Trio::redis_with(launch, placement.is_synced)?.into_servers(),
        };
        Ok(Self { ports: vec![servers[0].port()], servers })
    }

    fn cpu_us(&self) -> Result<u64, Error> {
        self.servers.iter().map(Server::cpu_us).sum()
    }

    fn run(
        &self,
        program: Program,
        consumers: usize,
        phase: Duration,
        into: &mut Figures,
    ) -> Result<(), Error> {
        wait_for_reply(self.ports[0], &["FLUSHDB"], "+OK")?;
        if matches!(program, Program::PageCache) {
            Client::connect(self.ports[0])?.fill(0..clients::CACHED_KEYS)?;
        }
        let (load, before) = (Load { ports: &self.ports, consumers, phase }, self.cpu_us()?);
        let latencies_us = match program {
            Program::Queue(library, queue) => library.run(queue, load)?,
            Program::RateLimiter => clients::limit_rate(load)?,
            Program::PageCache => clients::read_pages(load)?,
        };
        let (jobs, mut histogram) =
            (latencies_us.len() as f64, Histogram::<u64>::new(3).expect("3 digits are allowed"));
        latencies_us.into_iter().for_each(|latency| histogram += latency);
        into.jobs_per_second.push(jobs / phase.as_secs_f64());
        into.p99_ms.push(histogram.value_at_quantile(0.99) as f64 / 1e3);
        into.cpu_us_per_job.push((self.cpu_us()? - before) as f64 / jobs);
        Ok(())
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
    let mut cases = Vec::new();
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
            let (mut own, mut peer) = (Figures::default(), Figures::default());
            let measured = (0..options.runs).try_for_each(|_| {
                ours.run(*program, *consumers, options.phase(), &mut own)?;
                theirs
                    .iter()
                    .try_for_each(|theirs| theirs.run(*program, *consumers, options.phase(), &mut peer))
            });
            if let Err(error) = measured {
                report.failed(BENCH, &format!("{name}, {}", placement.name), &error)?;
                continue;
            }
            let cpu_us = median(&own.cpu_us_per_job);
            *on_one_node = if placement.place.is_none() { cpu_us } else { *on_one_node };
            report.add(
                Record::new(BENCH)
                    .with("placement", placement.name)
                    .with("program", *name)
                    .with("consumers", *consumers)
                    .figure("jobs", median(&own.jobs_per_second))
                    .figure("p99_ms", median(&own.p99_ms))
                    .figure("cpu_us", cpu_us)
                    .figure(
                        "one_node_cpu_ratio",
                        on_one_node.zip(cpu_us).map(|(one, own): (f64, f64)| one / own),
                    )
                    .figure("valkey_jobs", median(&peer.jobs_per_second))
                    .figure("valkey_p99_ms", median(&peer.p99_ms))
                    .figure("valkey_cpu_us", median(&peer.cpu_us_per_job))
                    .figure("ratio", median(&ratios(&own.jobs_per_second, &peer.jobs_per_second)))
                    .figure("cpu_ratio", median(&ratios(&peer.cpu_us_per_job, &own.cpu_us_per_job))),
            )?;
        }
    }
    Ok(())
}
