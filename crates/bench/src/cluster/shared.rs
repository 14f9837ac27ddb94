//! One cluster as a full cache, a session store and a job queue, first alone and then beside joins over a table that
//! exceeds the nodes' memory.

mod clients;

use std::io::Write;
use std::time::Duration;

use hdrhistogram::Histogram;

use super::nodes::Nodes;
use super::trio::wait_for_reply;
use crate::clock::Deadline;
use crate::error::Error;
use crate::options::Options;
use crate::report::{Record, Report};
use crate::server::{Launch, Server};
use clients::{Role, SHOPS, Tally};

const INVOICE_BYTES: u64 = 16 << 10;
/// The roles of the clients of each node, besides joins.
const ROLES: [Role; 4] = [Role::Cache, Role::Sessions, Role::Producer, Role::Worker];

/// The sizes of a run.
#[derive(Clone, Copy)]
struct Scale {
    max_memory: u64,
    invoices: u64,
    /// The duration with joins. Without them, it is a tenth of this.
    time: Duration,
}

/// Reports one line without joins, and one with them.
///
/// # Errors
/// Fails if a server fails or the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>, mnemon: &Launch) -> Result<(), Error> {
    let divisor = if options.quick { 16 } else { 1 };
    let scale = Scale {
        max_memory: (256 << 20) / divisor,
        invoices: (2 << 30) / INVOICE_BYTES / divisor,
        time: Duration::from_secs(600 / divisor),
    };
    let flags = ["--max-memory", &scale.max_memory.to_string(), "--max-memory-policy", "volatile-lru"]
        .map(str::to_owned);
    let servers = Nodes::start(mnemon, 3, || Ok(flags.to_vec()))?.servers;
    for command in [
        "T.PLACE db0 COPIES all STORAGE ram",
        "T.PLACE db1 PARTITIONS 16 COPIES 2 STORAGE ram",
        "T.CREATE shops ATTRS id:int,name COPIES all",
        "T.CREATE invoices ATTRS id:int,shop:int,body INDEX shop COPIES all STORAGE disc_only",
    ] {
        wait_for_reply(servers[0].port(), &Vec::from_iter(command.split(' ')), "+OK")?;
    }
    let body = |id: u64| format!(r#"[{id},{},"{}"]"#, id % SHOPS, clients::text(id, INVOICE_BYTES as usize));
    clients::write_records(servers[0].port(), "shops", SHOPS, |id| format!(r#"[{id},"shop {id}"]"#))?;
    clients::write_records(servers[0].port(), "invoices", scale.invoices, body)?;
    clients::fill_cache(servers[0].port(), 2 * scale.max_memory)?;

    let mut alone_p99_ms = None;
    for (has_joins, time) in [(false, scale.time / 10), (true, scale.time)] {
        let (tally, peak_bytes) = measure(&servers, scale, has_joins, time)?;
        let mut histogram = Histogram::<u64>::new(3).expect("3 digits are allowed");
        tally.get_us.iter().for_each(|latency| histogram += *latency);
        let p99_ms = histogram.value_at_quantile(0.99) as f64 / 1e3;
        report.add(
            Record::new("shared")
                .with("seconds", time.as_secs())
                .with("joins", tally.joins)
                .with("gets", tally.get_us.len())
                .with("jobs", tally.jobs)
                .figure("get_p99_ms", Some(p99_ms))
                .figure("p99_ratio", Some(p99_ms / *alone_p99_ms.get_or_insert(p99_ms)))
                .with("failed_requests", tally.failures.len())
                .with("first_failure", tally.failures.first().cloned().unwrap_or_default())
                .with("evicted_sessions", tally.evicted_sessions)
                .with("peak_resident_mib", peak_bytes >> 20),
        )?;
    }
    Ok(())
}

/// Runs the clients, and returns their totals and the highest resident memory of a node.
fn measure(servers: &[Server], scale: Scale, has_joins: bool, time: Duration) -> Result<(Tally, u64), Error> {
    let deadline = Deadline::after(time);
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (node, port) in servers.iter().map(Server::port).enumerate() {
            for role in ROLES.into_iter().chain(has_joins.then_some(Role::Joins)) {
                threads.push(scope.spawn(move || role.run(port, node as u64, scale.max_memory, time)));
            }
        }
        let mut peak_bytes = 0;
        deadline.wait_for(|| {
            for server in servers {
                peak_bytes = peak_bytes.max(server.resident_bytes()?);
            }
            Ok::<Option<()>, Error>(None)
        })?;
        let mut total = Tally::default();
        for thread in threads {
            total.add(thread.join().expect("a client does not panic")?);
        }
        Ok((total, peak_bytes))
    })
}
