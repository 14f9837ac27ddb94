//! Changes the log level of running nodes.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;

use crate::MonitoredNode;
use crate::api::{ChangedNodes, Failure, LogLevel};
use crate::audit::AuditedAction;
use crate::backups::{bad_body, parsed};
use crate::peers::{self, Gathered};
use crate::route::{Shared, json};

/// `POST /api/v1/log-level`
pub(crate) async fn set_level(
    State(shared): State<Shared>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    let LogLevel { level, node } = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    audited
        .is(format!("set the log level of {} to {level}", if node.is_empty() { "all nodes" } else { &node }));
    let Gathered::<()> { replies, missing } =
        peers::gather(&shared.node, &node, &format!("log-level?{level}")).await;
    if replies.is_empty() {
        return peers::all_failed(&missing);
    }
    json(
        StatusCode::OK,
        &ChangedNodes { nodes: replies.into_iter().map(|(node, ())| node).collect(), missing },
    )
}

/// This node's part of [`set_level`].
pub(crate) fn answer_level(node: &dyn MonitoredNode, level: &str) -> Result<String, Failure> {
    let changed = node.logs().and_then(|logs| logs.set_level(level)).unwrap_or_else(|| {
        Err("the program that embeds this node controls its log level; see `LogBuffer::on_level_change`"
            .to_owned())
    });
    changed.map(|()| "null".to_owned()).map_err(|message| Failure { error: "ERR".to_owned(), message })
}
