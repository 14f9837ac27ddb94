//! Copies of backups in S3-compatible storage. An object appears only once its upload is complete.

use std::io::Write;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{ClientConfigKey, ObjectMeta, ObjectStore, ObjectStoreExt, RetryConfig, WriteMultipart};

use crate::archive;
use crate::backup_directory::SUFFIX;
use crate::error::BackupError;
use crate::listing::BackupInfo;

/// The size of one request. S3 allows 10,000 parts, so a backup can have 156 GiB.
const PART_BYTES: usize = 16 << 20;
const CONCURRENT_PARTS: usize = 2;
/// The timeout of a request for one part. At 1 Mbit/s, the concurrent parts take 270 seconds.
const PART_TIMEOUT: &str = "15m";
/// How long after its first request a part may be sent again. The default would end before a stalled request times out.
const PART_RETRY_TIME: Duration = Duration::from_mins(40);

/// A location in S3-compatible storage.
pub struct Offsite {
    url: String,
    store: AmazonS3,
    /// The same store with a longer timeout.
    transfers: AmazonS3,
    prefix: Path,
}

impl Offsite {
    /// Opens `s3://bucket/prefix`, without contacting it. The endpoint, region and credentials come from the `AWS_`
    /// environment variables. Makes `ring` the default provider of rustls, unless the process already has one.
    ///
    /// # Errors
    /// `Unsupported` if the URL or a variable is invalid.
    pub fn open(url: &str) -> Result<Self, BackupError> {
        let invalid = |cause: &dyn std::fmt::Display| BackupError::Unsupported(format!("{url}: {cause}"));
        let parts = url.strip_prefix("s3://").map(|rest| rest.split_once('/').unwrap_or((rest, "")));
        let is_bucket = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        let (bucket, prefix) = parts
            .filter(|(bucket, _)| is_bucket(bucket))
            .ok_or_else(|| invalid(&"expected s3://BUCKET/PREFIX"))?;
        drop(mnemon_tls::crypto_provider().install_default());
        let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
        let timeout = std::env::var("AWS_TIMEOUT").unwrap_or_else(|_| PART_TIMEOUT.to_owned());
        let patient =
            builder.clone().with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), timeout);
        let store = builder.build().map_err(|cause| invalid(&cause))?;
        let retries = RetryConfig { retry_timeout: PART_RETRY_TIME, ..RetryConfig::default() };
        let transfers = patient.with_retry(retries).build().map_err(|cause| invalid(&cause))?;
        Ok(Self {
            url: url.to_owned(),
            store,
            transfers,
            prefix: Path::parse(prefix).map_err(|cause| invalid(&cause))?,
        })
    }

    /// Uploads a file. `read` returns the bytes at an offset, and none at the end.
    pub(crate) async fn put<F>(&self, name: &str, read: impl Fn(u64) -> F) -> Result<(), BackupError>
    where
        F: Future<Output = Result<Vec<u8>, BackupError>>,
    {
        let upload = self.transfers.put_multipart(&self.path(name)).await.map_err(self.failed())?;
        let (mut parts, mut offset) = (WriteMultipart::new_with_chunk_size(upload, PART_BYTES), 0);
        loop {
            let ready = parts.wait_for_capacity(CONCURRENT_PARTS).await.map_err(self.failed());
            match ready.and(read(offset).await) {
                Ok(chunk) if chunk.is_empty() => {
                    return parts.finish().await.map(drop).map_err(self.failed());
                }
                Ok(chunk) => {
                    offset += chunk.len() as u64;
                    parts.put(chunk.into());
                }
                Err(cause) => {
                    drop(parts.abort().await);
                    return Err(cause);
                }
            }
        }
    }

    /// Downloads a file in parts, because the client's timeout applies to a whole request.
    pub(crate) async fn get(&self, name: &str, out: &mut impl Write) -> Result<(), BackupError> {
        let path = self.path(name);
        let size = match self.store.head(&path).await {
            Err(object_store::Error::NotFound { .. }) => return Err(BackupError::Missing(name.to_owned())),
            object => object.map_err(self.failed())?.size,
        };
        for start in (0..size).step_by(PART_BYTES) {
            let part = self.transfers.get_range(&path, start..size.min(start + PART_BYTES as u64)).await;
            out.write_all(&part.map_err(self.failed())?).map_err(BackupError::io("write", name))?;
        }
        Ok(())
    }

    /// Lists the backups, each with the time of its upload.
    pub(crate) async fn list(&self) -> Result<Vec<BackupInfo>, BackupError> {
        self.list_in(&self.prefix).await
    }

    /// Lists the files of the archive.
    pub(crate) async fn list_archive(&self) -> Result<Vec<BackupInfo>, BackupError> {
        self.list_in(&self.prefix.clone().join(archive::DIRECTORY)).await
    }

    async fn list_in(&self, directory: &Path) -> Result<Vec<BackupInfo>, BackupError> {
        let listed = self.store.list_with_delimiter(Some(directory)).await.map_err(self.failed())?;
        let describe = |object: ObjectMeta| {
            Some(BackupInfo {
                created_ms: u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0),
                location: Some(self.url.clone()),
                ..BackupInfo::named(object.location.filename()?.strip_suffix(SUFFIX)?.to_owned(), object.size)
            })
        };
        Ok(listed.objects.into_iter().filter_map(describe).collect())
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), BackupError> {
        self.store.delete(&self.path(name)).await.map_err(self.failed())
    }

    fn path(&self, name: &str) -> Path {
        let prefix = self.prefix.clone();
        let directory = if archive::is_archived(name) { prefix.join(archive::DIRECTORY) } else { prefix };
        directory.join(format!("{name}{SUFFIX}"))
    }

    fn failed(&self) -> impl Fn(object_store::Error) -> BackupError {
        |cause| BackupError::Remote { place: self.url.clone(), cause: cause.to_string() }
    }
}

impl std::fmt::Debug for Offsite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Offsite").field(&self.url).finish()
    }
}
