//! Failures that are understood but not yet fixed. A search counts them separately, so that they do not hide
//! new ones. Each has a scenario of the same name in `scenarios/known`, and an entry in
//! `docs/internals/simulator.md`.

use crate::report::{Report, Violation};
use crate::scenario::Scenario;

/// A known failure.
pub struct Known {
    /// The name of its scenario.
    pub name: &'static str,
    /// Whether a violation, with the timeline of its run, is this failure. Keep it as narrow as possible.
    matches: fn(&Scenario, &Violation, &[String]) -> bool,
}

/// All known failures.
pub const ALL: &[Known] =
    &[Known { name: "damage_during_a_promotion", matches: is_damage_during_a_promotion }];

/// A learner is promoted just after it has installed its snapshot.
fn is_damage_during_a_promotion(_: &Scenario, violation: &Violation, timeline: &[String]) -> bool {
    let Some(flip) = timeline.iter().position(|line| line.contains("a bit has flipped")) else {
        return false;
    };
    violation.message.contains("too few replicas are intact")
        && timeline[..flip].iter().rev().take(10).any(|line| line.contains("installed a snapshot"))
}

/// The name of the known failure that has ended a run, if any.
#[must_use]
pub fn explain(scenario: &Scenario, report: &Report) -> Option<&'static str> {
    let violation = report.violation.as_ref()?;
    ALL.iter().find(|known| (known.matches)(scenario, violation, &report.timeline)).map(|known| known.name)
}
