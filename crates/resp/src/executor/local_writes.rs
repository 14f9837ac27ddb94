//! Tracks whether the writes that `WAIT` asks about went to local tables, which no other node stores.

use mnemon_table::schema::Placement;
use mnemon_table::{Catalog, Table};

use crate::command::argument::arg;
use crate::command::{Command, Family, Run, flag};
use crate::protocol::Args;

/// Describes the writes of a connection since the `WAIT` before them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LocalWrites {
    /// Whether any of them was local. `None` before the first write.
    has_any: Option<bool>,
    /// Whether a `WAIT` has followed them.
    is_reported: bool,
}

impl LocalWrites {
    /// Records a command that a client of a cluster node has sent.
    pub(crate) fn record(&mut self, catalog: &Catalog, database: &Table, command: &Command, args: Args<'_>) {
        let is_local = match command.run {
            Run::Schema(_) => {
                self.is_reported |= command.name == "wait";
                return;
            }
            Run::Script(_) => is_local(database),
            _ if !command.has(flag::WRITE) => return,
            _ if command.family == Family::Table => {
                !catalog.directory().is_replicated(&String::from_utf8_lossy(arg(args, 1)))
            }
            _ => is_local(database),
        };
        let had_any = !self.is_reported && self.has_any == Some(true);
        *self = Self { has_any: Some(had_any || is_local), is_reported: false };
    }

    /// Whether no other node can confirm them. Without any writes, the selected database decides.
    pub(super) fn has_any(self, database: &Table) -> bool {
        self.has_any.unwrap_or_else(|| is_local(database))
    }
}

fn is_local(database: &Table) -> bool {
    *database.schema().placement() == Placement::Local
}
