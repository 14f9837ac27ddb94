//! Resolves concurrent attempts to create tables of the same name.
//!
//! A name is reserved before its table is visible, and the creation can still fail. An attempt that finds the
//! name taken therefore waits until the table is usable on this node, or until the name is free again.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::GroupId;
use tokio::time::{Instant, sleep};

use super::placing::check_enough_nodes;
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::{Placement, Schema};
use crate::table::Table;

/// How long a creation waits for a competing one.
const COMPETITOR_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval during that wait. A released reservation sends no notification.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The state of a table name on this node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NameState {
    Free,
    /// A node is creating the table.
    Reserved,
    /// The table exists, but this node's replica does not have it yet.
    AwaitingReplica,
    /// Requests for the table are served by this node or forwarded.
    Usable,
}

impl Admin {
    /// Like [`create`](Self::create), but returns `None` instead of an error if this node gets no replica.
    ///
    /// # Errors
    /// Same as `create`, without `NoCopy`.
    pub fn create_anywhere(&self, schema: Schema) -> Boxed<'_, Option<Arc<Table>>> {
        Box::pin(self.create_within(schema, COMPETITOR_TIMEOUT))
    }

    async fn create_within(
        &self,
        schema: Schema,
        within: Duration,
    ) -> Result<Option<Arc<Table>>, TableError> {
        let name = schema.name().to_owned();
        if schema.lacks_placement() {
            return Err(TableError::Loading { table: name, percent: 0 });
        }
        if schema.has_reserved_name() {
            return self.try_create(schema).await;
        }
        if let Some(allocator) = self.connected_allocator() {
            let members = allocator.all_nodes();
            let lacks_nodes = match schema.placement() {
                Placement::Count(copies) => members.len() < usize::from(*copies),
                other => other.named_nodes().iter().flatten().any(|name| !members.contains(name)),
            };
            if lacks_nodes {
                allocator.await_founders().await?;
                check_enough_nodes(self, &name, schema.placement()).await?;
            }
        }
        let until = Instant::now() + within;
        loop {
            match self.try_create(schema.clone()).await {
                Err(TableError::TableExists(_)) => {}
                created => return created,
            }
            match self.wait_for_competitor(&name, until).await? {
                NameState::Usable | NameState::AwaitingReplica => return Err(TableError::TableExists(name)),
                NameState::Free if Instant::now() < until => sleep(POLL_INTERVAL).await,
                NameState::Free | NameState::Reserved => return Err(TableError::Transforming(name)),
            }
        }
    }

    /// Waits until the name is usable or free, but not beyond `until`. Returns its last state.
    async fn wait_for_competitor(&self, name: &str, until: Instant) -> Result<NameState, TableError> {
        if self.name_state(name) == NameState::Free
            && let Ok(main) = self.groups().main(name)
        {
            // The refusal may have come from a node that has applied more of the main group's log.
            main.read().await?;
        }
        let mut state = self.name_state(name);
        while matches!(state, NameState::Reserved | NameState::AwaitingReplica) && Instant::now() < until {
            sleep(POLL_INTERVAL).await;
            state = self.name_state(name);
        }
        if state == NameState::Usable && self.directory().remote_group(name).is_some() {
            // The nodes that receive the forwarded requests must have the table too.
            self.groups().wait_for_nodes().await;
        }
        Ok(state)
    }

    fn name_state(&self, name: &str) -> NameState {
        let directory = self.directory();
        match (directory.group_of(name), directory.replica(name)) {
            (Some(GroupId::EVENTUAL), Err(_)) | (Some(_), Err(TableError::Loading { .. })) => {
                NameState::AwaitingReplica
            }
            (Some(_), _) | (None, Ok(_)) => NameState::Usable,
            (None, Err(_)) if directory.is_reserved(name) => NameState::Reserved,
            (None, Err(_)) => NameState::Free,
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;
    use tokio::time::timeout;

    use super::*;
    use crate::catalog::Catalog;

    fn schema() -> Schema {
        Schema::builder("t").build().unwrap()
    }

    #[tokio::test]
    async fn a_creation_waits_for_the_outcome_of_a_competing_one() {
        for competitor_succeeds in [true, false] {
            let catalog = Catalog::local(Box::new(SystemClock));
            catalog.write_directory().set_reserved("t", true);
            let mut creation = catalog.admin().create_anywhere(schema());
            assert!(timeout(Duration::ZERO, &mut creation).await.is_err(), "the name is only reserved");

            catalog.write_directory().set_reserved("t", false);
            if competitor_succeeds {
                catalog.admin().try_create(schema()).await.unwrap();
                assert!(matches!(creation.await, Err(TableError::TableExists(_))));
            } else {
                creation.await.unwrap();
            }
            catalog.directory().replica("t").unwrap();
        }
    }

    #[tokio::test]
    async fn a_name_that_stays_reserved_is_not_reported_as_an_existing_table() {
        let catalog = Catalog::local(Box::new(SystemClock));
        catalog.write_directory().set_reserved("t", true);
        let refused = catalog.admin().create_within(schema(), Duration::ZERO).await;
        assert!(matches!(refused, Err(TableError::Transforming(_))));
        assert!(matches!(catalog.admin().try_create(schema()).await, Err(TableError::TableExists(_))));
    }
}
