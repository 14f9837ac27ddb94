//! The server's CPU time for every command, compared with Valkey, on small and large values and in several settings.
//!
//! The commands are those that the server lists, and `mnemon_testkit::command_samples` says how each is used.

use std::io::Write;

use mnemon_testkit::command_samples::{Command, DUMP, Sample, Values};

use super::nodes::Nodes;
use super::trio::{Trio, wait_for_reply, with};
use crate::client::{Client, push_command};
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::redis::Redis;
use crate::report::{Record, Report};
use crate::server::{Launch, Server};
use crate::statistics::median;
use crate::{clock, process};

const BENCH: &str = "sweep";
/// The elements of a collection and the bytes of a string.
const SIZES: [(usize, usize); 2] = [(10, 100), (100_000, 1 << 20)];
/// A round repeats its sample for about this long.
const ROUND_NS: f64 = 3e6;
/// The number of repetitions in one pipeline.
const PIPELINE: usize = 64;
/// Limits the requests of a round, and so the values that are prepared for it.
const ROUND_BYTES: usize = 16 << 20;
/// Larger requests are not pipelined, because this client does not read while it writes.
const PIPELINED_BYTES: usize = 4 << 10;
/// Runs the commands in its arguments, each of which follows its number of words.
const SCRIPT: &str = "local at = 1 while at < #ARGV do \
                      redis.call(unpack(ARGV, at + 1, at + ARGV[at])) at = at + ARGV[at] + 1 end";
/// Busy polling would count the time in which the client works.
const NO_POLLING: [&str; 2] = ["--busy-poll", "0"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Setting {
    Alone,
    Multi,
    Script,
    /// Both servers sync before they reply.
    Disk,
    /// All keyspace events, and one subscriber.
    Events,
    /// Three nodes in RAM, whose CPU times are added. Valkey's replicas are asynchronous.
    Copies,
}

const SETTINGS: [(&str, Setting); 6] = [
    ("alone", Setting::Alone),
    ("multi", Setting::Multi),
    ("script", Setting::Script),
    ("disk", Setting::Disk),
    ("events", Setting::Events),
    ("copies", Setting::Copies),
];

/// Mnemon or Valkey, with the values of one size.
struct System {
    servers: Vec<Server>,
    client: Client,
    setting: Setting,
    values: Values,
    script_sha: Vec<u8>,
    repetitions: usize,
}

/// The CPU time of one repetition in ns, or an error reply.
type Cost = Result<f64, String>;

fn mnemon_servers(launch: &Launch, setting: Setting) -> Result<Vec<Server>, Error> {
    let flags = || NO_POLLING.map(str::to_owned).to_vec();
    if setting == Setting::Copies {
        let servers = Nodes::start(launch, 3, || Ok(flags()))?.servers;
        for database in ["db0", "db1"] {
            wait_for_reply(
                servers[0].port(),
                &["T.PLACE", database, "COPIES", "all", "STORAGE", "ram"],
                "+OK",
            )?;
        }
        return Ok(servers);
    }
    let storage: &[&str] = if setting == Setting::Disk { &["--data", "data"] } else { &["--ram"] };
    Ok(vec![Server::start(&with(launch, storage))?])
}

fn valkey_servers(launch: &Launch, setting: Setting) -> Result<Vec<Server>, Error> {
    // A rewrite of the log would run in another process, whose CPU time is not counted.
    let synced = ["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"];
    match setting {
        Setting::Copies => Ok(Trio::redis_with(launch, false)?.into_servers()),
        Setting::Disk => Ok(vec![Server::start(&with(launch, &synced))?]),
        _ => Ok(vec![Server::start(launch)?]),
    }
}

fn encoded(commands: &[Command]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands {
        push_command(&mut bytes, &Vec::from_iter(command.iter().map(Vec::as_slice)));
    }
    bytes
}

impl System {
    fn new(servers: Vec<Server>, setting: Setting, (elements, bytes): (usize, usize)) -> Result<Self, Error> {
        let mut client = Client::connect(servers[0].port())?;
        let mut values = Values { elements, bytes, dump: Vec::new() };
        for commands in values.commands().chunks(256) {
            if let Some(refusal) = client.first_error(&encoded(commands), commands.len() as u64)? {
                return Err(Error::Embedded(format!("cannot create the values: {refusal}")));
            }
        }
        values.dump = client.ask_bytes(&DUMP)?;
        let script_sha = client.ask_bytes(&["SCRIPT", "LOAD", SCRIPT])?;
        if setting == Setting::Events {
            wait_for_reply(servers[0].port(), &["CONFIG", "SET", "notify-keyspace-events", "KEA"], "+OK")?;
            let mut subscriber = Client::connect(servers[0].port())?;
            subscriber.ask_head(&["PSUBSCRIBE", "__key*"])?;
            subscriber.drain();
        }
        Ok(Self { servers, client, setting, values, script_sha, repetitions: 0 })
    }

    fn commands(&self, sample: Sample, repetition: usize) -> Vec<Command> {
        let commands = sample.commands(&self.values, repetition);
        match self.setting {
            Setting::Multi => {
                [vec!["MULTI".into()]].into_iter().chain(commands).chain([vec!["EXEC".into()]]).collect()
            }
            Setting::Script => {
                let mut call = vec!["EVALSHA".into(), self.script_sha.clone(), "0".into()];
                for command in commands {
                    call.push(command.len().to_string().into());
                    call.extend(command);
                }
                vec![call]
            }
            _ => commands.collect(),
        }
    }

    fn cpu_ns(&self) -> Result<u64, Error> {
        clock::settle();
        self.servers.iter().map(|server| process::cpu_ns(server.pid())).sum()
    }

    fn round(&mut self, sample: Sample, count: usize, pipeline: usize) -> Result<Cost, Error> {
        let repetitions = Vec::from_iter(self.repetitions..self.repetitions + count);
        self.repetitions += count;
        let preparations =
            Vec::from_iter(repetitions.iter().filter_map(|at| sample.preparation(&self.values, *at)));
        self.client.first_error(&encoded(&preparations), preparations.len() as u64)?;
        let batch = |repetitions: &[usize]| {
            let commands = Vec::from_iter(repetitions.iter().flat_map(|at| self.commands(sample, *at)));
            (encoded(&commands), commands.len() as u64)
        };
        let batches = Vec::from_iter(repetitions.chunks(pipeline).map(batch));
        let before = self.cpu_ns()?;
        for (requests, replies) in &batches {
            if let Some(refusal) = self.client.first_error(requests, *replies)? {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(self.cpu_ns()?.saturating_sub(before) as f64 / count as f64))
    }

    /// The median of several rounds. The first two find out how long a round must be.
    fn cost(&mut self, sample: Sample, rounds: u32) -> Result<Cost, Error> {
        let prepared = Vec::from_iter(sample.preparation(&self.values, 0));
        let bytes = encoded(&self.commands(sample, 0)).len() + encoded(&prepared).len();
        let pipeline = if bytes < PIPELINED_BYTES { PIPELINE } else { 1 };
        let (mut count, mut costs) = (1, Vec::new());
        for round in 0..rounds + 2 {
            let ns = match self.round(sample, count, pipeline)? {
                Ok(ns) => ns,
                refused => return Ok(refused),
            };
            if ns > ROUND_NS || round >= 2 {
                costs.push(ns);
            }
            if costs.len() == rounds as usize {
                break;
            }
            // A sample that adds data must not change the size of a small value much.
            let most =
                if sample.text.starts_with("APPEND") { self.values.bytes } else { ROUND_BYTES / bytes };
            count = ((ROUND_NS / ns.max(1e3)) as usize).clamp(1, most.max(1));
        }
        Ok(Ok(median(&costs).unwrap_or_default()))
    }
}

/// Whether a sample can be part of a transaction or script.
fn can_be_nested(sample: Sample, setting: Setting) -> bool {
    let is_alone = |name: &str| match setting {
        Setting::Multi => matches!(name, "MULTI" | "WATCH"),
        Setting::Script => name.starts_with("EVAL"),
        _ => false,
    };
    !sample.names().any(is_alone)
}

/// Measures all samples, and reports them with the worst ratio first. A sample that a server refuses has no ratio.
///
/// # Errors
/// Fails if a command has no sample, a server fails, or the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    valkey: &Presence<Redis>,
) -> Result<(), Error> {
    let valkey = match valkey {
        Presence::Present(valkey) => valkey,
        Presence::Absent(reason) => return report.absent(BENCH, "valkey", reason),
    };
    let mut names = Server::start(mnemon)
        .and_then(|server| Client::connect(server.port())?.ask_strings(&["COMMAND", "LIST"]))?;
    names.retain(|name| !name.contains('|') && Sample::is_missing(name));
    if !names.is_empty() {
        return Err(Error::Embedded(format!("add samples of {names:?} to command_samples.txt")));
    }
    let (mut results, mut summaries) = (Vec::new(), Vec::new());
    for (name, setting) in SETTINGS.into_iter().filter(|(name, _)| options.wants_program(name)) {
        let mut ratios = Vec::new();
        for size in SIZES.map(
            |(elements, bytes)| if options.quick { (elements.min(10_000), bytes) } else { (elements, bytes) },
        ) {
            let mut ours = System::new(mnemon_servers(mnemon, setting)?, setting, size)?;
            let mut theirs = System::new(valkey_servers(&valkey.launch, setting)?, setting, size)?;
            for sample in Sample::all().filter(|sample| can_be_nested(*sample, setting)) {
                let [own, other] = [ours.cost(sample, options.runs)?, theirs.cost(sample, options.runs)?];
                let ratio = own.as_ref().ok().zip(other.as_ref().ok()).map(|(own, other)| own / other);
                let record = Record::new(BENCH)
                    .with("setting", name)
                    .with("elements", size.0)
                    .figure("mnemon_us", own.as_ref().ok().map(|ns| ns / 1e3))
                    .figure("valkey_us", other.as_ref().ok().map(|ns| ns / 1e3))
                    .figure("ratio", ratio)
                    .with("sample", sample.text)
                    .with("refused_by_mnemon", own.err());
                ratios.extend(ratio);
                results.push((ratio.unwrap_or_default(), record));
            }
        }
        let summary = Record::new(BENCH).with("setting", name).with("peer", valkey.name.as_str());
        let summary = summary.with("measurements", ratios.len()).figure("median_ratio", median(&ratios));
        summaries.push(summary.with("above_3", ratios.iter().filter(|ratio| **ratio > 3.0).count()));
    }
    results.sort_by(|one, other| other.0.total_cmp(&one.0));
    results.into_iter().map(|(_, record)| record).chain(summaries).try_for_each(|record| report.add(record))
}
