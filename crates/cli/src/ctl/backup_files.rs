//! Transfers backup files between this machine and a node, with a progress bar.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use indicatif::{ProgressBar, ProgressFinish};
use mnemon_backup::Summary;
use mnemon_http::api::Uploaded;
use serde_json::Value;

use super::backup::{done, path_of};
use super::transfer::{file_error, write_file};
use crate::error::CliError;
use crate::operator::Target;
use crate::progress;

/// Small enough to arrive within the request timeout on a slow link.
const CHUNK_BYTES: u64 = 1 << 20;

fn bar(verb: &'static str, bytes: u64) -> ProgressBar {
    let template = "{msg} {bar:32} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
    progress::bar(Some(bytes), template).with_message(verb).with_finish(ProgressFinish::AndClear)
}

pub(super) fn download(target: &Target, name: &str, file: &Path) -> Result<Summary, CliError> {
    // This also makes the node fetch a backup that is stored elsewhere.
    let summary: Summary = done(target, &path_of(name, "verify"), &Value::Null)?;
    let bar = bar("downloading", summary.bytes);
    write_file(file, |out| target.download(&path_of(name, "file"), &mut bar.wrap_write(out))).map(|_| summary)
}

pub(super) fn upload(target: &Target, path: &Path, name: &str) -> Result<Summary, CliError> {
    let file = File::open(path).map_err(file_error(path))?;
    let (bar, mut offset) = (bar("uploading", file.metadata().map_err(file_error(path))?.len()), 0);
    loop {
        let mut chunk = Vec::new();
        (&file).take(CHUNK_BYTES).read_to_end(&mut chunk).map_err(file_error(path))?;
        let reply = target.post_binary(&path_of(name, &format!("upload?offset={offset}")), &chunk)?;
        Uploaded { bytes: offset } = target.decode_response(&reply)?;
        bar.set_position(offset);
        if (chunk.len() as u64) < CHUNK_BYTES {
            let verified = done(target, &path_of(name, "finish-upload"), &Value::Null);
            return verified
                .map_err(|cause| CliError::Refused(format!("cannot upload {}: {cause}", path.display())));
        }
    }
}

pub(super) fn delete(target: &Target, name: &str) -> Result<bool, CliError> {
    target.decode_response(&target.post(&path_of(name, "delete"), b"")?)
}
