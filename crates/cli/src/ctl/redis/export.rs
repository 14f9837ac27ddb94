//! Exports all databases to an RDB file, by converting a temporary backup.
//!
//! The backup provides the snapshot for every placement, and has each key once per table. Each database is taken
//! from one table, so the file never repeats a key.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{Read, Write};
use std::path::Path;

use mnemon_backup::{
    BackupError, BackupKey, BackupReader, BackupReport, Part, Scope, open_file_with_key, table_of_label,
};
use mnemon_http::api::NewBackup;
use mnemon_rdb::{Dialect, SnapshotWriter};
use mnemon_table::{DATABASES, database_number};

use crate::ctl::backup::done;
use crate::ctl::backup_files;
use crate::ctl::transfer::{file_error, write_file};
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{note, print};

const DIALECT_HINT: &str = "pass --for redis (7.4 or later) or --for valkey (9 or later)";
const THIS_NODE_HINT: &str = "pass --this-node to export only the databases that this node serves";

/// Writes `db0`…`db15` to an RDB file. `key_file` is needed if the node encrypts its backups.
///
/// # Errors
/// `Usage`, `Unreachable`; `Refused` if the backup fails or is partial, if several nodes have their own keys
/// in one database, or if `dialect` cannot hold a value. An existing file is unchanged in these cases.
pub(in super::super) fn export_file(
    target: &Target,
    file: &Path,
    dialect: Dialect,
    scope: Scope,
    key_file: Option<&Path>,
) -> Result<(), CliError> {
    if file.as_os_str() == "-" {
        return Err(CliError::Usage("--rdb cannot write to standard output; name a file".to_owned()));
    }
    let key = key_file.map(BackupKey::read).transpose().map_err(refused)?;
    let name = format!("export-{:016x}", RandomState::new().hash_one(file));
    let copy = file.with_file_name(format!("{name}.backup"));
    let keys = write_file(file, |out| {
        fetch_backup(target, scope, &name, &copy)?;
        let converted = open_file_with_key(&copy, key.as_ref())
            .map_err(refused)
            .and_then(|backup| convert(backup, out, file, dialect));
        if let Err(cause) = std::fs::remove_file(&copy) {
            note(&format!("cannot delete the temporary file {}: {cause}", copy.display()));
        }
        converted
    })?;
    print(&format!("exported {keys} keys to {}\n", file.display()));
    Ok(())
}

/// Takes a backup of the databases, and moves it from the node to the file `copy`.
fn fetch_backup(target: &Target, scope: Scope, name: &str, copy: &Path) -> Result<(), CliError> {
    let tables = (0..DATABASES).map(|number| format!("db{number}")).collect();
    let wanted = NewBackup { name: Some(name.to_owned()), tables: Some(tables), scope, allow_partial: true };
    let report: BackupReport = done(target, "/api/v1/backups", &wanted).map_err(|cause| match cause {
        CliError::Refused(text) => CliError::Refused(format!("cannot take a backup to export: {text}")),
        other => other,
    })?;
    let fetched = if report.left_out.is_empty() {
        backup_files::download(target, name, copy).map(drop)
    } else {
        let missing = report.left_out.join(", ");
        Err(CliError::Refused(format!(
            "cannot read the databases {missing}; retry when they are available, or {THIS_NODE_HINT}"
        )))
    };
    if let Err(cause) = backup_files::delete(target, name) {
        note(&format!("cannot delete the temporary backup {name} from the node: {cause}"));
    }
    fetched
}

/// Writes the databases of a backup to `out`, and returns the number of keys. `file` names `out` in errors.
fn convert(
    mut backup: BackupReader<impl Read>,
    out: impl Write,
    file: &Path,
    dialect: Dialect,
) -> Result<u64, CliError> {
    let mut writer = SnapshotWriter::new(out, dialect).map_err(file_error(file))?;
    let (mut sources, mut keys) = (BTreeMap::new(), 0);
    while let Some(part) = backup.next_part().map_err(refused)? {
        let Part::Rows(block) = part else { continue };
        let label = backup.label();
        let Some(database) = database_number(table_of_label(label)) else { continue };
        let source: &mut String = sources.entry(database).or_insert_with(|| label.to_owned());
        if source.as_str() != label {
            return Err(CliError::Refused(format!(
                "{source} and {label} both have keys, but an RDB file has only one db{database}; {THIS_NODE_HINT}"
            )));
        }
        for row in block.rows() {
            let row = row.map_err(refused)?;
            if !dialect.supports(&row.value()) {
                return Err(CliError::Refused(format!(
                    "the hash {} in db{database} has expiring fields; {DIALECT_HINT}",
                    row.key().escape_ascii()
                )));
            }
            writer
                .push(database as u64, row.key(), row.value(), row.expires_at())
                .map_err(file_error(file))?;
            keys += 1;
        }
    }
    writer.finish().map_err(file_error(file))?;
    Ok(keys)
}

fn refused(cause: BackupError) -> CliError {
    CliError::Refused(match cause {
        BackupError::Encrypted(_) => {
            "the node encrypts its backups; pass its backup key with --key-file".to_owned()
        }
        other => other.to_string(),
    })
}
