//! The operator's HTTP API, with one HTTP/1.0 connection per request.

use std::time::Duration;

use mnemon_http::api;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Failure, NOT_CONNECTED};
use crate::cluster::Cluster;
use crate::node::HTTP_PORT;

/// How long to wait for a response. The server gives up on most requests earlier.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) async fn is_ready(cluster: &Cluster, node: usize) -> bool {
    matches!(readiness(cluster, node).await, Ok((200, _)))
}

/// The status and the explanation of `/readyz`.
pub(crate) async fn readiness(cluster: &Cluster, node: usize) -> Result<(u16, String), Failure> {
    request(cluster, node, "GET /readyz?verbose", "").await
}

/// The body of `/metrics`.
pub(crate) async fn metrics(cluster: &Cluster, node: usize) -> Result<String, Failure> {
    Ok(request(cluster, node, "GET /metrics", "").await?.1)
}

/// A table as JSON Lines. The text ends early if the export fails after it has begun.
pub(crate) async fn export(cluster: &Cluster, node: usize, table: &str) -> Result<String, Failure> {
    match request(cluster, node, &format!("GET /api/v1/tables/{table}/export?format=jsonl"), "").await? {
        (200, lines) => Ok(lines),
        failed => decode(failed),
    }
}

/// The replicas of a table and of its partitions, as a node sees them.
pub(crate) async fn replicas(
    cluster: &Cluster,
    node: usize,
    table: &str,
) -> Result<Vec<api::Replica>, Failure> {
    let found: api::ClusterTable = get(cluster, node, &format!("/api/v1/cluster/tables/{table}")).await?;
    Ok(found.placement.into_iter().flat_map(|set| set.replicas).collect())
}

pub(crate) async fn get<T: DeserializeOwned>(
    cluster: &Cluster,
    node: usize,
    path: &str,
) -> Result<T, Failure> {
    decode(request(cluster, node, &format!("GET {path}"), "").await?)
}

pub(crate) async fn post(cluster: &Cluster, node: usize, path: &str, body: &Value) -> Result<Value, Failure> {
    decode(request(cluster, node, &format!("POST {path}"), &body.to_string()).await?)
}

fn decode<T: DeserializeOwned>((status, body): (u16, String)) -> Result<T, Failure> {
    if (200..300).contains(&status) {
        return serde_json::from_str(&body).map_err(Failure::unanswered);
    }
    match serde_json::from_str::<api::Failure>(&body) {
        Ok(failure) if status < 500 => Err(Failure::new(&failure.error, failure.message)),
        _ => Err(Failure::unanswered(format!("status {status}: {body}"))),
    }
}

async fn request(cluster: &Cluster, node: usize, line: &str, body: &str) -> Result<(u16, String), Failure> {
    let stream = cluster.network.connect_locally(node, HTTP_PORT);
    let mut stream = stream.ok_or_else(|| Failure::new(NOT_CONNECTED, "the node is not listening"))?;
    let request = format!(
        "{line} HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut response = String::new();
    let exchange = async {
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await
    };
    tokio::time::timeout(PATIENCE, exchange)
        .await
        .map_err(Failure::unanswered)?
        .map_err(Failure::unanswered)?;
    let parsed =
        || Some((response.split(' ').nth(1)?.parse().ok()?, response.split_once("\r\n\r\n")?.1.to_owned()));
    parsed().ok_or_else(|| Failure::unanswered("the connection was closed"))
}
