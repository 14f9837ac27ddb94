//! The backups that are being uploaded to this node, in consecutive chunks.
//!
//! Invariant: an upload gets its name only after it has been verified. An abandoned upload is deleted when the node
//! stops, or when a later upload begins.

use std::io::Write;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::backup_directory::Draft;
use crate::encryption::Encrypting;
use crate::error::BackupError;
use crate::reader::Summary;

const UPLOADS_MAX: usize = 4;
const ABANDONED_AFTER: Duration = Duration::from_secs(300);

/// The uploads that are waiting for their next chunk. All methods block on the disk, but not under the lock.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<Vec<Upload>>);

struct Upload {
    name: String,
    out: Encrypting<Draft>,
    received: u64,
    last_used: Instant,
}

impl Uploads {
    /// Starts an upload, in place of any other with this name.
    pub(crate) fn begin(&self, name: &str, out: Encrypting<Draft>) -> Result<(), BackupError> {
        let is_obsolete =
            |upload: &mut Upload| upload.name == name || upload.last_used.elapsed() > ABANDONED_AFTER;
        let obsolete: Vec<_> = self.0.lock().extract_if(.., is_obsolete).collect();
        drop(obsolete);
        let mut uploads = self.0.lock();
        if let Some(other) = uploads.get(UPLOADS_MAX - 1) {
            return Err(BackupError::Busy(format!("upload {}", other.name)));
        }
        uploads.push(Upload { name: name.to_owned(), out, received: 0, last_used: Instant::now() });
        Ok(())
    }

    /// Appends a chunk, and returns the offset of the next. Any error ends the upload.
    pub(crate) fn append(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<u64, BackupError> {
        let mut upload = self.take(name)?;
        if offset != upload.received {
            let expected = upload.received;
            return Err(BackupError::Unsupported(format!(
                "the upload of {name} expected offset {expected}, not {offset}; start again at offset 0"
            )));
        }
        upload.out.write_all(bytes).map_err(BackupError::io("write", name))?;
        let received = offset + bytes.len() as u64;
        self.0.lock().push(Upload { received, last_used: Instant::now(), ..upload });
        Ok(received)
    }

    pub(crate) fn finish(&self, name: &str) -> Result<Summary, BackupError> {
        self.take(name)?.out.finish().map_err(BackupError::io("write", name))?.keep_if_valid()
    }

    fn take(&self, name: &str) -> Result<Upload, BackupError> {
        self.0.lock().extract_if(.., |upload| upload.name == name).next().ok_or_else(|| {
            BackupError::Unsupported(format!(
                "this node has no upload of {name}; start at offset 0, and send all chunks to the same node"
            ))
        })
    }
}

impl std::fmt::Debug for Uploads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Uploads").finish_non_exhaustive()
    }
}
