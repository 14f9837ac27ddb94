//! Resident bytes per element in collections of a million elements: a hash with 18-byte fields and 40-byte
//! values; sets, sorted sets and lists with 16-byte members; and sets of integers. Each run uses fresh
//! servers, because allocators do not return freed memory.

use std::io::Write;

use crate::client::Client;
use crate::error::Error;
use crate::report::{Record, Report};
use crate::resp::{Peer, Plan};
use crate::server::{Launch, Server};
use crate::statistics::{median, ratios};

const FIELDS: u64 = 1_000_000;

/// A kind of collection, and the command that adds to it.
const KINDS: [(&str, &str); 5] =
    [("hash", "HSET"), ("set", "SADD"), ("integers", "SADD"), ("sorted set", "ZADD"), ("list", "RPUSH")];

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
    for kind in KINDS {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..plan.runs {
            ours.push(measure(mnemon, kind, fields)?);
            if let Some(peer) = peer {
                theirs.push(measure(peer.launch, kind, fields)?);
            }
        }
        let pairs = ratios(&ours, &theirs);
        report.add(
            Record::new("fields")
                .with("collection", kind.0)
                .with("fields", fields)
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

fn measure(launch: &Launch, (kind, command): (&str, &'static str), fields: u64) -> Result<f64, Error> {
    let server = Server::start(launch)?;
    let mut client = Client::connect(server.port())?;
    let mut fill = |fields| match kind {
        "hash" => client.fill_hash("large", fields),
        _ => client.fill_collection(command, "large", fields, |member| match kind {
            "integers" => vec![member.to_string().into_bytes()],
            // The score order differs from the member order.
            "sorted set" => {
                vec![
                    (member * 7_919 % 1_000_003).to_string().into_bytes(),
                    format!("{member:016}").into_bytes(),
                ]
            }
            _ => vec![format!("{member:016}").into_bytes()],
        }),
    };
    // Add one element first, so that the baseline includes the buffers and the collection itself.
    fill(0..1)?;
    let empty = server.resident_bytes()?;
    fill(1..fields)?;
    Ok(server.resident_bytes()?.saturating_sub(empty) as f64 / fields as f64)
}
