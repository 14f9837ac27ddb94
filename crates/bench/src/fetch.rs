//! Fetches twenty documents from a slow HTTP service, through the cache with each of its stores and through a
//! `moka` cache.

mod baseline;
mod origin;

use std::io::Write;
use std::time::Duration;

use mnemon::Node;
use mnemon_http_cache::{HttpCache, StoreKind, Strategy};
use tokio::runtime::Runtime;

use crate::clock::now;
use crate::error::Error;
use crate::fetch::baseline::BaselineCache;
use crate::fetch::origin::{LATENCY, start};
use crate::options::Options;
use crate::report::{Record, Report};
use crate::scratch::Scratch;
use crate::statistics::{median, ratios};

const DOCUMENTS: usize = 20;
/// The concurrency of the bounded strategies.
const CONCURRENCY: usize = 5;

/// The strategies, each with its minimum duration as a multiple of the origin's latency.
const STRATEGIES: [(&str, Strategy, usize); 4] = [
    ("one by one", Strategy::OneByOne, DOCUMENTS),
    ("together", Strategy::Together, 1),
    ("in order", Strategy::InOrder(CONCURRENCY), DOCUMENTS / CONCURRENCY),
    ("as they come", Strategy::AsTheyCome(CONCURRENCY), DOCUMENTS / CONCURRENCY),
];

/// Measures each store with each strategy, alternating between Mnemon's cache and the `moka` baseline.
///
/// # Errors
/// Fails if a side cannot be started or cannot fetch the documents, or if the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>) -> Result<(), Error> {
    let failed = |cause: &dyn std::fmt::Display| Error::Embedded(cause.to_string());
    let runtime = Runtime::new().map_err(|cause| failed(&cause))?;
    let urls = runtime.block_on(start(DOCUMENTS)).map_err(|cause| failed(&cause))?;
    let scratch = Scratch::new("fetch")?;
    let node = Node::builder().data(scratch.path()).secret("of this measurement");
    let node = runtime.block_on(node.cluster(([127, 0, 0, 1], 0).into()).start());
    let node = node.map_err(|cause| failed(&cause))?;
    let baseline = BaselineCache::start().map_err(|cause| failed(&cause))?;
    for kind in StoreKind::ALL {
        let settings = HttpCache::builder().store(kind).requests_a_host(DOCUMENTS);
        let cache = runtime.block_on(settings.open(&node)).map_err(|cause| failed(&cause))?;
        for (name, strategy, latencies) in STRATEGIES {
            let bound = LATENCY * u32::try_from(latencies).unwrap_or(u32::MAX);
            let (mut cold, mut their_cold) = (Vec::new(), Vec::new());
            let (mut warm, mut their_warm) = (Vec::new(), Vec::new());
            for _ in 0..options.runs {
                runtime.block_on(cache.forget_all()).map_err(|cause| failed(&cause))?;
                baseline.forget_all();
                let ours = async || {
                    let fetched = cache.get_all(urls.iter().cloned(), strategy).all().await;
                    fetched.iter().all(|fetched| fetched.answer.is_ok())
                };
                let theirs = async || baseline.get_all(&urls, strategy).await;
                cold.push(measure(&runtime, Duration::ZERO, &ours)?);
                their_cold.push(measure(&runtime, Duration::ZERO, &theirs)?);
                warm.push(measure(&runtime, options.phase() / 10, &ours)?);
                their_warm.push(measure(&runtime, options.phase() / 10, &theirs)?);
            }
            let bounds = vec![bound.as_secs_f64(); cold.len()];
            let scaled = |times: &[f64], by: f64| median(times).map(|time| time * by);
            report.add(
                Record::new("fetch")
                    .with("store", kind.to_string())
                    .with("strategy", name)
                    .figure("cold_ms", scaled(&cold, 1e3))
                    .figure("to_bound", median(&ratios(&cold, &bounds)))
                    .figure("moka_cold_ms", scaled(&their_cold, 1e3))
                    .figure("warm_us", scaled(&warm, 1e6))
                    .figure("moka_warm_us", scaled(&their_warm, 1e6))
                    .figure("speed", median(&ratios(&their_warm, &warm)))
                    .figures("speeds", &ratios(&their_warm, &warm)),
            )?;
        }
    }
    runtime.block_on(node.shutdown());
    Ok(())
}

/// The mean time in seconds to fetch the list. Repeats for `within`, and runs at least once.
fn measure(runtime: &Runtime, within: Duration, list: &impl AsyncFn() -> bool) -> Result<f64, Error> {
    runtime.block_on(async {
        let (began, mut times) = (now(), 0.0);
        loop {
            if !list().await {
                return Err(Error::Embedded("a document could not be fetched".to_owned()));
            }
            times += 1.0;
            if began.elapsed() >= within {
                return Ok(began.elapsed().as_secs_f64() / times);
            }
        }
    })
}
