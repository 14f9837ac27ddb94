//! `mnemon ctl leave`: permanently removes a node, at an operator's request or after a Kubernetes scale-down.

use std::time::Duration;

use mnemon_http::api::{ErrorCode, Failure, Leave, LeaveStarted, LetGo, Status};
use serde::Serialize;
use tokio::time::Instant;

use super::stateful_set::StatefulSet;
use super::{Options, show};
use crate::error::CliError;
use crate::operator::Target;

/// How long a scaled-down pod waits for the cluster to accept its removal. Moving its data may take longer.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A node that does not leave the cluster, and the reason.
#[derive(Debug, Serialize)]
struct NotLeaving {
    name: String,
    why: String,
}

/// Makes the node leave. With `if_scaled_down`, it leaves only if its pod will not restart.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn run(
    request: Leave,
    if_scaled_down: bool,
    Options { output, target }: &Options,
) -> Result<(), CliError> {
    let gone =
        if if_scaled_down { leave_if_scaled_down(target, request)? } else { Ok(leave(target, request)?) };
    let gone = match gone {
        Ok(gone) => gone,
        Err(stays) => {
            show(*output, &stays, |stays| format!("{} stays in the cluster: {}\n", stays.name, stays.why));
            return Ok(());
        }
    };
    show(*output, &gone, |gone| format!("{} has left the cluster and is stopping\n", gone.name));
    Ok(())
}

/// Starts a job that makes the node leave.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn start(request: Leave, Options { output, target }: &Options) -> Result<(), CliError> {
    let started: LeaveStarted =
        target.decode_response(&target.post("/api/v1/start-leave", &body(request))?)?;
    show(*output, &started, |LeaveStarted { name, job }| {
        format!(
            "{name} is leaving in job {job}; follow it with `mnemon ctl changes --follow` on another node, or stop it \
             with `mnemon ctl cancel @{name}`\n"
        )
    });
    Ok(())
}

fn body(request: Leave) -> Vec<u8> {
    // Serializing a flag cannot fail.
    serde_json::to_vec(&request).unwrap_or_default()
}

/// Makes a node leave, and waits without a deadline for its tables to move to other nodes.
fn leave(target: &Target, request: Leave) -> Result<LetGo, CliError> {
    let mut last_message = String::new();
    loop {
        let said = target.post("/api/v1/leave", &body(request))?;
        let Some(moving) = serde_json::from_str::<Failure>(&said.text)
            .ok()
            .filter(|refused| refused.code() == Some(ErrorCode::Moving))
        else {
            return target.decode_response(&said);
        };
        if std::mem::replace(&mut last_message, moving.message) != last_message {
            crate::output::note(last_message.trim_end_matches("; retry shortly"));
        }
    }
}

/// Makes the node leave if its pod was scaled down. No operator is there to retry, so transient errors are
/// retried for a while: the node may still be joining, several nodes may be leaving at once, and Kubernetes
/// may be busy.
fn leave_if_scaled_down(target: &Target, request: Leave) -> Result<Result<LetGo, NotLeaving>, CliError> {
    let until = Instant::now() + LEAVE_TIMEOUT;
    // Honour the pod's stop delay: services keep routing clients to it briefly, and a node that has left
    // cannot serve them.
    let mut stop_delay_s = std::env::var("MNEMON_STOP_DELAY").ok().and_then(|seconds| seconds.parse().ok());
    let passes = |cause: &CliError| match cause {
        CliError::Api(failure) => matches!(
            failure.code(),
            Some(ErrorCode::Joining | ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown)
        ),
        CliError::Unreachable { .. } => true,
        _ => false,
    };
    loop {
        let left = target.read::<Status>("/api/v1/status").and_then(|Status { name, .. }| {
            match StatefulSet::fetch_for_pod(&name)?.reason_to_stay(&name) {
                Some(why) => Ok(Err(NotLeaving { name, why })),
                None => {
                    std::thread::park_timeout(Duration::from_secs(stop_delay_s.take().unwrap_or(0)));
                    leave(target, request).map(Ok)
                }
            }
        });
        match left {
            Err(cause) if passes(&cause) && Instant::now() < until => {
                std::thread::park_timeout(POLL_INTERVAL)
            }
            ended => return ended,
        }
    }
}
