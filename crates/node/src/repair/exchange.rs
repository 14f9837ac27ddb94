//! Replaces a damaged data directory with the repaired one, file by file.
//!
//! Invariant: a marker file records the progress. After an interruption the next repair resumes from it, and
//! no node starts until then.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use mnemon_disc::rows::ROWS_DIRECTORY;
use mnemon_disc::{REPAIR_MARK, is_storage_file};
use mnemon_store::GroupId;

use super::failed;
use crate::error::NodeError;

/// Prefix of the numbered directory that receives the damaged files.
const ASIDE: &str = "broken";
/// The subdirectory in which the new directory is built.
const DRAFT: &str = "repair.draft";
/// The trees and the records of its former state, which a salvaged replica replaces with its storage files.
const REPLICA_STATE: [&str; 4] = [ROWS_DIRECTORY, "damaged", "members", "replayed"];

/// Whose directory is exchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    LocalTables,
    MainGroup,
    DataGroup(GroupId),
}

/// The exchange of one directory's files.
pub(super) struct Exchange {
    path: PathBuf,
    draft: PathBuf,
    layout: Layout,
}

/// The current phase of the exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Broken files are moved aside.
    Aside,
    /// Repaired files are moved into place.
    Place,
}

impl Exchange {
    pub(super) fn new(path: &Path, layout: Layout) -> Self {
        Self { path: path.to_owned(), draft: path.join(DRAFT), layout }
    }

    /// Returns the path for the new directory, after removing what an interrupted repair has left there.
    pub(super) fn empty_draft(&self) -> Result<&Path, NodeError> {
        if self.draft.exists() {
            fs::remove_dir_all(&self.draft).map_err(failed("remove", &self.draft))?;
        }
        Ok(&self.draft)
    }

    /// Moves the damaged files aside and the draft's files into place. Returns the location of the damaged files.
    pub(super) fn begin(&self) -> Result<PathBuf, NodeError> {
        let mut names = (1_u32..).map(|number| match self.layout {
            Layout::DataGroup(group) => format!("{group}.{ASIDE}-{number}"),
            _ => format!("{ASIDE}-{number}"),
        });
        let name = names.find(|name| !self.aside(name).exists()).expect("some number is free");
        let aside = self.aside(&name);
        mnemon_platform::files::create_subdirectory(&aside).map_err(failed("make", &aside))?;
        sync(&aside.join(".."))?;
        mark(&self.path, Phase::Aside, &name)?;
        self.finish(Phase::Aside, &name)
    }

    /// A data group's directory is deleted when its tables move, so its damaged files are kept next to it.
    fn aside(&self, name: &str) -> PathBuf {
        if matches!(self.layout, Layout::DataGroup(_)) {
            self.path.with_file_name(name)
        } else {
            self.path.join(name)
        }
    }

    /// Resumes an interrupted exchange, if any.
    pub(super) fn resume_interrupted(&self) -> Result<(), NodeError> {
        let file = self.path.join(REPAIR_MARK);
        let text = match fs::read_to_string(&file) {
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(()),
            text => text.map_err(failed("read", &file))?,
        };
        let (phase, name) = match text.trim_end().split_once(' ') {
            Some(("aside", name)) => (Phase::Aside, name),
            Some(("place", name)) => (Phase::Place, name),
            _ => {
                return Err(NodeError::Data(format!(
                    "{} is not a valid repair marker; inspect its contents",
                    file.display()
                )));
            }
        };
        self.finish(phase, name).map(drop)
    }

    fn finish(&self, phase: Phase, name: &str) -> Result<PathBuf, NodeError> {
        let (Self { path, draft, .. }, aside) = (self, self.aside(name));
        if phase == Phase::Aside {
            self.move_files(path, &aside)?;
            mark(path, Phase::Place, name)?;
        }
        if draft.exists() {
            self.move_files(draft, path)?;
            fs::remove_dir_all(draft).map_err(failed("remove", draft))?;
        }
        let file = path.join(REPAIR_MARK);
        fs::remove_file(&file).map_err(failed("remove", &file))?;
        sync(path)?;
        Ok(aside)
    }

    /// Moves the files that the repair replaces. Others, such as the audit log, stay.
    fn move_files(&self, from: &Path, to: &Path) -> Result<(), NodeError> {
        let is_replaced = |name: &str| {
            is_storage_file(name) || self.layout != Layout::LocalTables && REPLICA_STATE.contains(&name)
        };
        let entries = fs::read_dir(from).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        for entry in entries.map_err(failed("list", from))? {
            if entry.file_name().to_str().is_some_and(is_replaced) {
                fs::rename(entry.path(), to.join(entry.file_name()))
                    .map_err(failed("move", &entry.path()))?;
            }
        }
        sync(to)?;
        sync(from)
    }
}

/// Durably records the current phase.
fn mark(path: &Path, phase: Phase, name: &str) -> Result<(), NodeError> {
    let (file, new) = (path.join(REPAIR_MARK), path.join(format!("{REPAIR_MARK}.new")));
    let word = if phase == Phase::Aside { "aside" } else { "place" };
    fs::write(&new, format!("{word} {name}\n")).map_err(failed("write", &new))?;
    File::open(&new).and_then(|file| file.sync_all()).map_err(failed("sync", &new))?;
    fs::rename(&new, &file).map_err(failed("rename", &new))?;
    sync(path)
}

fn sync(directory: &Path) -> Result<(), NodeError> {
    File::open(directory).and_then(|opened| opened.sync_all()).map_err(failed("sync", directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory with an old file of each name and a draft with a new one.
    fn prepared(name: &str) -> (PathBuf, PathBuf) {
        let path = std::env::temp_dir().join(format!("mnemon-exchange-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        let draft = path.join("repair.draft");
        fs::create_dir_all(&draft).unwrap();
        for file in ["node", "has-log"] {
            fs::write(path.join(file), "old").unwrap();
            fs::write(draft.join(file), "new").unwrap();
        }
        fs::write(path.join("audit.jsonl"), "").unwrap();
        (path, draft)
    }

    fn holds(path: &Path, text: &str) {
        for file in ["node", "has-log"] {
            assert_eq!(fs::read_to_string(path.join(file)).unwrap(), text, "{file}");
        }
    }

    #[test]
    fn an_interrupted_exchange_resumes() {
        for moved in 0..=4 {
            let (path, draft) = prepared(&moved.to_string());
            let aside = path.join("broken-1");
            fs::create_dir(&aside).unwrap();
            mark(&path, Phase::Aside, "broken-1").unwrap();
            for file in ["node", "has-log"].into_iter().take(moved) {
                fs::rename(path.join(file), aside.join(file)).unwrap();
            }
            if moved > 2 {
                mark(&path, Phase::Place, "broken-1").unwrap();
            }
            for file in ["has-log", "node"].into_iter().take(moved.saturating_sub(2)) {
                fs::rename(draft.join(file), path.join(file)).unwrap();
            }
            Exchange::new(&path, Layout::LocalTables).resume_interrupted().unwrap();
            holds(&path, "new");
            holds(&aside, "old");
            assert!(path.join("audit.jsonl").exists() && !draft.exists() && !path.join(REPAIR_MARK).exists());
            Exchange::new(&path, Layout::LocalTables).resume_interrupted().unwrap();
            holds(&path, "new");
            fs::remove_dir_all(&path).unwrap();
        }
    }

    #[test]
    fn broken_files_of_an_earlier_repair_stay_where_they_are() {
        let (path, _) = prepared("again");
        fs::create_dir(path.join("broken-1")).unwrap();
        assert_eq!(Exchange::new(&path, Layout::LocalTables).begin().unwrap(), path.join("broken-2"));
        holds(&path, "new");
        fs::remove_dir_all(&path).unwrap();
    }
}
