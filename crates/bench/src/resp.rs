//! Commands over RESP: requests per second and server CPU time per request, compared with Redis and Valkey under
//! the same load generator.
//!
//! The servers stay running and are measured in turn. Each ratio comes from two consecutive runs, so a
//! slowdown of the machine affects both servers. Each command has a separate run, because the CPU time of a
//! mixed run could not be split by command.

pub(crate) mod answers;
pub(crate) mod fields;
pub(crate) mod idle;
pub(crate) mod publish;
mod sides;
pub(crate) mod types;
pub(crate) mod walk;

use std::io::Write;

use crate::client::Client;
use crate::error::Error;
use crate::peer::redis::{Load, LoadGenerator};
use crate::report::{Record, Report};
use crate::server::{Launch, Server};
use crate::statistics::{median, ratios};

/// The commands, in execution order. `get` and `mget` read the keys that `set` wrote, and `hgetall` reads the
/// hash from [`prepare`].
const COMMANDS: [(&str, &[&str]); 6] = [
    ("set", &[]),
    ("get", &[]),
    ("incr", &[]),
    ("hset", &[]),
    ("mget of 10", &MGET),
    ("hgetall of 100", &["HGETALL", HASH_KEY]),
];

const KEY: &str = "key:__rand_int__";
const MGET: [&str; 11] = ["MGET", KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY];
/// The key of a hash with a hundred fields.
const HASH_KEY: &str = "hundred";
/// The number of connections, which is the load generator's default.
pub(crate) const CLIENTS: u32 = 50;
/// The exclusive upper bound of random keys and fields.
const RANGE: u64 = 100_000;

/// The pipeline depths.
pub(crate) const PIPELINES: [u32; 2] = [1, 16];

/// The amount of load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// The number of runs per server.
    pub(crate) runs: u32,
    /// A short trial run instead of a full measurement.
    pub(crate) quick: bool,
}

impl Plan {
    /// The load for one run: about two seconds' worth, or a tenth of that in quick mode.
    pub(crate) fn load(self, command: &'static str, words: &'static [&'static str], pipeline: u32) -> Load {
        let requests = match (words.len(), pipeline) {
            (0, 1) => 200_000,
            (0, _) => 1_000_000,
            // Fewer requests for custom commands, which have large or multiple results.
            _ => 100_000,
        };
        let requests = if self.quick { requests / 10 } else { requests };
        Load { command, words, range: RANGE, clients: CLIENTS, pipeline, requests }
    }
}

/// The server that Mnemon is compared with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer<'a> {
    /// Its name in results.
    pub(crate) name: &'a str,
    /// How it is started.
    pub(crate) launch: &'a Launch,
}

/// The results of one server, with one value per run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Side {
    pub(crate) ops: Vec<f64>,
    pub(crate) cpu_us: Vec<f64>,
}

impl Side {
    /// Applies a load to a server and records its throughput and CPU cost.
    ///
    /// # Errors
    /// Fails if the generator fails or the server has exited.
    pub(crate) fn measure(
        &mut self,
        server: &Server,
        generator: &LoadGenerator,
        load: Load,
    ) -> Result<(), Error> {
        let before = server.cpu_us()?;
        let ops = generator.run(server.port(), load)?;
        let used = server.cpu_us()?.saturating_sub(before);
        self.ops.push(ops);
        self.cpu_us.push(used as f64 / load.requests as f64);
        Ok(())
    }
}

/// Measures every command at every pipeline depth. A failed command is reported, and the remaining commands
/// still run.
///
/// # Errors
/// Fails if a server cannot be started or the results cannot be written.
pub(crate) fn run(
    report: &mut Report<impl Write>,
    generator: &LoadGenerator,
    mnemon: &Launch,
    peer: Option<Peer<'_>>,
    valkey: Option<Peer<'_>>,
    plan: Plan,
) -> Result<(), Error> {
    let ours = Server::start(mnemon)?;
    let theirs = peer.map(|peer| Server::start(peer.launch)).transpose()?;
    let valkey = valkey.map(|peer| Server::start(peer.launch)).transpose()?;
    // Mnemon is in the middle, so that its run is adjacent to that of each peer.
    let servers = [("valkey", valkey.as_ref()), ("mnemon", Some(&ours)), ("the peer", theirs.as_ref())];
    for server in servers.into_iter().filter_map(|(_, server)| server) {
        prepare(server)?;
    }
    for pipeline in PIPELINES {
        for (command, words) in COMMANDS {
            let load = plan.load(command, words, pipeline);
            match measure_in_turn(generator, servers, load, plan.runs) {
                Ok([valkey_side, our_side, their_side]) => {
                    let record = record(load, peer.map(|peer| peer.name), &our_side, &their_side);
                    report.add(with_valkey(record, &our_side, &valkey_side))?;
                }
                Err((side, error)) => {
                    let what = format!("{command} with pipeline {pipeline} on {side}");
                    report.failed("resp", &what, &error)?;
                }
            }
        }
    }
    Ok(())
}

/// Creates the data that the commands read but do not write.
fn prepare(server: &Server) -> Result<(), Error> {
    Client::connect(server.port())?.fill_hash(HASH_KEY, 0..100)
}

/// The results of both sides, or the side that failed and its error.
pub(crate) fn measure(
    generator: &LoadGenerator,
    ours: &Server,
    theirs: Option<&Server>,
    load: Load,
    runs: u32,
) -> Result<(Side, Side), (&'static str, Error)> {
    let [our_side, their_side] =
        measure_in_turn(generator, [("mnemon", Some(ours)), ("the peer", theirs)], load, runs)?;
    Ok((our_side, their_side))
}

/// The results of each named server, which are empty if it is absent, or the name and error of the one that failed.
fn measure_in_turn<const N: usize>(
    generator: &LoadGenerator,
    servers: [(&'static str, Option<&Server>); N],
    load: Load,
    runs: u32,
) -> Result<[Side; N], (&'static str, Error)> {
    let mut sides = servers.map(|_| Side::default());
    // An unmeasured warm-up run creates the keys and grows the buffers.
    let warm_up = Load { requests: load.requests / 10, ..load };
    for (name, server) in servers {
        let Some(server) = server else { continue };
        generator.run(server.port(), warm_up).map_err(|error| (name, error))?;
    }
    for _ in 0..runs {
        for (side, (name, server)) in sides.iter_mut().zip(servers) {
            let Some(server) = server else { continue };
            side.measure(server, generator, load).map_err(|error| (name, error))?;
        }
    }
    Ok(sides)
}

fn with_valkey(record: Record, ours: &Side, valkey: &Side) -> Record {
    let pairs = ratios(&ours.ops, &valkey.ops);
    record
        .figure("valkey_ops", median(&valkey.ops))
        .figure("valkey_ratio", median(&pairs))
        .figures("valkey_ratios", &pairs)
        .figure("valkey_cpu_us", median(&valkey.cpu_us))
        .figure("valkey_cpu_ratio", median(&ratios(&ours.cpu_us, &valkey.cpu_us)))
}

fn record(load: Load, peer: Option<&str>, ours: &Side, theirs: &Side) -> Record {
    let pairs = ratios(&ours.ops, &theirs.ops);
    let cpu_pairs = ratios(&ours.cpu_us, &theirs.cpu_us);
    Record::new("resp")
        .with("command", load.command)
        .with("pipeline", load.pipeline)
        .with("runs", ours.ops.len())
        .figure("mnemon_ops", median(&ours.ops))
        .with("peer", peer)
        .figure("peer_ops", median(&theirs.ops))
        .figure("ratio", median(&pairs))
        .figures("ratios", &pairs)
        .figure("mnemon_cpu_us", median(&ours.cpu_us))
        .figure("peer_cpu_us", median(&theirs.cpu_us))
        .figure("cpu_ratio", median(&cpu_pairs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_median_of_pairs_not_the_ratio_of_medians() {
        let ours = Side { ops: vec![100.0, 400.0, 90.0], cpu_us: vec![1.0, 1.0, 1.0] };
        let theirs = Side { ops: vec![100.0, 200.0, 30.0], cpu_us: vec![2.0, 2.0, 2.0] };
        let load = Plan { runs: 3, quick: true }.load("set", &[], 16);
        let mut out = Vec::new();
        let mut report = Report::new(&mut out, crate::report::Format::Json);
        report.add(record(load, Some("peer"), &ours, &theirs)).unwrap();
        report.add(record(load, None, &ours, &Side::default())).unwrap();
        report.add(with_valkey(Record::new("resp"), &ours, &theirs)).unwrap();
        report.finish().unwrap();
        let lines: Vec<serde_json::Value> =
            String::from_utf8(out).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines[0]["ratio"], 2.0);
        assert_eq!(lines[0]["mnemon_ops"], 100.0);
        assert_eq!(lines[0]["cpu_ratio"], 0.5);
        assert!(lines[1]["ratio"].is_null() && lines[1]["peer"].is_null());
        assert_eq!(lines[2]["valkey_ratio"], 2.0);
        assert_eq!(lines[2]["valkey_cpu_ratio"], 0.5);
    }
}
