//! Replaces partitions, databases and tables that have lost all their replicas. The balancer does so for RAM
//! partitions. A disk partition is reset only on request, so that its loss does not go unnoticed.

use mnemon_store::{GuardedChange, TableId};

use crate::admin::{Admin, LayoutChange};
use crate::boxed::Boxed;
use crate::directory::{database_number, parent_of, spread, table_named};
use crate::error::TableError;
use crate::schema::Placement;

impl Admin {
    /// Recreates a partition, empty, if it has no replica. Returns whether it was lost.
    pub(in crate::admin) async fn reset_if_lost(&self, name: &str) -> Result<bool, TableError> {
        let Some(of) =
            self.directory().whole_of(name).and_then(|table| self.directory().partitions_of(table))
        else {
            return Ok(false);
        };
        self.groups().main(name)?.read().await?;
        let (placeholder, up) = (self.directory().placeholder_named(name), self.allocator(name)?.nodes_up());
        let index = of.names().iter().position(|partition| partition == name);
        let Some(index) = index.filter(|_| self.directory().has_no_replica(name)) else { return Ok(false) };
        let copies = of.partition_layout.copies.min(u16::try_from(up.len()).unwrap_or(u16::MAX));
        let placement = spread(of.partition_layout.count, copies, &up).swap_remove(index);
        tracing::warn!(partition = name, "recreating a lost partition, empty");
        Box::pin(self.recreate(name, placeholder, placement)).await.map(|()| true)
    }

    /// Like [`drop_table`](Self::drop_table), but only if the table or database is lost. Returns
    /// whether it was. Never drops a newer table of that name.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`.
    pub fn drop_if_lost<'f>(&'f self, name: &'f str) -> Boxed<'f, bool> {
        Box::pin(async move {
            if !self.directory().is_lost(name) {
                return Ok(false);
            }
            self.groups().main(name)?.read().await?;
            let Some(lost) =
                self.directory().placeholder_named(name).filter(|_| self.directory().is_lost(name))
            else {
                return Ok(false);
            };
            if database_number(name).is_some() {
                self.reset_database(name).await?;
            } else if self.abort_moves(name).await? {
                self.drop_placeholders(vec![(name.to_owned(), lost)]).await?;
            }
            Ok(true)
        })
    }

    /// Recreates an unpartitioned database that has no replica, empty, with the same number of copies.
    pub(in crate::admin) async fn reset_database(&self, name: &str) -> Result<(), TableError> {
        let before = self.directory.get(name)?.schema().clone();
        let copies = match before.placement() {
            Placement::Count(count) => usize::from(*count),
            Placement::Nodes(nodes) => nodes.len(),
            Placement::Mixed(replicas) => replicas.len(),
            Placement::Local | Placement::All => self.allocator(name)?.nodes_up().len(),
        };
        let copies = u16::try_from(copies.max(1)).unwrap_or(u16::MAX);
        let placement = Some(Placement::Count(copies));
        let change = LayoutChange { placement, resets_lost: true, ..LayoutChange::default() };
        self.run_layout_job(name, &|| Ok(change.clone())).await
    }

    /// Recreates a partition, empty, on the given nodes after all its replicas have lost their rows.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn renew_partition(&self, name: &str, placement: Placement) -> Result<(), TableError> {
        self.recreate(name, self.directory().placeholder_named(name), placement).await
    }

    /// Replaces the partition with the placeholder `lost`. Never drops a newer partition of that name.
    async fn recreate(
        &self,
        name: &str,
        lost: Option<TableId>,
        placement: Placement,
    ) -> Result<(), TableError> {
        let no_table = || TableError::NoTable(name.to_owned());
        let (table, number) = parent_of(name).ok_or_else(no_table)?;
        let whole = self.directory.get(table)?;
        let of = whole.partitions().ok_or_else(no_table)?.clone();
        let schema = of.schema(&whole.schema(), of.index_of(number).ok_or_else(no_table)?, placement)?;
        if !self.abort_moves(name).await? || !self.router.moves.has_placeholder(of.epoch) {
            return Ok(());
        }
        let main = self.groups().main(name)?;
        match (lost, table_named(main.store(), name)) {
            (Some(lost), _) => self.drop_placeholders(vec![(name.to_owned(), lost)]).await?,
            // An interrupted recreation has reserved the name.
            (None, Some(reserved)) => main.change_guarded(GuardedChange::Revoke(reserved)).await?,
            (None, None) => {}
        }
        self.create_placed(schema).await.map(drop)
    }
}
