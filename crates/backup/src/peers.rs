//! Requests between the backup services of a cluster's nodes. A message is a line of JSON, followed by file contents.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_table::Catalog;
use mnemon_table::router::{Peer, Protocol};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::timeout;

use crate::error::BackupError;
use crate::jobs::{Job, JobState, Task, as_json};
use crate::restore::count_rows;
use crate::service::Backups;

/// How long a request to all nodes waits for each, and how long one request waits for a job.
const WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Schedule,
    List,
    Read {
        name: String,
        offset: u64,
    },
    /// Continues the upload of an unencrypted backup, which the receiver stores with its own key.
    Upload {
        name: String,
        offset: u64,
    },
    Start(Task),
    AwaitJob(u64),
    Remove(String),
    CountRows(String),
    HasKey,
    /// The node with this name has a backup key.
    KeyHolder(String),
    Archive,
    ArchiveNames,
    /// The bases of this series of the archive.
    Bases(String),
}

/// Another member of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct OtherNode {
    pub(crate) name: String,
    peer: Option<Peer>,
}

impl OtherNode {
    /// The other members of the cluster.
    pub(crate) fn all(catalog: &Catalog) -> Vec<Self> {
        catalog.router().other_members().into_iter().map(|(name, peer)| Self { name, peer }).collect()
    }

    pub(crate) fn is_reachable(&self) -> bool {
        self.peer.is_some()
    }

    /// Sends a request with file contents, and returns the reply with its own.
    pub(crate) async fn exchange(
        &self,
        request: &Request,
        bytes: &[u8],
    ) -> Result<(Value, Vec<u8>), BackupError> {
        let peer = self.peer.as_ref().ok_or_else(|| self.error("it is unreachable"))?;
        let reply =
            peer.send(Protocol::Backup, encode(request, bytes)).await.map_err(|cause| self.error(cause))?;
        let reply = reply.as_deref().and_then(decode::<Result<Value, String>>);
        let (reply, bytes) = reply.ok_or_else(|| self.error("it did not run the request"))?;
        Ok((reply.map_err(|cause| self.error(cause))?, bytes))
    }

    async fn ask<T: DeserializeOwned>(&self, request: &Request) -> Result<T, BackupError> {
        serde_json::from_value(self.exchange(request, &[]).await?.0).map_err(|cause| self.error(cause))
    }

    /// The number of rows of one of the node's tables, if it replies.
    pub(crate) async fn count_rows(&self, table: &str) -> Option<u64> {
        timeout(WAIT, self.ask(&Request::CountRows(table.to_owned()))).await.ok()?.ok()?
    }

    /// Reports that the node named `own` has a backup key. Returns whether the receiver has stored that.
    pub(crate) async fn announce_key(&self, own: &str) -> bool {
        matches!(timeout(WAIT, self.ask(&Request::KeyHolder(own.to_owned()))).await, Ok(Ok(())))
    }

    /// Runs a job on the node, and returns its result.
    pub(crate) async fn run<T: DeserializeOwned>(&self, task: Task) -> Result<T, BackupError> {
        let mut job: Job = self.ask(&Request::Start(task)).await?;
        while job.state == JobState::Running {
            let next: Option<Job> = self.ask(&Request::AwaitJob(job.id)).await?;
            job = next.filter(|next| next.what == job.what).ok_or_else(|| self.error("it has restarted"))?;
        }
        let result = job.result.ok_or_else(|| self.error(job.message.unwrap_or_default()))?;
        serde_json::from_value(result).map_err(|cause| self.error(cause))
    }

    fn error(&self, cause: impl ToString) -> BackupError {
        BackupError::Remote { place: format!("node {}", self.name), cause: cause.to_string() }
    }
}

/// Returns the replies of the other nodes, by name. Nodes that fail or reply late are left out.
pub(crate) async fn ask_all<T: DeserializeOwned>(catalog: &Catalog, request: &Request) -> Vec<(String, T)> {
    let nodes = OtherNode::all(catalog);
    let replies = join_all(Vec::from_iter(nodes.iter().map(|node| timeout(WAIT, node.ask(request))))).await;
    nodes.into_iter().zip(replies).filter_map(|(node, reply)| Some((node.name, reply.ok()?.ok()?))).collect()
}

/// Runs another node's request, and returns the encoded reply.
pub(crate) async fn serve(backups: Arc<Backups>, request: Vec<u8>) -> Option<Vec<u8>> {
    let ((request, received), mut contents) = (decode(&request)?, Vec::new());
    let reply = match request {
        Request::Schedule => Ok(as_json(backups.schedule_status().await)),
        Request::List => backups.describe().await.map(as_json),
        Request::Read { name, offset } => {
            backups.read_chunk(&name, offset).await.map(|chunk| contents = chunk).map(as_json)
        }
        Request::Upload { name, offset } => backups.upload(&name, offset, received).await.map(as_json),
        Request::Start(task) => backups.start(task).map(as_json),
        Request::AwaitJob(id) => Ok(as_json(backups.job_ended(id, WAIT).await)),
        Request::Remove(name) => backups.remove(&name).await.map(as_json),
        Request::CountRows(table) => Ok(as_json(count_rows(backups.catalog(), &table).await)),
        Request::HasKey => Ok(as_json(backups.options.key.is_some())),
        Request::Archive => Ok(as_json(backups.archive.lock().status.clone())),
        Request::ArchiveNames => backups.archive_names().await.map(as_json),
        Request::Bases(series) => backups.bases_of(&series).await.map(as_json),
        Request::KeyHolder(node) => backups.record_key_holder(node).await.map(as_json),
    };
    Some(encode(&reply.map_err(|cause| cause.to_string()), &contents))
}

fn encode(message: &impl Serialize, contents: &[u8]) -> Vec<u8> {
    [as_json(message).to_string().as_bytes(), b"\n", contents].concat()
}

fn decode<T: DeserializeOwned>(message: &[u8]) -> Option<(T, Vec<u8>)> {
    let (line, contents) = message.split_at(memchr::memchr(b'\n', message)? + 1);
    Some((serde_json::from_slice(line).ok()?, contents.to_vec()))
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_json;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_bytes("framing", &encode(&Request::List, b"contents"));
        pin_json::<Request>("peer_request");
        pin_json::<Job>("job");
        pin_json::<crate::cluster_schedule::ScheduleStatus>("schedule_status");
        pin_json::<crate::listing::BackupInfo>("backup_info");
        pin_json::<crate::reader::Summary>("summary");
        pin_json::<crate::restore::Restored>("restored");
        pin_json::<crate::PlannedTable>("planned_table");
        // As nodes of format level 18 send it.
        mnemon_testkit::formats::pin_json_text::<crate::PlannedTable>(
            r#"{"name":"t","rows":1,"bytes":2,"current_rows":3,"mode":"clear","creates":false,"is_missing":false,"layout":"l","note":null,"warning":null}"#,
        );
    }
}
