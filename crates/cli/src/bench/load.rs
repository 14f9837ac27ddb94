//! The clients of a test. Each sends a batch, waits for all replies and records the latency.
//!
//! After a failure or a signal, the clients finish their current batch and stop, so no request is left in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use hdrhistogram::Histogram;
use tokio::sync::Barrier;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::rustls::ClientConfig;

use crate::bench::connection::Connection;
use crate::bench::workload::{Test, Workload};
use crate::bench::{Bench, Measurements};
use crate::client::Client;
use crate::error::CliError;
use crate::stop::Stop;

/// The histogram records latencies of up to an hour, with three significant digits.
const MAX_LATENCY_NS: u64 = 3_600_000_000_000;

/// The request budget of a test: how many remain, and how many each client has claimed.
pub(super) struct Requests {
    left: AtomicU64,
    taken: Vec<AtomicU64>,
    stop: Stop,
}

impl Requests {
    pub(super) fn new(count: u64, clients: u32, stop: Stop) -> Self {
        let taken = (0..clients).map(|_| AtomicU64::new(0)).collect();
        Self { left: AtomicU64::new(count), taken, stop }
    }

    /// Claims up to `most` of the remaining requests for a client.
    fn take(&self, client: u32, most: u64) -> u64 {
        if self.stop.status().is_some() {
            return 0;
        }
        let left = self.left.try_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(most)));
        let count = left.unwrap_or(0).min(most);
        if let Some(taken) = self.taken.get(client as usize) {
            taken.fetch_add(count, Relaxed);
        }
        count
    }

    /// Discards the remaining requests.
    fn end(&self) {
        self.left.store(0, Relaxed);
    }

    /// The number of requests that each client has claimed, ordered by client number.
    pub(super) fn taken(&self) -> impl Iterator<Item = u64> {
        self.taken.iter().map(|taken| taken.load(Relaxed))
    }
}

/// Runs one test to completion.
///
/// # Errors
/// The error of the first client that fails.
pub(super) fn run(bench: &Bench, test: Test, requests: &Arc<Requests>) -> Result<Measurements, CliError> {
    // Report a wrong address or password once, before the clients start.
    drop(Client::connect(&bench.server)?);
    let tls = bench.server.is_secure().then(|| bench.server.trust.config()).transpose()?;
    let threads = bench.threads.min(bench.clients);
    // All clients are connected before the first one begins.
    let start = Arc::new(Barrier::new(bench.clients as usize));
    let parts: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads)
            .map(|thread| {
                let (start, tls) = (start.clone(), tls.clone());
                scope.spawn(move || run_thread(bench, test, thread, tls.as_ref(), requests, &start))
            })
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err(lost(bench, "a benchmark thread panicked"))))
            .collect()
    });
    let mut latencies = histogram()?;
    let (mut first, mut last) = (None::<Instant>, None::<Instant>);
    for part in parts {
        let part = part?;
        // Both histograms have the same bounds, so merging cannot fail.
        let _ = latencies.add(&part.latencies);
        first = Some(first.map_or(part.began, |first| first.min(part.began)));
        last = Some(last.map_or(part.ended, |last| last.max(part.ended)));
    }
    let took = first.zip(last).map_or(Duration::ZERO, |(first, last)| last - first);
    Ok(Measurements { latencies, took })
}

struct ClientResult {
    latencies: Histogram<u64>,
    began: Instant,
    ended: Instant,
}

/// Runs this thread's share of the clients. Clients are assigned to threads round-robin.
fn run_thread(
    bench: &Bench,
    test: Test,
    thread: u32,
    tls: Option<&Arc<ClientConfig>>,
    requests: &Arc<Requests>,
    start: &Arc<Barrier>,
) -> Result<ClientResult, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut clients = JoinSet::new();
        for number in (thread..bench.clients).step_by(bench.threads.min(bench.clients) as usize) {
            let workload =
                Workload::new(test, bench.keyspace, bench.size as usize, bench.seed, number.into());
            let (tls, requests) = (tls.cloned(), requests.clone());
            clients.spawn(run_client(bench.clone(), number, workload, tls, requests, start.clone()));
        }
        let (mut whole, mut failure) = (None::<ClientResult>, None);
        while let Some(ended) = clients.join_next().await {
            let part = match ended.unwrap_or_else(|stopped| Err(lost(bench, &stopped.to_string()))) {
                Ok(part) => part,
                Err(cause) => {
                    requests.end();
                    failure = failure.or(Some(cause));
                    continue;
                }
            };
            whole = Some(match whole {
                None => part,
                Some(mut sum) => {
                    let _ = sum.latencies.add(&part.latencies);
                    ClientResult { began: sum.began.min(part.began), ended: sum.ended.max(part.ended), ..sum }
                }
            });
        }
        match failure {
            Some(cause) => Err(cause),
            None => whole.ok_or_else(|| lost(bench, "no benchmark client was started")),
        }
    })
}

async fn run_client(
    bench: Bench,
    number: u32,
    mut workload: Workload,
    tls: Option<Arc<ClientConfig>>,
    requests: Arc<Requests>,
    start: Arc<Barrier>,
) -> Result<ClientResult, CliError> {
    let within = Duration::from_secs(bench.server.timeout);
    let timed = |cause: std::io::Error| CliError::Lost { url: bench.server.connect.clone(), cause };
    let connected = tokio::time::timeout(within, Connection::open(&bench, tls)).await;
    // A client that cannot connect must not keep the others waiting at the barrier.
    let ready = tokio::time::timeout(within, start.wait()).await;
    let mut connection = connected.map_err(|_| timed(std::io::ErrorKind::TimedOut.into()))??;
    ready.map_err(|_| lost(&bench, "not all clients could connect in time; use -c to run fewer clients"))?;
    let mut latencies = histogram()?;
    let began = Instant::now();
    let mut out = Vec::new();
    loop {
        let count = requests.take(number, bench.pipeline.into());
        if count == 0 {
            return Ok(ClientResult { latencies, began, ended: Instant::now() });
        }
        out.clear();
        (0..count).for_each(|_| workload.write(&mut out));
        let sent = Instant::now();
        let exchange = connection.exchange(&out, count);
        let answered = tokio::time::timeout(within, exchange).await;
        answered.map_err(|_| timed(std::io::ErrorKind::TimedOut.into()))??;
        let took_ns = u64::try_from(sent.elapsed().as_nanos()).unwrap_or(MAX_LATENCY_NS);
        latencies.saturating_record(took_ns.clamp(1, MAX_LATENCY_NS));
    }
}

fn histogram() -> Result<Histogram<u64>, CliError> {
    Histogram::new_with_bounds(1, MAX_LATENCY_NS, 3).map_err(|cause| CliError::Usage(cause.to_string()))
}

fn lost(bench: &Bench, cause: &str) -> CliError {
    CliError::Lost { url: bench.server.connect.clone(), cause: std::io::Error::other(cause.to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_claimed_exactly_once() {
        let requests = Requests::new(10, 2, Stop::default());
        let taken: Vec<u64> = (0..5).map(|turn| requests.take(turn % 2, 4)).collect();
        assert_eq!(taken, [4, 4, 2, 0, 0]);
        assert!(requests.taken().eq([6, 4]));
    }
}
