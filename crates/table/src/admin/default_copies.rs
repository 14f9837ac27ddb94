//! The placement of tables that do not set one, which the cluster stores for all its nodes.
//!
//! A choice is stored only after the empty databases follow it, so an interrupted one can be repeated.

use mnemon_control::FormatLevel;

use super::{Admin, LayoutChange};
use crate::boxed::Boxed;
use crate::directory::database_number;
use crate::error::TableError;
use crate::schema::Placement;

/// Reads and chooses the default placement.
#[derive(Clone, Copy, Debug)]
pub struct DefaultCopies<'a> {
    admin: &'a Admin,
}

/// A database that stays local, because a node has keys in it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LocalKeys {
    /// The name of the database.
    pub database: String,
    /// One of the nodes that have keys.
    pub node: String,
}

impl<'a> DefaultCopies<'a> {
    pub(crate) fn new(admin: &'a Admin) -> Self {
        Self { admin }
    }

    /// The default placement, which is `Local` outside a cluster. `None` until a starting node has caught up.
    #[must_use]
    pub fn get(self) -> Option<Placement> {
        let of_cluster = || self.admin.router.cluster().map(|cluster| cluster.default_copies());
        (!self.admin.directory().awaits_groups()).then(|| of_cluster().unwrap_or_default())
    }

    /// Makes `placement` the default of the whole cluster. Unless it is `Local`, also replicates the local databases
    /// that are empty on all nodes, and returns the others. Existing tables keep their placement.
    ///
    /// # Errors
    /// `Unsupported` outside a cluster; `BadSchema` for named nodes; `NeedsUpgrade`; `Loading`; `NoQuorum`, also if a
    /// node that may have keys is down; `Transforming`, `OutcomeUnknown`. It is safe to retry.
    pub fn choose(self, placement: Placement) -> Boxed<'a, Vec<LocalKeys>> {
        Box::pin(async move {
            let cluster = self.admin.allocator("db0")?;
            if placement.named_nodes().is_some() {
                let cause = format!("{placement} cannot be the default; use all, local or a number of nodes");
                return Err(TableError::BadSchema(cause));
            }
            self.get().ok_or_else(|| TableError::Loading { table: "db0".to_owned(), percent: 0 })?;
            cluster.require_level(FormatLevel::SAFE_DEFAULTS).await?;
            let mut kept = Vec::new();
            for (database, keys) in
                self.local_databases().into_iter().filter(|_| placement != Placement::Local)
            {
                // Another node's clients would suddenly see this node's keys.
                if keys > 0 {
                    kept.push(LocalKeys { database, node: cluster.own_name() });
                    continue;
                }
                match self.share(&database).await {
                    Err(TableError::Occupied { node, .. }) => kept.push(LocalKeys { database, node }),
                    shared => shared?,
                }
            }
            cluster.store_default_copies(&placement).await.map(|()| kept)
        })
    }

    /// Replicates the local databases with their keys. For the founder of a cluster, before it admits other nodes.
    ///
    /// # Errors
    /// Same as [`Admin::change_layout`].
    pub fn share_databases(self) -> Boxed<'a, ()> {
        Box::pin(async move {
            for (database, _) in self.local_databases() {
                self.share(&database).await?;
            }
            Ok(())
        })
    }

    /// The databases that are local without having been declared so, with their numbers of keys on this node.
    fn local_databases(self) -> Vec<(String, usize)> {
        let mut tables = self.admin.directory().undeclared_local_tables();
        tables.retain(|(name, _)| database_number(name).is_some());
        tables
    }

    async fn share(self, database: &str) -> Result<(), TableError> {
        // The layout that another job gives the database must not be replaced.
        self.admin.await_earlier_job(database).await?;
        if self.admin.directory().is_replicated(database) {
            return Ok(());
        }
        let (placement, storage) = (Some(Placement::All), Some(self.admin.local.default_storage()));
        self.admin
            .change_layout(database, LayoutChange { placement, storage, ..LayoutChange::default() })
            .await
    }
}
