//! The crash reports of a node's processes.

use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};
use mnemon_otp::{CrashReport, SupervisorAction, System};

use crate::api::{Crash, Crashes};
use crate::journal::to_json_line;
use crate::route::Shared;
use crate::{Caller, MonitoredNode, peers};

/// Longer exit reasons are truncated.
const REASON_CHARS_MAX: usize = 2_000;

/// `GET /api/v1/crashes`
pub(crate) async fn list(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    if let Err(refused) = caller.rights(&*shared.node).check_reads_all("a crash report") {
        return refused.into_response();
    }
    peers::relay(shared, "crashes", &query.unwrap_or_default()).await
}

pub(crate) fn answer(node: &dyn MonitoredNode) -> String {
    let now_ms = node.catalog().now_ms();
    let describe = |report: CrashReport| Crash {
        time_ms: now_ms.saturating_sub(report.at.elapsed().as_millis() as u64),
        pid: report.pid.to_string(),
        name: report.name.unwrap_or_else(|| report.module.to_owned()),
        reason: report.reason.to_string().chars().take(REASON_CHARS_MAX).collect(),
        supervisor: report.supervisor.map(|(pid, _)| pid.to_string()),
        action: report.supervisor.map(|(_, action)| match action {
            SupervisorAction::Restart => "restart".to_owned(),
            SupervisorAction::Escalate => "escalate".to_owned(),
            _ => "no_restart".to_owned(),
        }),
    };
    to_json_line(&Crashes {
        crashes: node.system().into_iter().flat_map(System::crash_reports).map(describe).collect(),
    })
}
