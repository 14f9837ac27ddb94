//! The short form of the conformance suite.

use mnemon_testkit::conformance::Placement;

use crate::runner;

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn every_resp_feature_works_on_every_placement_unless_it_is_listed() {
    let report = runner().run_conformance();
    if let Some(violation) = report.violation {
        panic!("{violation}\nprint the timeline with `cargo run -p mnemon-simulator -- conformance`");
    }
    for placement in Placement::ALL {
        let successes = report.successes.get(placement.title());
        assert!(successes.is_some_and(|(succeeded, _)| *succeeded > 0), "nothing ran on {placement:?}");
    }
}
