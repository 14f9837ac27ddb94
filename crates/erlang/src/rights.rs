//! The permissions of Erlang nodes.

/// The permissions of all connecting nodes. The server checks them before it accesses a table.
pub trait Rights: Send + Sync + 'static {
    /// Whether the records of the table may be read.
    fn may_read(&self, table: &str) -> bool;

    /// Whether the table may be written, created and dropped.
    fn may_write(&self, table: &str) -> bool;

    /// Whether application functions that do not concern a table may be called.
    fn may_call(&self) -> bool;

    /// The user under whom their changes are audited.
    fn user(&self) -> &str {
        "default"
    }
}

/// Grants all permissions to every node that has the cookie.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Everything;

impl Rights for Everything {
    fn may_read(&self, _: &str) -> bool {
        true
    }

    fn may_write(&self, _: &str) -> bool {
        true
    }

    fn may_call(&self) -> bool {
        true
    }
}

/// Grants no permissions. Nodes can only see that this node is up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Nothing;

impl Rights for Nothing {
    fn may_read(&self, _: &str) -> bool {
        false
    }

    fn may_write(&self, _: &str) -> bool {
        false
    }

    fn may_call(&self) -> bool {
        false
    }
}
