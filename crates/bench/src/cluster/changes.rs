//! The cost of changing a cluster: creating a partitioned table, and the write stall while a node joins.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::nodes::Nodes;
use super::trio::wait_for_reply;
use crate::client::Client;
use crate::clock::{self, Deadline};
use crate::error::Error;
use crate::options::Options;
use crate::report::{Record, Report};
use crate::server::{Launch, Server};
use crate::statistics::median;

const BENCH: &str = "changes";
/// Rebalancing is complete once no job has run for this long.
const QUIET_FOR: Duration = Duration::from_secs(3);
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs both measurements, each time on a new cluster.
///
/// # Errors
/// Fails if a measurement fails or the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>, mnemon: &Launch) -> Result<(), Error> {
    for nodes in [3, 12] {
        let runs = (0..options.runs).map(|_| create(mnemon, nodes)).collect::<Result<Vec<_>, _>>()?;
        let column = |index: usize| median(&Vec::from_iter(runs.iter().map(|run| run[index])));
        let record = Record::new(BENCH).with("change", "create").with("nodes", nodes);
        report.add(
            record.figure("first_s", column(0)).figure("second_s", column(1)).figure("disk_mib", column(2)),
        )?;
    }
    let keys = if options.quick { 200_000 } else { 2_000_000 };
    for storage in ["ram", "disc"] {
        let stalls = (0..options.runs).map(|_| join(mnemon, storage, keys)).collect::<Result<Vec<_>, _>>()?;
        let record = Record::new(BENCH).with("change", "join").with("storage", storage).with("keys", keys);
        report.add(record.figure("longest_write_ms", median(&stalls)).figures("runs_ms", &stalls))?;
    }
    Ok(())
}

/// Creates two tables of 64 partitions with 3 copies. Returns the seconds that each took, and the MiB on the
/// fullest disk. Only the first table has to create groups.
fn create(mnemon: &Launch, count: usize) -> Result<[f64; 3], Error> {
    let nodes = Nodes::start(mnemon, count, || Ok(Vec::new()))?;
    let mut client = Client::connect(nodes.servers[0].port())?;
    let mut timed = |name| {
        let create = ["T.CREATE", name, "PARTITIONS", "64", "COPIES", "3", "STORAGE", "disc"];
        time(&mut client, &create).map(|time| time.as_secs_f64())
    };
    let (first, second) = (timed("first")?, timed("second")?);
    let bytes = nodes.servers.iter().map(Server::disk_bytes).max().unwrap_or(0);
    Ok([first, second, bytes as f64 / f64::from(1 << 20)])
}

/// Returns the milliseconds of the slowest write, from the start of a fourth node until it has its partitions.
fn join(mnemon: &Launch, storage: &str, keys: u64) -> Result<f64, Error> {
    let mut nodes = Nodes::start(mnemon, 3, || Ok(Vec::new()))?;
    let port = nodes.servers[0].port();
    wait_for_reply(port, &["T.PLACE", "db0", "PARTITIONS", "64", "COPIES", "2", "STORAGE", storage], "+OK")?;
    Client::connect(port)?.fill(0..keys)?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| slowest_write(port, &is_over));
        let joined = nodes.add(Vec::new()).and_then(|()| await_rebalancing(port));
        is_over.store(true, Ordering::Relaxed);
        let slowest = writer.join().map_err(|_| Error::Embedded("the writer has panicked".to_owned()))?;
        joined.and(slowest).map(|slowest| slowest.as_secs_f64() * 1_000.0)
    })
}

/// Writes keys of all partitions, one at a time, until `is_over` is set.
fn slowest_write(port: u16, is_over: &AtomicBool) -> Result<Duration, Error> {
    let (mut client, mut slowest) = (Client::connect(port)?, Duration::ZERO);
    for key in (0..1_000).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
        slowest = slowest.max(time(&mut client, &["SET", &format!("probe:{key}"), "value"])?);
    }
    Ok(slowest)
}

fn await_rebalancing(port: u16) -> Result<(), Error> {
    let mut last_job = None;
    let ended = Deadline::after(REBALANCE_TIMEOUT).wait_for(|| {
        if Client::connect(port)?.ask(&["T.CHANGES"], 1)? != ["*0"] {
            last_job = Some(clock::now());
        }
        Ok::<_, Error>(last_job.filter(|seen| seen.elapsed() >= QUIET_FOR))
    })?;
    ended.map(drop).ok_or_else(|| Error::Embedded("the partitions were not rebalanced in time".to_owned()))
}

/// Times a command that must succeed.
fn time(client: &mut Client, words: &[&str]) -> Result<Duration, Error> {
    let began = clock::now();
    match client.ask(words, 1)? {
        reply if reply == ["+OK"] => Ok(began.elapsed()),
        reply => Err(Error::Embedded(format!("{words:?} returned {reply:?}"))),
    }
}
