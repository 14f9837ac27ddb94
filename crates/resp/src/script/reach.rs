//! Rejects a script's commands that need rows outside the partition or the node on which the script runs.
//!
//! Invariant: a command either uses the same rows as it would outside a script, or fails without effect.

use mnemon_table::{Catalog, TableError, database_number};

use super::fetching::WHOLE_TABLE;
use crate::answer::Answer;
use crate::command::{Command, Run};
use crate::executor::{ScriptContext, tables_of};
use crate::protocol::Args;

const OTHER_DATABASE: Answer = Answer::error(
    "CROSSSLOT a script can use a partitioned database only together with strong replicated databases; \
     replicate a local one with T.PLACE, or use a separate script",
);

/// Checks the databases that a command uses while `selected` is the selected one. Its keys are checked as they
/// are accessed.
///
/// # Errors
/// `CROSSSLOT` or `CROSSGROUP`, with the database if a transaction over several groups may reach it.
pub(super) fn check(
    catalog: &Catalog,
    base: &ScriptContext<'_>,
    (command, args): (&Command, Args<'_>),
    selected: usize,
) -> Result<(), (Answer, Option<String>)> {
    let uses_rows = matches!(command.run, Run::Data(_) | Run::Stepwise(_));
    let is_on_own_keys =
        selected == base.number && command.has_keys() && !matches!(command.name, "move" | "copy");
    if !uses_rows || is_on_own_keys {
        return Ok(());
    }
    for name in tables_of(command, args, selected) {
        let name = String::from_utf8_lossy(&name).into_owned();
        // The command itself reports an invalid database number.
        let Some(number) = database_number(&name) else { continue };
        let partitions = catalog.partitioned(number).map(|of| of.names().len());
        let reachable = (!matches!(command.name, "flushall" | "swapdb")).then(|| name.clone());
        if number == base.number {
            if !command.has_keys() && partitions.is_some_and(|count| count > 1) {
                return Err((WHOLE_TABLE, reachable));
            }
        } else if base.reach.is_some() || partitions.is_some() {
            return Err((OTHER_DATABASE, reachable));
        } else if catalog.directory().remote_group(&name).is_some() {
            return Err((Answer::refused(&TableError::CrossGroup(name)), reachable));
        }
    }
    Ok(())
}
