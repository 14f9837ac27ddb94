//! The conformance suite: every feature of every front end, on every placement, from a node with a replica and
//! from one without.
//!
//! A feature must give the same result everywhere, except as listed in `limitations.rs`. That list must be
//! exact, and `docs/features.md` is generated from it.

mod clients;
mod limitations;
mod matrix;
mod nodes;
mod placements;
mod rust_api;
mod scripts;

use std::fmt;

use clients::FrontEnd;
use nodes::{Nodes, Site};
use placements::Placement;

/// Why a feature has not given its normal result.
#[derive(Debug)]
enum Deviation {
    /// An error, with its code and its message.
    Error(String, String),
    /// Another result.
    Wrong(String),
}

impl fmt::Display for Deviation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(code, message) => write!(out, "{code}: {message}"),
            Self::Wrong(what) => write!(out, "wrong result: {what}"),
        }
    }
}

/// Something that a user can do through one front end.
struct Feature {
    front_end: FrontEnd,
    /// Its row in the feature matrix.
    name: &'static str,
    /// Whether it changes the table's definition, and therefore needs a separate table.
    alters_table: bool,
    check: Check,
}

/// Uses a feature on a table that holds the sample rows.
type Check = Box<dyn Fn(&Site<'_>) -> Result<(), Deviation> + Sync>;

/// A node takes one backup at a time, and all placements are checked concurrently.
static BACKUP_TURN: std::sync::Mutex<()> = std::sync::Mutex::new(());

fn features() -> Vec<Feature> {
    FrontEnd::ALL
        .into_iter()
        .flat_map(|front_end| match front_end.scripts() {
            Some(text) => scripts::parse(front_end, text),
            None => rust_api::features(),
        })
        .collect()
}

/// Checks all features on one placement, and describes each result that `limitations.rs` does not predict.
fn surprises(nodes: &Nodes, placement: Placement, features: &[Feature]) -> Vec<String> {
    let (mut found, tables) = (Vec::new(), nodes.create_tables(placement));
    for feature in features.iter().filter(|feature| nodes.serves(feature.front_end)) {
        for &has_replica in placement.replica_cases() {
            let own_table = feature.alters_table.then(|| nodes.create_table(placement));
            let table = own_table.as_deref().unwrap_or(tables.of(feature.front_end));
            let site = nodes.site(table, has_replica);
            site.reset(feature.front_end);
            let limitation = limitations::find(feature, placement, has_replica);
            let turn = (feature.name == "`T.BACKUP`").then(|| BACKUP_TURN.lock());
            let result = (feature.check)(&site);
            drop(turn);
            let is_predicted = match (&result, limitation) {
                (Err(deviation), Some(limitation)) => limitation.predicts(deviation),
                (result, limitation) => result.is_ok() && limitation.is_none(),
            };
            if !is_predicted {
                let result = result.map_or_else(|deviation| deviation.to_string(), |()| "works".to_owned());
                let (front_end, name) = (feature.front_end, feature.name);
                found.push(format!(
                    "{front_end:?} / {name} / {placement:?}, replica: {has_replica}: {result}"
                ));
            }
        }
    }
    found
}

#[test]
fn every_feature_works_on_every_placement_unless_it_is_listed() {
    let (nodes, features) = (&Nodes::start(), &features());
    let mut found: Vec<String> = std::thread::scope(|scope| {
        let runs = Placement::ALL.map(|placement| scope.spawn(move || surprises(nodes, placement, features)));
        runs.into_iter().flat_map(|run| run.join().expect("the checks do not panic")).collect()
    });
    found.sort();
    assert!(found.is_empty(), "these results differ from limitations.rs:\n{}", found.join("\n"));
}
