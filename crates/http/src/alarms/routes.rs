//! The HTTP handlers for alarms.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::AlarmLog;
use super::conditions::conditions;
use crate::access::Caller;
use crate::api::{Alarm, AlarmAction, AlarmHistory, Alarms, Failure};
use crate::audit::AuditedAction;
use crate::backups::{bad_body, parsed};
use crate::monitored_node::MonitoredNode;
use crate::route::{Shared, json, run_blocking};
use crate::show::parse_limit;

/// `GET /api/v1/alarms`
pub(crate) async fn list(State(shared): State<Shared>) -> Response {
    let list = |node: &dyn MonitoredNode| {
        let alarms = current(node);
        json(StatusCode::OK, &Alarms { incident: super::incident::incident(&alarms), alarms })
    };
    run_blocking(shared.node, list).await
}

/// The active alarms. O(tables).
pub(crate) fn current(node: &dyn MonitoredNode) -> Vec<Alarm> {
    node.alarm_log().map_or_else(|| conditions(node), |log| log.current(node))
}

/// `GET /api/v1/alarms/history?limit=N`
pub(crate) async fn history(State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    match parse_limit(&query.unwrap_or_default()) {
        Ok(limit) => {
            let entries = shared.node.alarm_log().map(|log| log.history(limit)).unwrap_or_default();
            json(StatusCode::OK, &AlarmHistory { entries })
        }
        Err(refused) => refused.into_response(),
    }
}

/// `POST /api/v1/alarms/acknowledge`
pub(crate) async fn acknowledge(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    act(shared, caller, audited, body, "acknowledge", AlarmLog::acknowledge).await
}

/// `POST /api/v1/alarms/clear`
pub(crate) async fn clear(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    act(shared, caller, audited, body, "clear", AlarmLog::clear).await
}

/// An operation on an alarm. Takes the request, the user and the time, and returns whether the alarm exists.
type Act = fn(&AlarmLog, &AlarmAction, &str, u64) -> bool;

async fn act(
    shared: Shared,
    caller: Caller,
    audited: AuditedAction,
    body: Bytes,
    verb: &str,
    act: Act,
) -> Response {
    let wanted: AlarmAction = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    let named = format!("{} {}", wanted.name, wanted.subject);
    audited.is(format!("{verb} the alarm {}", named.trim_end()));
    // No condition of this alarm would ever end otherwise.
    let was_recorded = match wanted.name.as_str() {
        "data_lost" => match shared.node.acknowledge_loss(wanted.subject.clone()).await {
            Ok(was_recorded) => was_recorded,
            Err(failure) => return json(StatusCode::SERVICE_UNAVAILABLE, &failure),
        },
        _ => false,
    };
    let (node, asked) = (shared.node, wanted.clone());
    let done = mnemon_platform::spawn_blocking(move || {
        let at_ms = node.catalog().now_ms();
        node.alarm_log().is_some_and(|log| act(log, &asked, &caller.user, at_ms)) || was_recorded
    });
    match done.await {
        Ok(true) => json(StatusCode::OK, &wanted),
        Ok(false) => {
            let message = format!(
                "alarm {:?} is not active; `mnemon ctl alarms` lists the active alarms",
                named.trim_end()
            );
            json(StatusCode::NOT_FOUND, &Failure { error: "NOALARM".to_owned(), message })
        }
        Err(stopped) => {
            tracing::error!(cause = %stopped, "cannot update an alarm");
            let message = "the request failed; see the node's log for the cause".to_owned();
            json(StatusCode::INTERNAL_SERVER_ERROR, &Failure { error: "ERR".to_owned(), message })
        }
    }
}
