//! Sweeps: one kind of operation, and one fault that is injected at each of its steps on each node in turn.

use mnemon_testkit::Random;

use super::{PlannedFault, Scenario, Target, Trigger, generate};
use crate::faults::Fault;

/// A family of scenarios that differ only in when and where the fault strikes.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The scenario without the fault.
    pub base: Scenario,
    fault: Fault,
    for_ms: u64,
}

impl Sweep {
    /// Draws the cluster, the tables and the parameters for one of the kinds of operation and fault.
    ///
    /// # Panics
    /// If a kind does not exist.
    #[must_use]
    pub fn draw(seed: u64, operation: &str, fault: &str) -> Self {
        let random = &mut Random::from_state(!seed);
        let nodes = random.pick(&[3, 3, 3, 4, 5]);
        let base = (0..1_000).find_map(|_| {
            let mut base = Scenario::without_events(seed, nodes, random);
            base.plan(operation, 1_000, random);
            (!base.operations.is_empty()).then_some(base)
        });
        let mut base = base.expect("every kind of operation suits some table");
        base.add_background_fault(random);
        let fault = generate::fault(fault, random);
        Self { for_ms: generate::duration_ms(&fault, random), base, fault }
    }

    /// The scenario in which the fault strikes `target` at `step`.
    #[must_use]
    pub fn point(&self, step: u64, target: Target) -> Scenario {
        let trigger = Trigger::Step { operation: 0, step };
        let fault = PlannedFault { trigger, target, fault: self.fault.clone(), for_ms: self.for_ms };
        Scenario { faults: [&self.base.faults[..], &[fault]].concat(), ..self.base.clone() }
    }
}
