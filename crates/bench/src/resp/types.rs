//! Pipelined list, sorted set, stream and script commands, compared with a peer: requests per second and
//! server CPU time per request.

use std::io::Write;

use crate::client::Client;
use crate::error::Error;
use crate::peer::redis::{Load, LoadGenerator};
use crate::report::{Record, Report};
use crate::resp::sides::Comparison;
use crate::resp::{CLIENTS, KEY, Peer, Plan, RANGE, Side};
use crate::server::{Launch, Server};

/// The script that lock clients use to release a lock.
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";
const RELEASE_DIGEST: &str = "2e47b373b4dbd63ee966d2eb9fe24ed6a138ad4e";

/// Each benchmark's name, measured command and unmeasured setup command. The setup creates the data that the
/// measured command removes. For `evalsha` it sets random lock keys, so about two in three exist.
const COMMANDS: [(&str, &[&str], &[&str]); 4] = [
    ("lpop", &["LPOP", "queue"], &["RPUSH", "queue", "element-16-bytes"]),
    ("zadd", &["ZADD", "scores", "__rand_int__", "member:__rand_int__"], &[]),
    ("xadd", &["XADD", "log", "*", "field", "value"], &[]),
    ("evalsha", &["EVALSHA", RELEASE_DIGEST, "1", KEY, "token"], &["SET", KEY, "token"]),
];
const REQUESTS: u64 = 400_000;
const PIPELINE: u32 = 16;
const NAMES: [[&str; 2]; 2] = [["mnemon_ops", "peer_ops"], ["mnemon_cpu_us", "peer_cpu_us"]];

/// Measures each command and reports a line for it.
///
/// # Errors
/// Fails if a server fails or the results cannot be written.
pub(crate) fn run(
    report: &mut Report<impl Write>,
    generator: &LoadGenerator,
    mnemon: &Launch,
    peer: Option<Peer<'_>>,
    plan: Plan,
) -> Result<(), Error> {
    let requests = if plan.quick { REQUESTS / 10 } else { REQUESTS };
    for (command, words, before) in COMMANDS {
        // With a key range equal to the request count, the setup creates most of the keys that the script looks
        // up.
        let range = if before.is_empty() { RANGE } else { requests };
        let load = Load { command, words, range, clients: CLIENTS, pipeline: PIPELINE, requests };
        let record = Record::new("types").with("command", command).with("pipeline", PIPELINE);
        let sides = Comparison { mnemon, peer, runs: plan.runs, names: &NAMES };
        sides.compare(report, record, load_script, |server| {
            if !before.is_empty() {
                generator.run(server.port(), Load { words: before, ..load })?;
            }
            let mut side = Side::default();
            side.measure(server, generator, load)?;
            Ok([side.ops, side.cpu_us].concat())
        })?;
    }
    Ok(())
}

/// Loads the script into a server.
fn load_script(server: &Server) -> Result<(), Error> {
    Client::connect(server.port())?.ask_bulk(&["SCRIPT", "LOAD", RELEASE]).map(drop)
}
