//! Removes the tables that the caller may not read from a response.
//!
//! Invariant: free text, such as a log line, may quote any table, so it requires the right to read all of them.

use super::{Caller, forbidden};
use crate::api;
use crate::guard::Refused;
use crate::monitored_node::MonitoredNode;

/// A caller's rights on the tables of a node.
#[derive(Clone, Copy)]
pub(crate) struct TableRights<'a> {
    node: &'a dyn MonitoredNode,
    user: &'a str,
}

impl Caller {
    pub(crate) fn rights<'a>(&'a self, node: &'a dyn MonitoredNode) -> TableRights<'a> {
        TableRights { node, user: &self.user }
    }
}

impl TableRights<'_> {
    pub(crate) fn reads_all(self) -> bool {
        self.node.may_read_all(self.user)
    }

    /// The table of a partition. Any other name is returned unchanged.
    fn table_of(self, name: &str) -> &str {
        self.node.catalog().directory().whole_of(name).unwrap_or(name)
    }

    /// Whether the caller may read a table or partition.
    pub(crate) fn reads(self, name: &str) -> bool {
        self.node.may_read(self.user, self.table_of(name))
    }

    pub(crate) fn writes(self, name: &str) -> bool {
        self.node.may_write(self.user, self.table_of(name))
    }

    /// Checks that the caller may see `what`, which can contain data of any table.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_reads_all(self, what: &str) -> Result<(), Refused> {
        if self.reads_all() {
            return Ok(());
        }
        let user = self.user;
        Err(forbidden(format!(
            "{what} can contain data of any table, but user {user} may not read all tables; grant r:* with --user"
        )))
    }

    pub(crate) fn limit_changes(self, changes: &mut Vec<api::Change>) {
        changes.retain(|change| self.reads(&change.table));
    }

    pub(crate) fn limit_status(self, mut status: api::Status) -> api::Status {
        self.limit_changes(&mut status.changes);
        if let Some(backups) = &mut status.backups {
            if let Some(last) = &mut backups.last {
                last.left_out.retain(|label| self.reads(mnemon_backup::table_of_label(label)));
            }
            self.limit_text(&mut backups.failure);
            self.limit_text(&mut backups.running);
        }
        status
    }

    /// Replaces a description that may name any table.
    pub(crate) fn limit_text(self, text: &mut Option<String>) {
        if let Some(text) = text.as_mut().filter(|_| !self.reads_all()) {
            "(the details require the right to read all tables)".clone_into(text);
        }
    }
}
