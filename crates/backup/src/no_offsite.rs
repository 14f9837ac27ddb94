//! Takes the place of `offsite.rs` without the feature `s3`.

use std::convert::Infallible;
use std::io::Write;

use crate::error::BackupError;
use crate::listing::BackupInfo;

/// A location in S3-compatible storage. It needs the feature `s3`.
#[derive(Debug)]
pub struct Offsite(Infallible);

impl Offsite {
    /// Opens `s3://bucket/prefix`.
    ///
    /// # Errors
    /// Always `Unsupported`, because this build lacks the feature `s3`.
    pub fn open(_url: &str) -> Result<Self, BackupError> {
        Err(BackupError::Unsupported(
            "this build does not support S3; build it with `--features s3`".to_owned(),
        ))
    }

    pub(crate) async fn put<F>(&self, _: &str, _: impl Fn(u64) -> F) -> Result<(), BackupError> {
        match self.0 {}
    }

    pub(crate) async fn get(&self, _: &str, _: &mut impl Write) -> Result<(), BackupError> {
        match self.0 {}
    }

    pub(crate) async fn list(&self) -> Result<Vec<BackupInfo>, BackupError> {
        match self.0 {}
    }

    pub(crate) async fn list_archive(&self) -> Result<Vec<BackupInfo>, BackupError> {
        match self.0 {}
    }

    pub(crate) async fn remove(&self, _: &str) -> Result<(), BackupError> {
        match self.0 {}
    }
}
