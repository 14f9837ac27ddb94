//! Deletes the keys that a run has written.
//!
//! The keys are regenerated from the seed, so nothing is recorded while the load runs.

use std::sync::Arc;

use mnemon_resp::protocol::Reply;

use crate::bench::Bench;
use crate::bench::load::Requests;
use crate::bench::workload::{Test, Workload, key_name};
use crate::client::Client;
use crate::error::CliError;

/// The number of keys that are sorted and deduplicated at a time.
const BATCH: usize = 1 << 20;
/// Keys per `DEL`.
const DEL_KEYS: usize = 1_000;

/// Deletes the keys written by the given tests.
///
/// # Errors
/// `Unreachable`, `Lost`; `Refused` if the server rejects the deletion.
pub(super) fn run(bench: &Bench, tests: &[(Test, Arc<Requests>)]) -> Result<(), CliError> {
    let lost = |cause| CliError::Lost { url: bench.server.connect.clone(), cause };
    for (test, requests) in tests {
        let Some(kind) = test.writes() else { continue };
        let size = bench.size as usize;
        let mut numbers = (0..).zip(requests.taken()).flat_map(|(client, taken)| {
            Workload::written(*test, bench.keyspace, size, bench.seed, client, taken)
        });
        let mut batch: Vec<u64> = numbers.by_ref().take(BATCH).collect();
        if batch.is_empty() {
            continue;
        }
        let mut server = Client::connect(&bench.server)?;
        while !batch.is_empty() {
            batch.sort_unstable();
            batch.dedup();
            for part in batch.chunks(DEL_KEYS) {
                let keys = part.iter().map(|number| key_name(kind, *number));
                let words: Vec<Vec<u8>> = std::iter::once(b"DEL".to_vec()).chain(keys).collect();
                if let Reply::Error(text) = server.ask(&words).map_err(lost)? {
                    return Err(CliError::Refused(format!("cannot delete the keys bench:{kind}:*: {text}")));
                }
            }
            batch.clear();
            batch.extend(numbers.by_ref().take(BATCH));
        }
    }
    Ok(())
}
