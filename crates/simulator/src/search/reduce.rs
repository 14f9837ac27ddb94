//! Shrinks a failing scenario, by removing one part at a time for as long as it still fails in the same way.

use super::Runner;
use crate::known;
use crate::operations::Operation;
use crate::report::Report;
use crate::scenario::{Scenario, Settings, Trigger};

/// Removing a part shifts the timing of the rest, so each smaller scenario is tried with several seeds.
const SEEDS: u64 = 2;

impl Runner {
    /// Returns a scenario, with its report, from which no single part can be removed.
    #[must_use]
    pub fn reduce(&self, mut scenario: Scenario, mut report: Report) -> (Scenario, Report) {
        let kind = |scenario: &Scenario, report: &Report| {
            (report.violation.as_ref().map(|found| found.invariant), known::explain(scenario, report))
        };
        let (wanted, mut next) = (kind(&scenario, &report), 0);
        while let Some(candidate) = smaller(&scenario).into_iter().nth(next) {
            let mut failing = Vec::new();
            let variants = (0..SEEDS)
                .map(|offset| Scenario { seed: candidate.seed.wrapping_add(offset), ..candidate.clone() });
            self.run_all(variants, |variant, report| {
                failing.extend((kind(&variant, &report) == wanted).then_some((variant, report)))
            });
            match failing.into_iter().min_by_key(|(variant, _)| variant.seed) {
                Some(reduced) => (scenario, report) = reduced,
                None => next += 1,
            }
        }
        (scenario, report)
    }
}

/// The scenarios that lack one part of `scenario`.
fn smaller(scenario: &Scenario) -> Vec<Scenario> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Scenario)| {
        let mut changed = scenario.clone();
        change(&mut changed);
        all.extend((changed != *scenario).then_some(changed));
    };
    (0..scenario.faults.len()).rev().for_each(|index| add(&|to| drop(to.faults.remove(index))));
    (0..scenario.operations.len()).rev().for_each(|index| add(&|to| remove_operation(to, index)));
    for (index, table) in scenario.tables.iter().enumerate() {
        let is_used = |planned: &crate::scenario::PlannedOperation| matches!(&planned.operation, Operation::Table(name, _) if *name == table.name);
        if !scenario.operations.iter().any(is_used) {
            add(&|to| drop(to.tables.remove(index)));
        }
    }
    (0..scenario.workloads.len()).for_each(|index| add(&|to| _ = to.workloads.remove(index)));
    add(&|to| to.nodes = to.nodes.min(3));
    add(&|to| to.settings = Settings { initial_rows: 10, row_bytes: 10, ..to.settings });
    add(&|to| to.settings.checkpoint_bytes = 64 << 20);
    add(&|to| to.settings.replace_after_s = 600);
    add(&|to| to.settings.create_at_start = false);
    add(&|to| to.settings.group_slots = None);
    add(&|to| to.settings.has_workers = false);
    add(&|to| to.settings.shares_databases = false);
    add(&|to| to.settings.has_archive = false);
    add(&|to| to.settings.start_on_old_version = false);
    all
}

/// Removes an operation. A fault that was tied to one of its steps starts when the operation would have.
fn remove_operation(scenario: &mut Scenario, index: usize) {
    let removed = scenario.operations.remove(index);
    for planned in &mut scenario.faults {
        let (Trigger::Step { operation, .. } | Trigger::Fenced { operation, .. }) = &mut planned.trigger
        else {
            continue;
        };
        if *operation == index {
            planned.trigger = Trigger::At(removed.at_ms);
        } else {
            *operation -= usize::from(*operation > index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Scenario, smaller};

    #[test]
    fn drawn_and_reduced_scenarios_are_valid() {
        for scenario in (1..=300).map(Scenario::from_seed) {
            for candidate in smaller(&scenario).iter().chain([&scenario]) {
                assert_eq!(candidate.validate(), Ok(()), "{candidate}");
            }
        }
    }
}
