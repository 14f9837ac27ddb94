//! Tracks which other members have a backup key, so that a node without one writes no unencrypted backup.
//!
//! A node with a key announces that to every member that it can reach. A node without one also asks the others
//! before it writes a file. Each stores what it has learnt in its data directory, which covers the members that are down.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_disc::volume;
use tokio::time::sleep;

use crate::backup_directory::Draft;
use crate::encryption::Encrypting;
use crate::error::BackupError;
use crate::peers::{OtherNode, Request, ask_all};
use crate::service::{Backups, offload};

/// The file in the data directory that lists the members, as a JSON array of names.
const FILE: &str = "backup-key-holders";
const DRAFT: &str = "backup-key-holders.draft";
const FILE_BYTES_MAX: u64 = 1 << 20;
/// How often a node with a key looks for members that have joined or returned.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// The names of the nodes that last reported a key. All methods block on the disk.
#[derive(Debug, Default)]
pub(crate) struct KeyHolders(BTreeSet<String>);

impl KeyHolders {
    /// Records for each of some nodes whether it has a key, and returns all that have one.
    fn update(
        &mut self,
        data: Option<&Path>,
        reports: Vec<(String, bool)>,
    ) -> Result<BTreeSet<String>, BackupError> {
        if let Some(data) = data {
            self.0 = read(data).map_err(BackupError::io("read", FILE))?;
        }
        let before = self.0.clone();
        for (node, has_key) in reports {
            if has_key {
                self.0.insert(node);
            } else {
                self.0.remove(&node);
            }
        }
        if let Some(data) = data.filter(|_| self.0 != before) {
            write(data, &self.0).map_err(BackupError::io("write", FILE))?;
        }
        Ok(self.0.clone())
    }
}

fn read(data: &Path) -> io::Result<BTreeSet<String>> {
    match volume::current().read(&data.join(FILE)) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        file => Ok(serde_json::from_reader(file?.take(FILE_BYTES_MAX))?),
    }
}

fn write(data: &Path, nodes: &BTreeSet<String>) -> io::Result<()> {
    let disc = volume::current().open_shared(data).map_err(|cause| io::Error::other(cause.to_string()))?;
    let file = disc.create(DRAFT, 0)?;
    file.write_at(0, &serde_json::to_vec(nodes)?)?;
    file.sync()?;
    disc.rename(DRAFT, FILE)
}

impl Backups {
    /// If this node has a key, announces that to each member that joins or returns, until the future is dropped.
    pub async fn announce_key(self: Arc<Self>) {
        let mut informed = BTreeSet::new();
        while self.options.key.is_some() && self.is_in_cluster() {
            let mut nodes = OtherNode::all(self.catalog());
            nodes.retain(OtherNode::is_reachable);
            informed.retain(|name| nodes.iter().any(|node| node.name == *name));
            nodes.retain(|node| !informed.contains(&node.name));
            let replies =
                join_all(Vec::from_iter(nodes.iter().map(|node| node.announce_key(&self.node)))).await;
            informed.extend(
                nodes
                    .into_iter()
                    .zip(replies)
                    .filter_map(|(node, has_stored)| has_stored.then_some(node.name)),
            );
            sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Records another node's announcement of its key.
    pub(crate) async fn record_key_holder(self: &Arc<Self>, node: String) -> Result<(), BackupError> {
        let own = self.clone();
        offload(self.runtime(), async move || own.update_key_holders(vec![(node, true)]).map(drop)).await
    }

    /// Creates the file for a new, uploaded or fetched backup. Blocks on the disk.
    ///
    /// # Errors
    /// `NoKey` if this node has no key, but another member has one; `BadName`, `Exists`, `NoDirectory`, `Io`.
    pub(crate) async fn create_file(&self, name: &str) -> Result<Encrypting<Draft>, BackupError> {
        let draft = self.directory_for(name)?.create(name)?;
        if self.options.key.is_none() && self.is_in_cluster() {
            let reports = ask_all(self.catalog(), &Request::HasKey).await;
            let mut holders = self.update_key_holders(reports)?;
            // A starting node may not know all members yet.
            if !self.catalog().directory().awaits_groups() {
                let members = self.catalog().router().member_names();
                holders.retain(|node| members.contains(node));
            }
            if !holders.is_empty() {
                return Err(BackupError::NoKey { node: self.node.clone(), holders: Vec::from_iter(holders) });
            }
        }
        Encrypting::new(draft, self.options.key.as_ref()).map_err(BackupError::io("write", name))
    }

    fn update_key_holders(&self, reports: Vec<(String, bool)>) -> Result<BTreeSet<String>, BackupError> {
        mnemon_platform::lock_blocking(&self.key_holders).update(self.places.data.as_deref(), reports)
    }
}
