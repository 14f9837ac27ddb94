//! Resident bytes per element in collections of 5, 100 and a million elements: hashes with 18-byte fields and 40-byte
//! values; sets, sorted sets, lists and streams with 16-byte members; and sets of integers. Each run uses fresh
//! servers, because allocators do not return freed memory.

use std::io::Write;

use crate::client::{Client, push_command};
use crate::error::Error;
use crate::report::{Record, Report};
use crate::resp::{Peer, Plan};
use crate::server::{Launch, Server};
use crate::statistics::{median, ratios};

const FIELDS: u64 = 1_000_000;

const KINDS: [&str; 6] = ["hash", "set", "integers", "sorted set", "list", "stream"];
const BATCH: u64 = 1_000;

/// Measures both sides in turn and reports the results.
///
/// # Errors
/// Fails if a server cannot be started or filled, or if the results cannot be written.
pub(crate) fn run(
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    peer: Option<Peer<'_>>,
    plan: Plan,
) -> Result<(), Error> {
    let fields = if plan.quick { FIELDS / 10 } else { FIELDS };
    for (kind, per_key) in KINDS.into_iter().flat_map(|kind| [5, 100, fields].map(|per_key| (kind, per_key)))
    {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..plan.runs {
            ours.push(measure(mnemon, kind, fields, per_key)?);
            if let Some(peer) = peer {
                theirs.push(measure(peer.launch, kind, fields, per_key)?);
            }
        }
        let pairs = ratios(&ours, &theirs);
        report.add(
            Record::new("fields")
                .with("collection", kind)
                .with("fields", per_key)
                .with("runs", ours.len())
                .figure("mnemon_bytes_per_field", median(&ours))
                .with("peer", peer.map(|peer| peer.name))
                .figure("peer_bytes_per_field", median(&theirs))
                .figure("ratio", median(&pairs))
                .figures("ratios", &pairs),
        )?;
    }
    Ok(())
}

/// The command that adds an element.
fn addition(kind: &str, key: u64, number: u64) -> String {
    let (key, member) = (format!("key:{key:012}"), format!("{number:016}"));
    match kind {
        "hash" => format!("HSET {key} field:{number:012} {}", "v".repeat(40)),
        "set" => format!("SADD {key} m{number:015}"),
        "integers" => format!("SADD {key} {number}"),
        // The score order differs from the member order.
        "sorted set" => format!("ZADD {key} {} {member}", number * 7_919 % 1_000_003),
        "list" => format!("RPUSH {key} {member}"),
        _ => format!("XADD {key} * field {member}"),
    }
}

fn measure(launch: &Launch, kind: &str, fields: u64, per_key: u64) -> Result<f64, Error> {
    // With fewer keys, the allocator's own reserves would dominate.
    let fields = if per_key < fields { 5 * fields } else { fields };
    let server = Server::start(launch)?;
    let mut client = Client::connect(server.port())?;
    let mut empty = 0;
    for first in (0..fields).step_by(BATCH as usize) {
        let mut requests = Vec::new();
        for number in first..first + BATCH {
            let command = addition(kind, number / per_key, number);
            push_command(&mut requests, &Vec::from_iter(command.split(' ').map(str::as_bytes)));
        }
        if let Some(refusal) = client.first_error(&requests, BATCH)? {
            return Err(Error::Embedded(format!("cannot fill a {kind}: {refusal}")));
        }
        // The baseline includes the buffers.
        if first == 0 {
            empty = server.resident_bytes()?;
        }
    }
    Ok(server.resident_bytes()?.saturating_sub(empty) as f64 / (fields - BATCH) as f64)
}
