//! Copies the files of a series to the object store.

use std::collections::BTreeSet;

use tokio::time::{Instant, sleep};

use super::files::Kind;
use super::running::{Keeper, POLL, ROUND};
use crate::error::BackupError;

impl Keeper<'_> {
    pub(super) async fn upload_file(&self, name: &str) -> Result<(), BackupError> {
        let Some(offsite) = &self.backups.options.offsite else { return Ok(()) };
        match offsite.put(name, |offset| self.backups.read_chunk(name, offset)).await {
            Err(BackupError::Missing(_)) => Ok(()),
            uploaded => uploaded,
        }
    }

    /// Copies new files, and also any older files that the object store lacks.
    pub(super) async fn upload_files(&self) {
        while self.backups.options.offsite.is_some() {
            let uploaded = async {
                if !self.state.lock().has_compared {
                    self.compare_with_copies().await?;
                    self.state.lock().has_compared = true;
                }
                while let Some((name, _)) = { self.state.lock().uploads.front().cloned() } {
                    self.upload_file(&name).await?;
                    self.state.lock().uploads.pop_front();
                }
                Ok(())
            };
            let failure = uploaded.await.err();
            let pause = if failure.is_some() { ROUND } else { POLL };
            self.state.lock().upload_failure = failure;
            sleep(pause).await;
        }
    }

    /// Queues the files that the object store lacks, and learns the periods that only it has.
    async fn compare_with_copies(&self) -> Result<(), BackupError> {
        let copies = self.backups.offsite_files().await?;
        self.resume(copies.clone()).await?;
        let mut here = self.backups.own_files().await?;
        here.retain(|file| file.kind != Kind::Scheduled && file.series == self.series.name);
        let mut missing = BTreeSet::from_iter(here.into_iter().map(|file| file.name));
        copies.iter().for_each(|file| _ = missing.remove(&file.name));
        let mut state = self.state.lock();
        state.uploads.iter().for_each(|(name, _)| _ = missing.remove(name));
        state.uploads.extend(missing.into_iter().map(|name| (name, Instant::now())));
        Ok(())
    }
}
