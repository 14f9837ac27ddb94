//! What a catalog needs of its cluster to make, move and reach tables that some nodes have.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_store::Group;

use crate::error::TableError;
use crate::schema::{Placement, Schema};
use crate::table::Table;

/// An answer that comes later.
pub type Placing<T> = Pin<Box<dyn Future<Output = Result<T, TableError>> + Send>>;

/// Finds and makes the groups of some of a cluster's nodes.
pub trait Placer: Send + Sync {
    /// The group of the nodes that a table of this placement has, in RAM only or not, which is made if there is none. It serves when this
    /// has come.
    fn group(&self, table: &str, placement: &Placement, in_ram: bool) -> Placing<GroupPlace>;

    /// Has a node of the group make the table.
    fn create(&self, group: u32, schema: Schema) -> Placing<()>;

    /// Gives a group, with the one table that it has, to the nodes of another placement. `false`: those have a group of their own.
    fn move_group(&self, group: u32, table: &str, placement: &Placement) -> Placing<bool>;

    /// Has a node that is in both groups give the table from the second to the first.
    fn place(&self, to: u32, from: u32, table: &str, placement: &Placement) -> Placing<()>;

    /// Has a node of the group answer a question of [`answer_program`](crate::Catalog::answer_program) about this table.
    fn ask(&self, group: u32, table: &str, question: Vec<u8>) -> Placing<Vec<u8>>;

    /// A table of this node's catalog, wherever its rows are.
    ///
    /// # Errors
    /// As of [`table_anywhere`](crate::Catalog::table_anywhere).
    fn table(&self, name: &str) -> Result<Arc<Table>, TableError>;

    /// The names of all nodes of the cluster.
    fn all_nodes(&self) -> Vec<String>;

    /// The name of this node.
    fn own_name(&self) -> String;

    /// The names of those that can be reached, this one included.
    fn nodes_up(&self) -> Vec<String>;

    /// Whether the named node is known not to be running. A node that is only silent may still be working.
    fn has_stopped(&self, node: &str) -> bool;

    /// The names of the nodes that have the group.
    fn nodes(&self, group: u32) -> Vec<String>;

    /// Whether this node is to have a copy of the group.
    fn is_to_be_here(&self, group: u32) -> bool;
}

/// Where a group is.
pub struct GroupPlace {
    /// Its number.
    pub number: u32,
    /// This node's copy, if it has one.
    pub here: Option<Arc<dyn Group>>,
}
