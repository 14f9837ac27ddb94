//! Lets the client of a transaction find out whether its commit was applied, after the node that ran it has failed.
//!
//! Invariant: a commit with an ID is decided only in one of the ID's groups, where it leaves a
//! [receipt](mnemon_store::receipts). Asking those groups is therefore enough, even if the tables have moved since.

use std::time::Duration;

use futures_util::future::join_all;
use mnemon_store::receipts::{ReplySource, RequestId};
use mnemon_store::two_phase::Groups;
use mnemon_store::{Check, Commit, GroupId};
use serde::{Deserialize, Serialize};

use super::call::{Reply, Request};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::remote::undecodable;
use crate::table::Table;

/// Identifies the commit of a transaction. See [`Transaction::set_commit_id`](crate::Transaction::set_commit_id).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommitId {
    /// The client uses it for one transaction only.
    pub request: RequestId,
    /// The groups of the transaction's tables.
    pub groups: Groups,
}

/// The result of [`CommitId::withdraw`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitOutcome {
    /// The commit was applied.
    Applied,
    /// It was not applied, unless it was sent longer ago than this.
    NotAppliedWithin(Duration),
}

impl CommitId {
    /// The groups of these tables that keep receipts, in ascending order.
    pub fn groups_of<'t>(catalog: &Catalog, tables: impl IntoIterator<Item = &'t Table>) -> Groups {
        let (directory, destinations) =
            (catalog.directory(), tables.into_iter().flat_map(|of| of.destinations()));
        let mut groups = Groups::from_iter(destinations.filter_map(|to| directory.raft_group(&to)));
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    /// Adds the ID to the part of a commit that decides it.
    ///
    /// # Errors
    /// `Conflict` if that part is in another group.
    pub(crate) fn add_to(&self, catalog: &Catalog, commit: &mut Commit<'_>) -> Result<(), TableError> {
        let is_listed =
            |table: &_| catalog.router.group_of_id(*table).is_some_and(|of| self.groups.contains(&of));
        let table = commit.tables().pop_first().filter(is_listed).ok_or(TableError::Conflict)?;
        commit.checks.push(Check::Request { table, id: self.request, reply: ReplySource::None });
        Ok(())
    }

    /// Prevents the commit from being applied in the future, and reports whether it has been. This also withdraws
    /// the commits of the same coordinator that have lower numbers, which then fail with `NoQuorum`.
    ///
    /// # Errors
    /// `NoQuorum` if a group that may have the receipt is unavailable.
    pub async fn withdraw(&self, catalog: &Catalog) -> Result<CommitOutcome, TableError> {
        let ask = |group: &GroupId| catalog.ask_group(*group, Request::Receipt(self.request));
        let replies = join_all(self.groups.iter().map(ask)).await;
        if replies.iter().any(|reply| matches!(reply, Ok(Reply::Flag(true)))) {
            return Ok(CommitOutcome::Applied);
        }
        let mut shortest = None;
        for reply in replies {
            let Reply::NoReceiptWithin(period) = reply? else { return Err(undecodable()) };
            shortest = Some(period.min(shortest.unwrap_or(period)));
        }
        Ok(CommitOutcome::NotAppliedWithin(shortest.unwrap_or_default()))
    }
}
