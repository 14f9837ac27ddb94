//! `mnemon ctl leave`: a node that goes for good, because an operator says so, or because Kubernetes has no place for its pod any more.

use std::time::Duration;

use mnemon_http::api::{Failure, LetGo, Status};
use serde::Serialize;
use tokio::time::Instant;

use super::stateful_set::StatefulSet;
use super::{Options, show};
use crate::error::CliError;
use crate::operator::Target;

/// How long a pod that is not to come back waits for the others to let it go. What it has to hand on may take longer.
const AGREED_WITHIN: Duration = Duration::from_secs(60);
const ASK_EVERY: Duration = Duration::from_millis(500);

/// A node that goes on as a member.
#[derive(Debug, Serialize)]
struct Stays {
    name: String,
    why: String,
}

/// Has the node leave; with `if_scaled_down` only if its pod will not be started again.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn run(if_scaled_down: bool, Options { output, target }: &Options) -> Result<(), CliError> {
    let gone = if if_scaled_down { leave_if_scaled_down(target)? } else { Ok(leave(target)?) };
    let gone = match gone {
        Ok(gone) => gone,
        Err(stays) => {
            show(*output, &stays, |stays| format!("{} stays: {}\n", stays.name, stays.why));
            return Ok(());
        }
    };
    show(*output, &gone, |gone| format!("{} has left the cluster, and stops\n", gone.name));
    Ok(())
}

/// Has a node leave, however long its tables take to the other nodes.
fn leave(target: &Target) -> Result<LetGo, CliError> {
    let mut told = String::new();
    loop {
        let said = target.post("/api/v1/leave", b"{}")?;
        let Some(moving) =
            serde_json::from_str::<Failure>(&said.text).ok().filter(|refused| refused.error == "MOVING")
        else {
            return target.understand(&said);
        };
        if std::mem::replace(&mut told, moving.message) != told {
            crate::output::note(told.trim_end_matches("; retry shortly"));
        }
    }
}

/// The same for the node of a pod that is one too many. Nobody is there to ask again, so it is tried for a while: the node may still be joining, its cluster
/// lets several go at once, and Kubernetes may be busy.
fn leave_if_scaled_down(target: &Target) -> Result<Result<LetGo, Stays>, CliError> {
    let until = Instant::now() + AGREED_WITHIN;
    // The pod's own setting: services send it clients for a moment longer, and a node that has left serves none.
    let mut stop_delay_s = std::env::var("MNEMON_STOP_DELAY").ok().and_then(|seconds| seconds.parse().ok());
    let passes = |cause: &CliError| match cause {
        CliError::Refused(cause) => ["JOINING", "NOQUORUM"].iter().any(|code| cause.starts_with(code)),
        CliError::Unreachable { .. } => true,
        _ => false,
    };
    loop {
        let left =
            target.read::<Status>("/api/v1/status").and_then(
                |Status { name, .. }| match StatefulSet::of_pod(&name)?.keeps(&name) {
                    Some(why) => Ok(Err(Stays { name, why })),
                    None => {
                        std::thread::park_timeout(Duration::from_secs(stop_delay_s.take().unwrap_or(0)));
                        leave(target).map(Ok)
                    }
                },
            );
        match left {
            Err(cause) if passes(&cause) && Instant::now() < until => std::thread::park_timeout(ASK_EVERY),
            ended => return ended,
        }
    }
}
