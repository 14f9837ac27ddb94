//! Tests the store against a simple model, through a replica that encodes every commit and applies it three
//! times.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod clock;
mod concurrency;
mod disc_only_replica;
mod elements;
mod exchange;
mod formats;
mod key_changes;
mod large;
mod machine;
mod model;
mod number;
mod one_row;
mod overlay;
mod parts;
mod recovery;
mod regressions;
mod step;
mod streams;
mod truth;
mod walk;
mod watcher;

use machine::{Machine, Shape};
use mnemon_store::Kind;
use mnemon_testkit::{cases, scaled};
use parking_lot::RwLock;
use proptest::collection::vec;
use proptest::prelude::*;
use step::{Content, step};

/// Concurrency tests lock this exclusively, so that their threads get all cores and really contend. Other
/// tests take a shared lock.
static CORES: RwLock<()> = RwLock::new(());

/// Runs `count` cases in a long run, and a fifth of them in a short one.
fn config(count: u32) -> ProptestConfig {
    let count = scaled(count / 5, count);
    ProptestConfig { cases: cases(count), failure_persistence: None, ..ProptestConfig::default() }
}

fn shape(kind: Kind) -> impl Strategy<Value = Shape> {
    let shards = prop_oneof![Just(1), Just(4), Just(32)];
    let bits = any::<[bool; 4]>();
    (shards, bits).prop_map(move |(shards, [watched, bounded, on_disc, late])| Shape {
        kind,
        shards,
        watched,
        bounded,
        on_disc,
        late,
    })
}

proptest! {
    #![proptest_config(config(160))]

    #[test]
    fn a_database_matches_the_model(shape in shape(Kind::Set), steps in vec(step(Content::Strings), 1..60)) {
        let _beside_others = CORES.read();
        Machine::new(shape).run(&steps);
    }

    #[test]
    fn streams_and_groups_match_the_model(
        shape in shape(Kind::Set),
        steps in vec(step(Content::Streams), 1..120),
    ) {
        let _beside_others = CORES.read();
        Machine::new(shape).run(&steps);
    }

    #[test]
    fn a_set_of_records_matches_the_model(shape in shape(Kind::Set), steps in vec(step(Content::Records), 1..60)) {
        let _beside_others = CORES.read();
        Machine::new(shape).run(&steps);
    }

    #[test]
    fn an_ordered_set_matches_the_model(
        shape in shape(Kind::OrderedSet),
        steps in vec(step(Content::Records), 1..60),
    ) {
        let _beside_others = CORES.read();
        Machine::new(shape).run(&steps);
    }

    #[test]
    fn a_bag_matches_the_model(shape in shape(Kind::Bag), steps in vec(step(Content::Objects), 1..60)) {
        let _beside_others = CORES.read();
        Machine::new(shape).run(&steps);
    }
}
