//! Moves backup files into and out of the backup directory. Files travel as they are stored, and a node with a key
//! encrypts the unencrypted files that it receives.

use std::io::{Read, Write};
use std::sync::Arc;

use super::{Backups, offload};
use crate::backup_directory::{BackupDirectory, Draft, SUFFIX};
use crate::encryption::Encrypting;
use crate::error::BackupError;
use crate::peers::{OtherNode, Request};
use crate::reader::Summary;

const CHUNK_BYTES: u64 = 1 << 20;

impl Backups {
    /// Opens the file of a backup in this node's directory. Reading it blocks.
    ///
    /// # Errors
    /// `Missing`, `BadName`, `NoDirectory`, `Io`.
    pub async fn download(self: &Arc<Self>, name: &str) -> Result<impl Read + Send + use<>, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || Ok(own.backup_directory()?.read_raw(&name, 0)?.0)).await
    }

    /// Appends a chunk to an upload, and returns the offset of the next. Offset 0 starts the upload.
    ///
    /// # Errors
    /// `Exists`, `BadName`, `Busy`, `NoDirectory`, `NoKey`, `Io`; `Unsupported` for an unexpected offset.
    pub async fn upload(
        self: &Arc<Self>,
        name: &str,
        offset: u64,
        chunk: Vec<u8>,
    ) -> Result<u64, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || {
            if offset == 0 {
                own.uploads.begin(&name, own.create_file(&name).await?)?;
            }
            own.uploads.append(&name, offset, &chunk)
        })
        .await
    }

    /// Verifies an upload and adds it to the directory. An invalid file is deleted.
    ///
    /// # Errors
    /// `Corrupt`, `Encrypted`, `Exists`, `Io`; `Unsupported` if there is no such upload.
    pub async fn finish_upload(self: &Arc<Self>, name: &str) -> Result<Summary, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || own.uploads.finish(&name)).await
    }

    /// Reads a part of a backup's file. The part is empty at the end of the file.
    pub(crate) async fn read_chunk(
        self: &Arc<Self>,
        name: &str,
        offset: u64,
    ) -> Result<Vec<u8>, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || {
            let ((file, _), mut chunk) = (own.directory_for(&name)?.read_raw(&name, offset)?, Vec::new());
            file.take(CHUNK_BYTES).read_to_end(&mut chunk).map_err(BackupError::io("read", &name))?;
            Ok(chunk)
        })
        .await
    }

    /// Returns the directory, after copying the backup into it if only another node or the object store has it.
    /// Blocks on the disk.
    pub(super) async fn directory_with(&self, name: &str) -> Result<BackupDirectory, BackupError> {
        let name = name.strip_suffix(SUFFIX).unwrap_or(name);
        self.fetch(name, self.node_with(name)).await
    }

    /// Like `directory_with`. `holder` is awaited only if this node lacks the file.
    pub(crate) async fn fetch(
        &self,
        name: &str,
        holder: impl Future<Output = Option<OtherNode>>,
    ) -> Result<BackupDirectory, BackupError> {
        let directory = self.directory_for(name)?;
        if !matches!(directory.read_raw(name, 0), Err(BackupError::Missing(_))) {
            return Ok(directory);
        }
        let mut copied = match holder.await {
            Some(node) => copy_from(&node, name, self.create_file(name).await?).await,
            None => Err(BackupError::Missing(name.to_owned())),
        };
        if let (Err(earlier), Some(offsite)) = (&copied, &self.options.offsite) {
            let mut draft = self.create_file(name).await?;
            copied = match offsite.get(name, &mut draft).await {
                Err(BackupError::Missing(_)) => Err(earlier.clone()),
                received => received.and_then(|()| keep_if_valid(name, draft)),
            };
        }
        match copied {
            Ok(_) | Err(BackupError::Exists(_)) => Ok(directory),
            Err(cause) => Err(cause),
        }
    }

    /// The node that has the newest cluster backup with this name.
    async fn node_with(&self, name: &str) -> Option<OtherNode> {
        let backups = self.describe_on_other_nodes().await;
        let location = backups
            .into_iter()
            .filter(|backup| backup.name == name)
            .max_by_key(|backup| backup.created_ms)?
            .location?;
        OtherNode::all(&self.catalog).into_iter().find(|node| node.name == location)
    }
}

async fn copy_from(
    node: &OtherNode,
    name: &str,
    mut draft: Encrypting<Draft>,
) -> Result<Summary, BackupError> {
    let mut offset = 0;
    loop {
        let (_, chunk) = node.exchange(&Request::Read { name: name.to_owned(), offset }, &[]).await?;
        if chunk.is_empty() {
            return keep_if_valid(name, draft);
        }
        draft.write_all(&chunk).map_err(BackupError::io("write", name))?;
        offset += chunk.len() as u64;
    }
}

fn keep_if_valid(name: &str, draft: Encrypting<Draft>) -> Result<Summary, BackupError> {
    draft.finish().map_err(BackupError::io("write", name))?.keep_if_valid()
}
