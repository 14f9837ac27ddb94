//! Replaces an empty strong database with an eventually consistent one. No rows are copied.

use mnemon_store::GroupId;

use super::Migration;
use super::fence::LocalLock;
use crate::admin::lifecycle::reservation::{Claim, Replaces};
use crate::directory::Located;
use crate::error::TableError;
use crate::router::remote::FencePurpose;
use crate::schema::Schema;

impl Migration<'_, '_> {
    /// Gives the source the eventual schema `after`, if it is still empty once writes are blocked.
    pub(super) async fn make_eventual(&self, after: &Schema, claim: Claim) -> Result<(), TableError> {
        let (admin, name) = (self.admin, after.name());
        self.check_empty(claim).await?;
        let mut reserved = match after.partitions() {
            Some(_) => admin.create_partitions(after, claim).await?.reserved,
            None => admin.reserve_place(&Located::new(after, GroupId::EVENTUAL), claim).await?,
        };
        if claim.replaces == Replaces::LocalTable {
            let lock = LocalLock::take(admin, self.source).await?;
            self.check_empty(claim).await?;
            lock.give_up().await?;
            admin.directory.write().close_if_given_up(self.source);
            return reserved.open(None).await;
        }
        let _moving = admin.directory.moving(name);
        let mut fence = admin.fence(name, self.attempt.fence(0), FencePurpose::Move).await?;
        self.check_schema().await?;
        self.check_empty(claim).await?;
        self.progress.decide()?;
        reserved.open(Some(&mut fence)).await
    }

    async fn check_empty(&self, claim: Claim) -> Result<(), TableError> {
        let (table, keys) = (self.source.name(), self.source.count_rows().await?);
        match (keys, claim.replaces) {
            (0, _) => Ok(()),
            (_, Replaces::LocalTable) => {
                let node = self.admin.allocator(&table)?.own_name();
                Err(TableError::Occupied { table, node, keys: Some(keys) })
            }
            _ => {
                let cause = "it has keys, and only an empty database can become eventually consistent";
                Err(TableError::Unsupported { table, cause })
            }
        }
    }
}
