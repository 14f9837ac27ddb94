//! Tests tables against a simple model, and checks the histories of concurrent transactions.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod agreeing;
mod ask;
mod bounds;
mod changes;
mod counters;
mod diagnostics;
mod eviction;
mod expired;
mod fetching;
mod histories;
mod joins;
mod lagging;
mod large_results;
mod late;
mod machine;
mod model;
mod regressions;
mod spellings;
mod step;
mod torn;
mod transfers;
mod turns;

use machine::{Machine, Shape};
use mnemon_testkit::{cases, scaled};
use parking_lot::RwLock;
use proptest::collection::vec;
use proptest::prelude::*;
use step::step;

/// Write-locked by tests that race threads, so that the threads really run in parallel. Other tests take a
/// read lock.
static CORES: RwLock<()> = RwLock::new(());

#[test]
fn tables_behave_the_same_with_asynchronous_commits() {
    let _beside_others = CORES.read();
    mnemon_testkit::run_again_late(&["changes::", "eviction::", "fetching::", "turns::"], &[]);
}

fn shape() -> impl Strategy<Value = Shape> {
    let ttl_ms = prop_oneof![2 => Just(None), 1 => Just(Some(30))];
    (ttl_ms, any::<bool>(), any::<bool>()).prop_map(|(ttl_ms, indexed, late)| Shape { ttl_ms, indexed, late })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: cases(scaled(60, 300)),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn tables_match_the_model(shape in shape(), steps in vec(step(), 1..40)) {
        let _beside_others = CORES.read();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async { Machine::new(shape).await.run(&steps).await });
    }
}
