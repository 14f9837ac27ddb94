//! A bounded cache with a time to live, compared with `moka`. Each request reads a key, and stores it after a miss.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mnemon::{Error as TableError, Table};

use super::comparison;
use super::load::{BATCH, EmbeddedNode, Item, KeyGenerator, item};
use crate::clock;
use crate::error::Error;
use crate::options::Options;
use crate::report::Report;
use crate::statistics::median;

const TIME_TO_LIVE: Duration = Duration::from_secs(60);

#[derive(Clone)]
enum Cache {
    Mnemon(Table<Item>),
    Moka(moka::future::Cache<i64, Item>),
}

impl Cache {
    /// Returns whether the request was a hit.
    async fn request(&self, key: i64) -> Result<bool, TableError> {
        let found = match self {
            Self::Mnemon(table) => table.read(&key).await?,
            Self::Moka(cache) => cache.get(&key).await,
        };
        match (std::hint::black_box(found), self) {
            (Some(_), _) => return Ok(true),
            (None, Self::Mnemon(table)) => table.write(&item(key)).await?,
            (None, Self::Moka(cache)) => cache.insert(key, item(key)).await,
        }
        Ok(false)
    }

    /// Returns the requests per second and the share of hits. The popularity of keys approximates Zipf's law.
    fn measure(&self, ours: &EmbeddedNode, options: &Options, run: u64) -> Result<(f64, f64), Error> {
        let (started, phase, bits) =
            (clock::now(), options.phase(), i64::from(options.records().ilog2()) + 1);
        let hits = Arc::new(AtomicU64::new(0));
        let requests = ours.tasks(|number| {
            let (cache, hits) = (self.clone(), hits.clone());
            async move {
                let (mut walk, mut requests) = (KeyGenerator::new(100 * run + number.unsigned_abs()), 0);
                while started.elapsed() < phase {
                    let mut found = 0;
                    for _ in 0..BATCH {
                        let lowest = 1 << walk.next(bits);
                        found +=
                            u64::from(cache.request(lowest + ((walk.next(1 << 24) * lowest) >> 24)).await?);
                    }
                    hits.fetch_add(found, Ordering::Relaxed);
                    requests += BATCH;
                    tokio::task::yield_now().await;
                }
                Ok(requests)
            }
        })? as f64;
        Ok((requests / started.elapsed().as_secs_f64(), hits.load(Ordering::Relaxed) as f64 / requests))
    }
}

/// Measures caches that hold a tenth of the keys.
pub(super) fn run(options: &Options, report: &mut Report<impl Write>) -> Result<(), Error> {
    let (ours, capacity) = (EmbeddedNode::start()?, u64::from(options.records() / 10));
    let table = ours.node.create_table("cache").ttl(TIME_TO_LIVE).max_entries(capacity);
    let table = Cache::Mnemon(ours.runtime.block_on(table.into_future())?);
    let peer =
        Cache::Moka(moka::future::Cache::builder().max_capacity(capacity).time_to_live(TIME_TO_LIVE).build());
    let (mut own, mut theirs) = ((Vec::new(), Vec::new()), (Vec::new(), Vec::new()));
    for run in 0..options.runs {
        own.extend([table.measure(&ours, options, run as u64)?]);
        theirs.extend([peer.measure(&ours, options, run as u64)?]);
    }
    let record = comparison("cache", &own.0, Some("moka"), &theirs.0);
    report.add(record.figure("mnemon_hits", median(&own.1)).figure("peer_hits", median(&theirs.1)))
}
