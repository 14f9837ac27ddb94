//! Loads scenarios from JSON files, which may have been edited by hand.

use std::path::Path;

use super::{Scenario, Target, Trigger};
use crate::operations::Operation;

impl Scenario {
    /// Reads and validates a scenario.
    ///
    /// # Errors
    /// If the file cannot be read or parsed, or if [`Scenario::validate`] fails.
    pub fn load(file: &Path) -> Result<Self, String> {
        let name = file.display();
        let json = std::fs::read(file).map_err(|cause| format!("cannot read {name}: {cause}"))?;
        let scenario: Self =
            serde_json::from_slice(&json).map_err(|cause| format!("{name} is not a scenario: {cause}"))?;
        scenario.validate().map_err(|cause| format!("{name} is not a valid scenario: {cause}"))?;
        Ok(scenario)
    }

    /// Checks that the operations and faults refer to parts of the scenario that exist. A run would skip them
    /// otherwise, and could pass without testing anything.
    ///
    /// # Errors
    /// Describes the first mistake.
    pub fn validate(&self) -> Result<(), String> {
        if self.nodes == 0 {
            return Err("`nodes` must be at least 1".to_owned());
        }
        for (index, planned) in self.operations.iter().enumerate() {
            if let Operation::Table(name, _) = &planned.operation
                && !self.tables.iter().any(|table| table.name == *name)
            {
                return Err(format!("operation {index} names table {name:?}, which is not in `tables`"));
            }
        }
        for (index, planned) in self.faults.iter().enumerate() {
            if let Trigger::Step { operation, .. } | Trigger::Fenced { operation, .. } = planned.trigger
                && operation >= self.operations.len()
            {
                return Err(format!(
                    "fault {index} is triggered by operation {operation}, which is not in `operations` \
                     (indexes start at 0)"
                ));
            }
            if planned.target == Target::Nodes(Vec::new()) {
                return Err(format!("fault {index} targets no nodes"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Operation, Scenario, Target, Trigger};
    use crate::operations::TableOperation;
    use crate::scenario::Sweep;

    fn error_after(edit: impl FnOnce(&mut Scenario)) -> String {
        let mut scenario = Sweep::draw(1, "clear", "cut").point(0, Target::Leader);
        assert_eq!(scenario.validate(), Ok(()));
        edit(&mut scenario);
        scenario.validate().unwrap_err()
    }

    #[test]
    fn an_unknown_table_is_rejected() {
        let clear = Operation::Table("absent".to_owned(), TableOperation::Clear);
        let error = error_after(|scenario| scenario.operations[0].operation = clear);
        assert!(error.starts_with("operation 0 names table \"absent\""), "{error}");
    }

    #[test]
    fn a_trigger_beyond_the_last_operation_is_rejected() {
        let error = error_after(|scenario| {
            scenario.faults[0].trigger = Trigger::Step { operation: scenario.operations.len(), step: 0 };
        });
        assert!(error.starts_with("fault 0 is triggered by operation"), "{error}");
    }

    #[test]
    fn an_empty_cluster_or_target_is_rejected() {
        assert_eq!(error_after(|scenario| scenario.nodes = 0), "`nodes` must be at least 1");
        let error = error_after(|scenario| scenario.faults[0].target = Target::Nodes(Vec::new()));
        assert_eq!(error, "fault 0 targets no nodes");
    }
}
