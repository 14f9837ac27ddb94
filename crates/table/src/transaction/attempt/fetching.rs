//! The further steps of commands whose rows come from several groups. They fetch rows before they use them, and may
//! pass a command on a large collection to a node that has it.
//!
//! Until the commit, operations have the IDs of table handles, not of the stored tables or partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::{Check, Commit, Op, TableId, TableOp};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::Attempt;
use super::commands::{Commands, Time};
use super::records::delete_op;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::object::Object;
use crate::router::Destination;
use crate::router::remote::Request;
use crate::search::Search;
use crate::table::Table;
use crate::transaction::cross_group::{Extent, Groups, WantedRow};
use crate::transaction::retry::{Again, Stop};
use crate::transaction::turn::Turn;

/// The number of operations on a large collection after which it is fetched. Each delegated command repeats them all.
const MAX_DELEGATED_OPS: usize = 64;
const ACROSS_GROUPS: &str = "only an attempt across groups fetches rows";

/// The reads and writes that one attempt passes to another when it delegates a command.
#[derive(Debug, Serialize, Deserialize)]
pub struct Effects(ByteBuf);

impl Attempt<'_> {
    /// Starts an attempt on any strong replicated tables.
    ///
    /// # Errors
    /// `Unsupported` outside a cluster.
    pub fn across_groups(catalog: Arc<Catalog>, turn: Turn) -> Result<Self, TableError> {
        let commands = Commands::at(Time::OfCluster(catalog.groups().main("")?.store().now_ms()));
        let groups = Some(Box::new(Groups::new(catalog, turn.locked_whole())));
        Ok(Self { turn, commands, groups, ..Self::default() })
    }

    /// The source of the rows, if this is an attempt across groups.
    #[inline]
    #[must_use]
    pub fn groups(&self) -> Option<&Groups> {
        self.groups.as_deref()
    }

    /// Like [`groups`](Self::groups), for an attempt that is known to be across groups.
    pub fn groups_mut(&mut self) -> &mut Groups {
        self.groups.as_mut().expect(ACROSS_GROUPS)
    }

    /// Whether a row must be [fetched](Self::fetch) before it is used.
    #[must_use]
    pub fn lacks(&self, table: TableId, key: &[u8], extent: Extent) -> bool {
        let may_delegate = self.commands.count_deferred(table, key) < MAX_DELEGATED_OPS;
        let extent = if extent == Extent::Small && !may_delegate { Extent::Whole } else { extent };
        self.groups().is_some_and(|of| self.overlay.row(table, key).is_none() && !of.has(table, key, extent))
    }

    /// The size and the location of a collection that was too large to fetch.
    #[must_use]
    pub fn large(&self, table: TableId, key: &[u8]) -> Option<(usize, &Destination)> {
        self.groups()?.large(table, key).filter(|_| self.overlay.row(table, key).is_none())
    }

    /// Fetches the rows that the attempt lacks. Their tables must have been added.
    ///
    /// # Errors
    /// `NoQuorum`, or the reason to run again.
    pub async fn fetch(&mut self, mut rows: Vec<WantedRow>) -> Result<(), Stop> {
        rows.retain(|(table, key, extent)| self.lacks(*table, key, *extent));
        for (table, key, extent) in &mut rows {
            if self.large(*table, key).is_some() {
                *extent = Extent::Whole;
            }
        }
        self.groups_mut().fetch(rows).await
    }

    /// The versions of these rows, and the writes to them from position `first` on.
    ///
    /// # Errors
    /// Encoder errors, which do not occur in practice.
    pub fn effects(&self, rows: &[WantedRow], first: usize) -> Result<Effects, TableError> {
        let rows = BTreeSet::from_iter(rows.iter().map(|(table, key, _)| (*table, key.as_slice())));
        let mut commit = Commit::default();
        for &(table, key) in &rows {
            let version = self.version_in_use(table, key);
            commit.checks.extend(version.map(|version| Check::Key { table, key: key.into(), version }));
        }
        for write in &self.ops[first..] {
            match write.op.key() {
                Some(key) => commit.ops.extend(rows.contains(&(write.table, key)).then(|| write.clone())),
                None => {
                    let cleared = rows.iter().filter(|(table, _)| *table == write.table);
                    commit.ops.extend(cleared.map(|&(table, key)| TableOp { table, op: delete_op(key) }));
                }
            }
        }
        Ok(Effects(commit.encode()?.into()))
    }

    /// Adds the effects of another attempt on rows that this one has fetched.
    ///
    /// # Errors
    /// A conflict if the two have seen different rows.
    pub fn merge(&mut self, effects: &Effects) -> Result<(), Stop> {
        let commit = Commit::decode(&effects.0).map_err(TableError::from)?;
        if !commit.tables().into_iter().all(|table| self.groups_mut().table(table).is_some()) {
            return Err(Again::Conflict(None).into());
        }
        for check in &commit.checks {
            let Check::Key { table, key, version } = check else { continue };
            match self.version_in_use(*table, key) {
                Some(own) if own != *version => return Err(Again::Conflict(None).into()),
                Some(_) => self.groups_mut().mark_read(*table, key),
                None => {}
            }
        }
        self.defer(
            commit.ops.into_iter().map(|write| TableOp { table: write.table, op: write.op.into_owned() }),
        );
        self.take_new_ops();
        Ok(())
    }

    /// The version of a fetched row, unless the attempt has replaced the row without reading it.
    fn version_in_use(&self, table: TableId, key: &[u8]) -> Option<u64> {
        let (version, is_read) = self.groups()?.version(table, key)?;
        (is_read || self.overlay.row(table, key).is_none()).then_some(version)
    }

    /// The writes so far to one partition, for [`LocalTable::overlay_of`](crate::LocalTable::overlay_of).
    ///
    /// # Errors
    /// Encoder errors, which do not occur in practice.
    pub fn writes_to(&self, table: TableId, to: &Destination) -> Result<Vec<u8>, TableError> {
        let groups = self.groups().expect(ACROSS_GROUPS);
        self.encode_writes(table, |key| groups.destination(table, key).as_ref() == Some(to))
    }

    /// The number of rows of a table, which the attempt then depends on.
    ///
    /// # Errors
    /// Same as [`Groups::use_whole`].
    pub async fn count(&mut self, handle: &Arc<Table>) -> Result<i64, Stop> {
        let table = self.groups_mut().use_whole(handle).await?;
        let groups = self.groups().expect(ACROSS_GROUPS);
        Ok(groups.read_whole(table, Request::Size, |to| self.writes_to(table, to)).await?.count()?)
    }

    /// Deletes all rows of a table, and returns their number.
    ///
    /// # Errors
    /// Same as [`Groups::use_whole`].
    pub async fn clear(&mut self, handle: &Arc<Table>) -> Result<i64, Stop> {
        let count = self.count(handle).await?;
        let table = self.groups_mut().add_table(handle)?;
        self.defer([TableOp { table, op: Op::Clear }]);
        self.take_new_ops();
        Ok(count)
    }

    /// The records that a search finds in a table that is [used whole](Groups::use_whole).
    ///
    /// # Errors
    /// Same as [`Search::run`].
    pub async fn search(&self, table: TableId, search: Search) -> Result<Vec<Object>, TableError> {
        let (groups, request) = (self.groups().expect(ACROSS_GROUPS), Request::Read(search.into()));
        groups.read_whole(table, request, |to| self.writes_to(table, to)).await?.objects()
    }
}
