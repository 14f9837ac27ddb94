//! Memory per key over RESP: a server's resident bytes for a 16-byte key with a 40-byte value.
//!
//! Hash tables grow in steps, so a single key count could be misleading. Three counts around a million are
//! measured. Each run uses fresh servers, because allocators do not return freed memory.

use std::io::Write;

use crate::client::Client;
use crate::error::Error;
use crate::report::{Record, Report};
use crate::resp::{Peer, Plan};
use crate::server::{Launch, Server};
use crate::statistics::{median, ratios};

/// The key counts at which memory use is measured, in ascending order.
const COUNTS: [u64; 3] = [900_000, 1_000_000, 1_200_000];

/// Bytes per key at each count, with one value per run.
type Side = [Vec<f64>; COUNTS.len()];

/// Measures the servers in turn and reports one line per key count.
///
/// # Errors
/// Fails if a server cannot be started or filled, or if the results cannot be written.
pub(crate) fn run(
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    peer: Option<Peer<'_>>,
    valkey: Option<Peer<'_>>,
    plan: Plan,
) -> Result<(), Error> {
    let counts = if plan.quick { COUNTS.map(|count| count / 10) } else { COUNTS };
    let (mut ours, mut theirs, mut valkey_side) = (Side::default(), Side::default(), Side::default());
    for _ in 0..plan.runs {
        measure(mnemon, counts, &mut ours)?;
        if let Some(peer) = peer {
            measure(peer.launch, counts, &mut theirs)?;
        }
        if let Some(valkey) = valkey {
            measure(valkey.launch, counts, &mut valkey_side)?;
        }
    }
    for (((keys, ours), theirs), valkey_side) in counts.iter().zip(&ours).zip(&theirs).zip(&valkey_side) {
        let pairs = ratios(ours, theirs);
        let record = Record::new("memory")
            .with("keys", *keys)
            .with("runs", ours.len())
            .figure("mnemon_bytes_per_key", median(ours))
            .with("peer", peer.map(|peer| peer.name))
            .figure("peer_bytes_per_key", median(theirs))
            .figure("ratio", median(&pairs))
            .figures("ratios", &pairs)
            .figure("valkey_bytes_per_key", median(valkey_side))
            .figure("valkey_ratio", median(&ratios(ours, valkey_side)));
        report.add(record)?;
    }
    Ok(())
}

fn measure(launch: &Launch, counts: [u64; COUNTS.len()], side: &mut Side) -> Result<(), Error> {
    let server = Server::start(launch)?;
    let mut client = Client::connect(server.port())?;
    // Write one key first, so that the baseline includes the buffers and the table itself.
    client.fill(0..1)?;
    let empty = server.resident_bytes()?;
    let mut filled = 1;
    for (keys, figures) in counts.into_iter().zip(side) {
        client.fill(filled..keys)?;
        filled = keys;
        let grown = server.resident_bytes()?.saturating_sub(empty);
        figures.push(grown as f64 / keys as f64);
    }
    Ok(())
}
