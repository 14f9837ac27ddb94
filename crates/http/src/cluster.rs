//! HTTP handlers for cluster membership and recovery.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use mnemon_table::LocalKeys;

use crate::backups::{bad_body, parsed, refusal};
use crate::monitored_node::no_cluster;
use crate::route::{Shared, json};
use crate::{Caller, api, peers, show};

/// `GET /api/v1/nodes`
pub(crate) async fn nodes(State(shared): State<Shared>) -> Response {
    json(
        StatusCode::OK,
        &api::Nodes {
            nodes: shared.node.nodes(),
            format_level: shared.node.catalog().router().format_level(),
        },
    )
}

/// `GET /api/v1/cluster`
pub(crate) async fn report(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    let nodes = peers::statuses(&shared.node).await.into_iter().map(|(name, status)| {
        let status = caller.rights(&*shared.node).limit_status(status);
        let api::Status { version, unreachable, failures, changes, .. } = status.clone();
        api::NodeReport { name, version, unreachable, failures, changes, status }
    });
    json(StatusCode::OK, &api::ClusterReport { nodes: nodes.collect() })
}

/// `GET /api/v1/splits`
pub(crate) async fn splits(State(shared): State<Shared>) -> Response {
    json(StatusCode::OK, &api::Splits { splits: shared.node.splits() })
}

/// `POST /api/v1/default-copies`
pub(crate) async fn default_copies(State(shared): State<Shared>, body: Bytes) -> Response {
    let api::DefaultCopies { copies } = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    let catalog = shared.node.catalog();
    if catalog.router().member_name().is_none() {
        return json(StatusCode::CONFLICT, &no_cluster());
    }
    match async { catalog.default_copies().choose(copies.parse()?).await }.await {
        Ok(kept) => {
            let listed = |LocalKeys { database, node, .. }| api::LocalKeys { database, node };
            let local_databases = kept.into_iter().map(listed).collect();
            json(StatusCode::OK, &api::DefaultCopiesChosen { copies, local_databases })
        }
        Err(cause) => refusal(&cause.into()),
    }
}

/// `POST /api/v1/leave`
pub(crate) async fn leave(State(shared): State<Shared>, body: Bytes) -> Response {
    match parsed(&body) {
        Ok(request) => answer(shared.node.leave(request).await, shared.node.name().to_owned()),
        Err(cause) => bad_body(&cause),
    }
}

/// `POST /api/v1/start-leave`
pub(crate) async fn start_leave(State(shared): State<Shared>, body: Bytes) -> Response {
    let request = match parsed(&body) {
        Ok(request) => request,
        Err(cause) => return bad_body(&cause),
    };
    match shared.node.start_leave(request).await {
        Ok(job) => json(StatusCode::OK, &api::LeaveStarted { name: shared.node.name().to_owned(), job }),
        Err(refused) => json(StatusCode::CONFLICT, &refused),
    }
}

/// `POST /api/v1/nodes/NAME/forget`
pub(crate) async fn forget(State(shared): State<Shared>, Path(name): Path<String>) -> Response {
    answer(shared.node.forget(name.clone()).await, name)
}

/// `GET /api/v1/placement`
pub(crate) async fn placement(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
) -> Response {
    let mut groups = shared.node.probed_placement().await;
    let rights = caller.rights(&*shared.node);
    for group in &mut groups {
        group.is_single_copy = group.holders().len() == 1
            && group.sources.is_empty()
            && group.tables.iter().all(|table| show::wants_one_copy(shared.node.catalog(), table));
        group.tables.retain(|table| rights.reads(table));
        group.partitions.retain(|partition| rights.reads(partition));
        group.moving.retain(|table, _| rights.reads(table));
    }
    json(StatusCode::OK, &api::Placement { groups })
}

/// `GET /api/v1/recovery`
pub(crate) async fn recovery(State(shared): State<Shared>) -> Response {
    match shared.node.recovery().await {
        Ok(found) => json(StatusCode::OK, &found),
        Err(refused) => json(StatusCode::CONFLICT, &refused),
    }
}

/// `POST /api/v1/recover`
pub(crate) async fn recover(State(shared): State<Shared>, body: Bytes) -> Response {
    let wanted: api::Recover = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    match shared.node.recover(wanted.keep.clone()).await {
        Ok(()) => json(StatusCode::OK, &wanted),
        Err(refused) => json(StatusCode::CONFLICT, &refused),
    }
}

/// `POST /api/v1/cut-off`
pub(crate) async fn cut_off(State(shared): State<Shared>, body: Bytes) -> Response {
    let wanted: api::CutOff = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    match shared.node.cut_off(&wanted) {
        Ok(()) => json(StatusCode::OK, &wanted),
        Err(refused) => json(StatusCode::CONFLICT, &refused),
    }
}

fn answer(gone: Result<(), api::Failure>, name: String) -> Response {
    match gone {
        Ok(()) => json(StatusCode::OK, &api::LetGo { name }),
        Err(refused) => json(StatusCode::CONFLICT, &refused),
    }
}
