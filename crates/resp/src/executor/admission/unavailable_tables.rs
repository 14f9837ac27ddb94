//! Commands on databases that are unavailable because they are still loading from disk or are damaged.

use std::sync::Arc;

use mnemon_table::router::Rejected;
use mnemon_table::{Table, TableError};

use crate::answer::Answer;
use crate::command::{Command, Family, flag};
use crate::error_reply;
use crate::executor::Executor;
use crate::failure::Failure;

impl Executor {
    /// The error if rows that a command needs are unavailable, using Redis's `LOADING` code while they load.
    /// `T.` commands get their errors from the table that they name.
    pub(crate) fn unavailable_error(&self, command: &Command) -> Option<Answer> {
        let needs_rows = command.has(flag::READONLY | flag::WRITE) && !command.has(flag::LOADING);
        if !self.host.catalog.has_closed_tables() || !needs_rows || command.family == Family::Table {
            return None;
        }
        // These commands may access other databases. Check all databases instead of parsing each command's
        // arguments.
        let goes_across = matches!(command.name, "copy" | "move" | "swapdb" | "flushall");
        if !goes_across && !self.serves_node() && self.host.catalog.partitioned(self.number).is_some() {
            // Each partition checks its own rows.
            return None;
        }
        // After startup, a database that is being placed must not block commands on other databases. The commit
        // checks the databases that it uses.
        let checks_all = goes_across && (self.host.catalog.is_loading() || command.name == "flushall");
        self.loading(checks_all).or_else(|| self.damaged(command))
    }

    fn loading(&self, checks_all: bool) -> Option<Answer> {
        let databases = self.host.catalog.databases().map(|(_, table)| table);
        // Remote databases are checked by the nodes that host them.
        let is_here =
            |table: &&Arc<Table>| self.host.catalog.directory().remote_group(&table.name()).is_none();
        let needed = databases.filter(|table| checks_all || table.id() == self.database.id());
        needed.filter(is_here).find_map(|table| match table.check_open() {
            Err(TableError::Loading { table: name, percent }) => Some(Answer::failed(
                Failure::Rejected(Rejected::Loading),
                format!(
                    "LOADING Mnemon is loading {name} from disk ({percent} %); wait with T.WAIT or retry"
                ),
            )),
            _ => None,
        })
    }

    /// The error if the selected database is damaged. Other databases are checked only by the commit, because
    /// damage is permanent and must not block unrelated commands. Flushing stays allowed, because discarding
    /// all rows is the way to recover.
    fn damaged(&self, command: &Command) -> Option<Answer> {
        let refused = self.database.check_open().err()?;
        let is_remote = self.host.catalog.directory().remote_group(&self.database.name()).is_some();
        let is_allowed = is_remote || matches!(command.name, "flushdb" | "flushall");
        (!is_allowed).then(|| error_reply::from_table_error(&refused))
    }
}
