//! Draws the scenarios of [`Workload::Servers`].

use mnemon_testkit::Random;

use super::generate::{duration_ms, fault};
use super::{Billing, PlannedFault, Scenario, TableSpec};
use crate::faults::Fault;
use crate::workloads::Workload;

impl Scenario {
    /// Durable servers on three to five nodes, under faults, replacements, rollouts and restores.
    #[must_use]
    pub fn for_servers(seed: u64) -> Self {
        let random = &mut Random::from_state(seed);
        let mut scenario = Self::without_events(seed, random.pick(&[3, 3, 3, 4, 5]), random);
        // The operations need some table to be drawn, although these use none.
        let tables: Vec<TableSpec> = vec![scenario.tables[0].clone(); 3];
        (scenario.tables, scenario.workloads) = (tables, vec![Workload::Servers]);
        (scenario.settings.start_together, scenario.settings.think_ms) =
            (true, random.pick(&[200, 800, 2_000]));
        let span_ms = random.pick(&[2_000, 8_000]);
        scenario.settings.separates_stock = random.chance(35);
        if random.chance(75) {
            let restore_after_ms = random.chance(50).then(|| random.below(span_ms));
            scenario.settings.billing = Some(Billing { fatal: random.chance(30).into(), restore_after_ms });
            if random.chance(40) {
                scenario.plan("rolling-restart", random.below(span_ms), random);
            }
        }
        for _ in 0..random.below(3) {
            scenario.plan(
                random.pick(&["replace", "replace", "rolling-restart", "join"]),
                random.below(span_ms),
                random,
            );
        }
        scenario.operations.sort_by_key(|planned| planned.at_ms);
        (scenario.tables, scenario.settings.start_on_old_version) = (Vec::new(), false);
        // A step of the clock shortens the retention of replies.
        let kinds = Vec::from_iter(Fault::KINDS.iter().copied().filter(|kind| *kind != "clock"));
        for _ in 0..random.within(1..=4) {
            let is_basic = random.chance(60);
            let fault = fault(
                random.pick(if is_basic { &["kill", "power", "pause", "cut"] } else { &kinds }),
                random,
            );
            let (for_ms, (trigger, target)) = (duration_ms(&fault, random), scenario.aim(span_ms, random));
            scenario.faults.push(PlannedFault { trigger, target, fault, for_ms });
        }
        scenario
    }
}
