//! `mnemon ctl import` for Mnesia: from a file written by `mnesia:backup/1` (`--mnesia-backup`), or from a
//! running node (`--mnesia-node`, [`live`]).
//!
//! A backup is read locally in two passes. The first validates it and lists what Mnemon does not support,
//! without changing anything. The tables are then created, and the second pass sends the records.

mod batch;
mod check;
mod counts;
mod live;
mod loader;
mod plan;
mod reading;

use std::path::{Path, PathBuf};

use clap::Args;
use mnemon_erlang::NodeName;
use mnemon_http::api::{Command, CommandAnswer, Nodes, Status};
use mnemon_mnesia::Definition;

use self::counts::{Count, count_records};
use self::plan::{Plan, TablePlan};
use self::reading::{BackupFile, Source};
use super::all_tables;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{note, print};

/// The options of an import from Mnesia.
#[derive(Debug, Args)]
pub(super) struct MnesiaImport {
    /// Imports the tables of a Mnesia backup written by mnesia:backup/1.
    #[arg(long = "mnesia-backup", id = "mnesia_backup", value_name = "FILE", conflicts_with_all = ["table", "file"], group = "mnesia")]
    file: Option<PathBuf>,
    /// Copies the Mnesia tables stored on a running Erlang node, and replicates their changes until Ctrl-C.
    #[arg(
        long = "mnesia-node", id = "mnesia_node", value_name = "NAME@HOST", conflicts_with_all = ["table", "file"],
        groups = ["mnesia", "running"], requires = "cookie_file"
    )]
    node: Option<NodeName>,
    /// With --mnesia-node: a file with the cookie of the Erlang node, accessible by its owner only, such as
    /// ~/.erlang.cookie.
    #[arg(long, env = "MNEMON_COOKIE_FILE", value_name = "FILE")]
    cookie_file: Option<PathBuf>,
    /// With --mnesia-node: the port of EPMD on the node's machine.
    #[arg(long, env = "ERL_EPMD_PORT", value_name = "PORT", default_value = "4369")]
    epmd_port: u16,
    /// From Mnesia: only these tables.
    #[arg(long, value_name = "TABLE,...", value_delimiter = ',', requires = "mnesia")]
    tables: Option<Vec<String>>,
    /// From Mnesia: renames a table; may be repeated.
    #[arg(long, value_name = "TABLE=NAME", value_parser = renaming, requires = "mnesia")]
    rename: Vec<(String, String)>,
    /// From Mnesia: gives the Mnemon node NODE the tables of an Erlang node, with the same storage; may be repeated.
    #[arg(long, value_name = "NAME@HOST=NODE", value_parser = renaming, requires = "mnesia")]
    map_node: Vec<(String, String)>,
    /// From Mnesia: skips what Mnemon does not support instead of failing.
    #[arg(long, requires = "mnesia")]
    skip_unsupported: bool,
    /// From Mnesia: imports attributes with the atom undefined as null, which is None in Rust.
    #[arg(long, requires = "mnesia")]
    undefined_as_null: bool,
    /// From Mnesia: checks the tables and lists what would be done, without contacting a Mnemon node.
    #[arg(long, requires = "mnesia")]
    dry_run: bool,
}

fn renaming(text: &str) -> Result<(String, String), String> {
    let (table, name) = text.split_once('=').ok_or("expected two names, joined by =")?;
    Ok((table.to_owned(), name.to_owned()))
}

impl MnesiaImport {
    /// Whether tables are to be imported from Mnesia.
    pub(super) fn is_requested(&self) -> bool {
        self.file.is_some() || self.node.is_some()
    }

    /// Imports the tables. Existing tables are replaced if `replace` is set, and are an error otherwise.
    /// Changes on a running node are followed until a signal arrives, unless `once` is set.
    ///
    /// # Errors
    /// `Refused`, naming the table or record that failed; `Unreachable`, `ErlangNode`, `Usage`.
    pub(super) fn import(&self, target: &Target, replace: bool, once: bool) -> Result<(), CliError> {
        match (&self.file, &self.node, &self.cookie_file) {
            (Some(file), ..) => self.import_file(target, file, replace),
            (None, Some(node), Some(cookie)) => {
                live::copy(self, target, (node, cookie.as_path()), (replace, once))
            }
            _ => Err(CliError::Usage("specify the Erlang node's cookie with --cookie-file".to_owned())),
        }
    }

    fn import_file(&self, target: &Target, file: &Path, replace: bool) -> Result<(), CliError> {
        let file = BackupFile(file);
        let mut plan = self.plan(reading::tables(&file)?)?;
        if plan.tables.is_empty() {
            return Err(CliError::Refused(format!(
                "{} has no tables. If Mnesia's schema is in RAM, back up a checkpoint with {{ram_overrides_dump, true}}, or use --mnesia-node",
                file.name()
            )));
        }
        let existing = if self.dry_run { Vec::new() } else { existing(target, &plan, replace)? };
        let checked = self.check(&file, &mut plan);
        plan.tables.iter().filter_map(TablePlan::dump_warning).for_each(|warning| note(&warning));
        checked?;
        if self.dry_run {
            return Ok(());
        }
        create(target, &plan, &existing)?;
        let done = loader::load(target, &plan, &file, self.undefined_as_null)?;
        make_read_only(target, &plan)?;
        let mut counted = Vec::new();
        for (planned, done) in plan.tables.iter().zip(done) {
            let (source_count, target_count) = (done.records, count_records(target, planned)?);
            let reason = (target_count < source_count && planned.deletions > 0).then_some(
                "the table was written to during the backup, so the backup has several versions of some records",
            );
            counted.push(Count { table: planned.schema.name(), source_count, target_count, reason });
        }
        counts::report(&["imported", "records read", "records now"], &counted)
    }

    fn plan(&self, definitions: Vec<Definition>) -> Result<Plan, CliError> {
        Plan::new(definitions, self.tables.as_deref(), &self.rename, &self.map_node)
    }

    /// Reads the whole backup and prints the import plan.
    ///
    /// # Errors
    /// `Refused` if the backup cannot be read, or has unsupported content and `--skip-unsupported` is not
    /// set.
    fn check(&self, source: &dyn Source, plan: &mut Plan) -> Result<(), CliError> {
        check::check(source, plan)?;
        print(&plan.to_string());
        let is_supported = plan
            .tables
            .iter()
            .all(|table| table.unsupported.is_empty() && table.unsupported_records.is_empty());
        if is_supported || self.skip_unsupported {
            return Ok(());
        }
        let cause = "the tables contain features or values that Mnemon does not support; nothing was changed. Pass --skip-unsupported to import the rest";
        Err(CliError::Refused(cause.to_owned()))
    }
}

/// Makes the tables that are read-only in Mnesia read-only on the node.
fn make_read_only(target: &Target, plan: &Plan) -> Result<(), CliError> {
    for planned in plan.tables.iter().filter(|planned| planned.is_read_only) {
        run(target, ["T.ACCESS", planned.schema.name(), "ro"])?;
    }
    Ok(())
}

/// The names of the existing tables that will be replaced.
///
/// # Errors
/// `Refused` if any exist and `replace` is not set, or if a table needs a data directory and the node has
/// none.
fn existing(target: &Target, plan: &Plan, replace: bool) -> Result<Vec<String>, CliError> {
    let is_planned = |name: &str| plan.tables.iter().any(|planned| planned.schema.name() == name);
    let names = all_tables(target)?.into_iter().map(|found| found.summary.name);
    let existing: Vec<String> = names.filter(|name| is_planned(name)).collect();
    if !existing.is_empty() && !replace {
        let names = existing.join(", ");
        let cause = format!(
            "these tables already exist on the node: {names}; --replace replaces them, --rename imports them under other names"
        );
        return Err(CliError::Refused(cause));
    }
    let Nodes { nodes, .. } = target.read("/api/v1/nodes")?;
    let mut named =
        plan.tables.iter().filter_map(|planned| planned.schema.placement().named_nodes()).flatten();
    if let Some(unknown) = named.find(|name| nodes.iter().all(|node| node.name != *name)) {
        return Err(CliError::Refused(format!(
            "--map-node names {unknown:?}, which is not a node of the cluster"
        )));
    }
    let status: Status = target.read("/api/v1/status")?;
    match plan.tables.iter().find(|planned| planned.schema.storage().is_on_disc()) {
        Some(TablePlan { source, .. }) if status.disc.is_none() => Err(CliError::Refused(format!(
            "table {source} is stored on disk, but this node has no data directory; start it with --data"
        ))),
        _ => Ok(existing),
    }
}

/// Creates all tables of the plan. Existing tables are replaced last, so that none is dropped if the node
/// refuses to create a new table.
///
/// # Errors
/// `Refused` if a table cannot be created. If that table is a new one, the tables created before it are
/// dropped.
fn create(target: &Target, plan: &Plan, existing: &[String]) -> Result<(), CliError> {
    let drop_table = |name: &str| run(target, ["T.DROP", name]);
    let exists = |planned: &&TablePlan| existing.iter().any(|name| name == planned.schema.name());
    let (old, new): (Vec<&TablePlan>, Vec<&TablePlan>) = plan.tables.iter().partition(exists);
    for (place, planned) in new.iter().enumerate() {
        if let Err(cause) = run(target, planned.create_command()) {
            for created in new.iter().take(place) {
                // Ignore a failed drop: the creation error matters more, and a leftover empty table is
                // harmless.
                drop(drop_table(created.schema.name()));
            }
            return Err(cause);
        }
    }
    for planned in old {
        drop_table(planned.schema.name())?;
        run(target, planned.create_command())?;
    }
    Ok(())
}

/// Runs a command on the node.
fn run(target: &Target, words: impl IntoIterator<Item = impl Into<String>>) -> Result<(), CliError> {
    let words = words.into_iter().map(Into::into).collect();
    let body = serde_json::to_vec(&Command { database: 0, words });
    let body = body.map_err(|cause| CliError::Refused(cause.to_string()))?;
    target.decode_response::<CommandAnswer>(&target.post("/api/v1/command", &body)?).map(drop)
}
