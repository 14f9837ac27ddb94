//! The conformance suite: every feature of every front end, on every placement, from a node with a replica and
//! from one without.
//!
//! A feature must give the same result everywhere, except as listed in `limitations.rs`. That list must be
//! exact, and `docs/reference/features.md` is generated from it. The list and the scripts are in `mnemon_testkit::conformance`.

mod cache;
mod clients;
mod matrix;
mod nodes;
mod rust_api;
mod scripts;

use mnemon_testkit::conformance::{Deviation, FrontEnd, Placement};
use mnemon_testkit::scaled;

use nodes::{Nodes, Site};

type Feature = mnemon_testkit::conformance::Feature<Check>;

/// Uses a feature on a table that holds the sample rows.
type Check = Box<dyn Fn(&Site<'_>) -> Result<(), Deviation> + Sync>;

/// A node takes one backup at a time, and all placements are checked concurrently.
static BACKUP_TURN: std::sync::Mutex<()> = std::sync::Mutex::new(());

/// Creating and dropping tables starts a rebalancing. While an eventual partition moves it has two replicas, so
/// reads may be stale, and any move makes subscribers lag. A check that fails during such a move is repeated, up to
/// this many attempts.
const ATTEMPTS: u32 = 5;

fn features() -> Vec<Feature> {
    FrontEnd::ALL
        .into_iter()
        .flat_map(|front_end| scripts::features(front_end).unwrap_or_else(rust_api::features))
        .collect()
}

/// Whether this run checks a front end on a placement. The simulator runs the RESP scripts on every placement,
/// so a short run repeats them over real sockets on only one.
fn is_selected(front_end: FrontEnd, placement: Placement) -> bool {
    let is_simulated = matches!(front_end, FrontEnd::Redis | FrontEnd::Tables);
    scaled(!is_simulated || matches!(placement, Placement::Partitioned), true)
}

/// Checks all features on one placement, and describes each result that `limitations.rs` does not predict.
fn surprises(nodes: &Nodes, placement: Placement, features: &[Feature]) -> Vec<String> {
    let (mut found, tables) = (Vec::new(), nodes.create_tables(placement));
    let selected = features.iter().filter(|feature| is_selected(feature.front_end, placement));
    for feature in selected.filter(|feature| nodes.serves(feature.front_end)) {
        for &has_replica in placement.replica_cases() {
            for attempt in 1..=ATTEMPTS {
                let own_table = feature.alters_table.then(|| nodes.create_table(placement));
                let table = own_table.as_deref().unwrap_or(tables.of(feature.front_end));
                let replicas = nodes.partition_replicas(table);
                let site = nodes.site(table, has_replica);
                site.reset(feature.front_end);
                let _turn = (feature.name == "`T.BACKUP`").then(|| BACKUP_TURN.lock());
                let surprise = feature.surprise(placement, has_replica, (feature.check)(&site));
                let may_differ = matches!(placement, Placement::EventualPartitioned)
                    || feature.name.to_lowercase().contains("subscri");
                if surprise.is_none()
                    || attempt == ATTEMPTS
                    || !(may_differ && nodes.has_moved(table, &replicas))
                {
                    found.extend(surprise);
                    break;
                }
            }
        }
    }
    found
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn every_feature_works_on_every_placement_unless_it_is_listed() {
    let (nodes, features) = (&Nodes::start("conformance"), &features());
    let mut found: Vec<String> = std::thread::scope(|scope| {
        let runs = Placement::ALL.map(|placement| scope.spawn(move || surprises(nodes, placement, features)));
        runs.into_iter().flat_map(|run| run.join().expect("the checks do not panic")).collect()
    });
    found.sort();
    assert!(found.is_empty(), "these results differ from limitations.rs:\n{}", found.join("\n"));
}
