//! The hit rate of a look-aside cache that holds a tenth of the keys, compared with Redis and Valkey.
//!
//! Mnemon's `maxmemory` counts rows, but not hash tables or eviction queues. To compare at equal real memory,
//! Mnemon runs first, and the growth of its resident memory becomes the `maxmemory` of the peers. Each server
//! is warmed up once, and its runs are consecutive rounds of the same trace.

mod trace;

use std::io::Write;
use std::time::Duration;

use crate::client::Client;
use crate::clock::{self, Deadline};
use crate::error::Error;
use crate::eviction::trace::{Phase, Trace};
use crate::report::{Record, Report};
use crate::resp::{Peer, Plan};
use crate::server::{Launch, Server};
use crate::statistics::median;

/// Mnemon's `maxmemory`.
const LIMIT_BYTES: u64 = 20_000_000;
/// More than a tenth of the full limit, because an empty Redis already uses about 1 MB of its `maxmemory`.
const QUICK_LIMIT_BYTES: u64 = 4_000_000;
/// Twice the time that Mnemon needs to apply a limit.
const SETTLING_TIME: Duration = Duration::from_millis(200);
const WARM_UP_ROUNDS: u32 = 2;
const VALUE: [u8; 100] = [b'v'; 100];
/// Both policy names select S3-FIFO in Mnemon, so it is measured only with this one.
const LRU: &str = "allkeys-lru";
const LFU: &str = "allkeys-lfu";

/// Measures the servers in turn and reports one line per server and policy.
///
/// # Errors
/// Fails if a server fails or does not evict, or if the results cannot be written.
pub(crate) fn run(
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    peer: Option<Peer<'_>>,
    valkey: Option<Peer<'_>>,
    plan: Plan,
) -> Result<(), Error> {
    let limit_bytes = if plan.quick { QUICK_LIMIT_BYTES } else { LIMIT_BYTES };
    let ours = Cache { server: Peer { name: "mnemon", launch: mnemon }, policy: LRU, limit_bytes };
    let capacity = ours.capacity()?;
    let grown = ours.measure(report, capacity, plan.runs)?;
    for server in peer.into_iter().chain(valkey) {
        for policy in [LRU, LFU] {
            Cache { server, policy, limit_bytes: grown }.measure(report, capacity, plan.runs)?;
        }
    }
    Ok(())
}

/// A server with its eviction settings.
struct Cache<'a> {
    server: Peer<'a>,
    policy: &'static str,
    limit_bytes: u64,
}

impl Cache<'_> {
    fn start(&self) -> Result<(Server, Client), Error> {
        let server = Server::start(self.server.launch)?;
        let mut client = Client::connect(server.port())?;
        // Write one key first, so that the baseline includes the buffers and the table itself.
        client.look_aside(&[0], &VALUE)?;
        client.limit_memory(self.limit_bytes, self.policy)?;
        settle()?;
        Ok((server, client))
    }

    /// Overfills a separate server to find the number of keys that fit.
    fn capacity(&self) -> Result<u64, Error> {
        let (_server, mut client) = self.start()?;
        let written = 2 * self.limit_bytes / VALUE.len() as u64;
        let keys: Vec<u64> = (0..written).collect();
        client.look_aside(&keys, &VALUE)?;
        settle()?;
        let held = client.count_keys()?;
        if !(1..written).contains(&held) {
            return Err(Error::Embedded(format!(
                "{} holds {held} of {written} keys with maxmemory {}; expected it to evict some, but not all",
                self.server.name, self.limit_bytes
            )));
        }
        Ok(held)
    }

    /// Reports the results of a fresh server, and returns the growth of its resident memory in bytes.
    fn measure(&self, report: &mut Report<impl Write>, capacity: u64, runs: u32) -> Result<u64, Error> {
        let mut trace = Trace::new(capacity);
        let (server, mut client) = self.start()?;
        let empty = server.resident_bytes()?;
        for _ in 0..WARM_UP_ROUNDS {
            replay(&mut client, &trace.round())?;
        }
        let (mut hit_rates, mut ops) = (Vec::new(), Vec::new());
        for _ in 0..runs {
            let (hit_rate, per_second) = replay(&mut client, &trace.round())?;
            hit_rates.push(hit_rate);
            ops.push(per_second);
        }
        let grown = server.resident_bytes()?.saturating_sub(empty);
        let record = Record::new("eviction")
            .with("server", self.server.name)
            .with("policy", self.policy)
            .with("maxmemory", self.limit_bytes)
            .with("keys", trace.keys())
            .with("runs", runs)
            .figure("hit_rate", median(&hit_rates))
            .figures("hit_rates", &hit_rates)
            .figure("ops", median(&ops))
            .with("keys_held", client.count_keys()?)
            .with("resident_growth_bytes", grown);
        report.add(record)?;
        Ok(grown)
    }
}

/// Waits for the limit to take effect. No command reports that, so there is no condition to poll.
fn settle() -> Result<(), Error> {
    Deadline::after(SETTLING_TIME).wait_for(|| Ok::<Option<()>, Error>(None))?;
    Ok(())
}

/// Returns the hit rate of the Zipf reads, and the requests per second including scans and `SET`s.
fn replay(client: &mut Client, round: &[Phase]) -> Result<(f64, f64), Error> {
    let (mut reads, mut misses, mut scan_requests) = (0_usize, 0_usize, 0_usize);
    let started = clock::now();
    for phase in round {
        reads += phase.zipf.len();
        misses += client.look_aside(&phase.zipf, &VALUE)?;
        scan_requests += phase.scan.len() + client.look_aside(&phase.scan, &VALUE)?;
    }
    let requests = reads + misses + scan_requests;
    Ok((1.0 - misses as f64 / reads as f64, requests as f64 / started.elapsed().as_secs_f64()))
}
