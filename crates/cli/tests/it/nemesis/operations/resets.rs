//! Operations that remove rows, all on the table [`RESET`].
//!
//! The table's register may lose its value at any time, so each operation checks its own effect. It first writes
//! a *marker* under a new key. The marker must be absent if the operation succeeds, and present if it is refused.

use serde_json::{Value, json};

use super::Attempt;
use crate::nemesis::nodes::name;
use crate::nemesis::placements::{Key, RESET};
use crate::nemesis::requests::Failure;

/// The placements with which the table is created again. Any node can back it up with each of them.
const PLACEMENTS: [&str; 3] = ["COPIES all", "STORAGE ram COPIES all", "PARTITIONS 2 COPIES 2"];

pub(super) fn clear(attempt: &Attempt<'_>) -> Result<(), Failure> {
    reset(attempt, || attempt.command(&format!("T.CLEAR {}", RESET.name)))
}

pub(super) fn recreate(attempt: &Attempt<'_>) -> Result<(), Failure> {
    reset(attempt, || {
        match attempt.command(&format!("T.DROP {}", RESET.name)) {
            // An interrupted attempt has dropped it.
            Err(cause) if cause.has_code("NOTABLE") => {}
            dropped => dropped?,
        }
        let created = attempt.command(&format!("T.CREATE {} {}", RESET.name, attempt.choose(&PLACEMENTS)));
        // Even if this is refused, the operation as a whole has had an effect.
        created.map_err(Failure::unknown)
    })
}

pub(super) fn back_up_and_restore(attempt: &Attempt<'_>) -> Result<(), Failure> {
    let Attempt { nodes, via, number, .. } = *attempt;
    let run_job = |path: &str, body: Value| {
        nodes.schedule.log(format_args!("  {}> POST {path} {body}", name(via)));
        nodes.endpoint(via)?.run_job(path, &body)
    };
    let (backed_up, overlaps_fault) = nodes.schedule.overlaps_fault(|| -> Result<Key, Failure> {
        let marker = write_marker(attempt, "backed-up")?;
        run_job(
            "backups",
            json!({ "name": format!("backup{number}"), "scope": "node", "tables": [RESET.name] }),
        )?;
        Ok(marker)
    });
    let (backed_up, mode) = (backed_up?, attempt.choose(&["clear", "recreate"]));
    let path = format!("backups/backup{number}/restore");
    reset(attempt, || run_job(&path, json!({ "plan": { "default": mode } })))?;
    // Without a quorum, a backup contains the state of a replica that may be stale.
    assert!(overlaps_fault || exists(attempt, &backed_up), "{backed_up} was not restored");
    Ok(())
}

/// Runs an operation that removes all recent rows, and checks its effect.
fn reset(attempt: &Attempt<'_>, operation: impl Fn() -> Result<(), Failure>) -> Result<(), Failure> {
    let marker = write_marker(attempt, "removed")?;
    let result = operation();
    match &result {
        Ok(()) => {}
        // The table may be missing or locked, and the request may still be on its way. Repeating it in a
        // healthy cluster puts the table into a known state.
        Err(Failure::Unknown(_)) => {
            let _no_faults = attempt.nodes.exclude_faults();
            attempt.nodes.schedule.retry("repeat an interrupted operation", &operation);
        }
        Err(cause) => {
            assert!(exists(attempt, &marker), "{marker} was removed by an operation that failed: {cause}");
            return result;
        }
    }
    assert!(!exists(attempt, &marker), "{marker} was not removed");
    result
}

fn write_marker(attempt: &Attempt<'_>, purpose: &str) -> Result<Key, Failure> {
    let marker = RESET.key(format!("{purpose}:{}", attempt.number));
    marker.write(&mut attempt.nodes.endpoint(attempt.via)?.connect()?, 1)?;
    Ok(marker)
}

fn exists(attempt: &Attempt<'_>, marker: &Key) -> bool {
    let what = format!("read {marker}");
    attempt.nodes.retry_anywhere(&what, attempt.via + 1, |endpoint| marker.read(&mut endpoint.connect()?))
        == 1
}
