//! Enforces the unique indexes of partitioned tables.
//!
//! Invariant: a commit that gives a row a new value claims that value in every partition. Two commits that want the
//! same value therefore conflict, and the later one sees the row of the earlier.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mnemon_store::{Check, Commit, IndexId, Op, TableId, TableOp};

use super::Groups;
use super::row_change::RowChange;
use crate::table::Table;
use crate::transaction::cross_group::coordinator::{Coordinator, before_decision};
use crate::transaction::cross_group::row_lock::RowLock;
use crate::transaction::cross_group::rows::{Extent, Piece};
use crate::transaction::retry::{Again, Stop};

impl Coordinator {
    /// Adds the checks that keep the values of these tables unique across their partitions, and the locks for a retry.
    ///
    /// # Errors
    /// `Duplicate` if the commit repeats a value and its reads are valid; as [`Groups::fetch`].
    pub(crate) async fn claim_unique_values(
        self,
        tables: Vec<Arc<Table>>,
        commit: &mut Commit<'_>,
        locks: &mut Vec<RowLock>,
    ) -> Result<Self, Stop> {
        for handle in tables {
            if handle.partitions().is_none() || !handle.schema().has_unique_index() {
                continue;
            }
            let mut groups = Groups::new(self.catalog.clone(), BTreeSet::new());
            let (checks, repeated) = Box::pin(groups.value_checks(&handle, commit)).await?;
            commit.checks.extend(checks);
            locks.append(&mut groups.value_locks);
            if let Some(index) = repeated {
                // The values may come from stale reads. Committing only the checks reports that as a conflict.
                commit.ops.clear();
                commit.checks.retain(|check| !matches!(check, Check::Unused { .. }));
                self.commit(std::mem::take(commit)).await.map_err(before_decision)?;
                return Err(handle.schema().duplicate_error(&index).into());
            }
        }
        Ok(self)
    }
}

impl Groups {
    /// Returns the checks for one table, and the first index in which the commit repeats a value.
    async fn value_checks(
        &mut self,
        handle: &Arc<Table>,
        commit: &Commit<'_>,
    ) -> Result<(Vec<Check<'static>>, Option<IndexId>), Stop> {
        let table = self.add_table(handle)?;
        let changes = self.changes(table, commit).await?;
        let (mut checks, mut repeated) = (Vec::new(), None);
        for (key, RowChange { partition, .. }) in &changes {
            let version = self.version(table, key).map_or(0, |(version, _)| version);
            checks.push(Check::Key { table: *partition, key: key.to_vec().into(), version });
        }
        for index in Vec::from_iter(handle.schema().unique_indexes()) {
            let Some(taken) = new_values(index, &changes) else {
                repeated = Some(index.clone());
                break;
            };
            if !taken.is_empty() {
                self.locate_pieces(table).await?;
            }
            debug_assert!(
                taken.is_empty()
                    || self.tables[&table].destinations().iter().all(|to| self.pieces.contains_key(to)),
                "a new value is claimed in every partition"
            );
            for (to, piece) in &self.pieces {
                // Claiming the old values too prevents a `Duplicate` for one that is being released.
                let own = changes.values().filter(|change| change.partition == piece.table);
                let old = own.filter_map(|change| index.occupied_values(change.before.as_ref()?));
                let values = Vec::from_iter(old.chain(taken.iter().cloned()));
                self.value_locks.extend(values.iter().map(|value| RowLock::value(to.clone(), value)));
                checks.push(Check::Unused { table: piece.table, index: index.clone(), values });
            }
        }
        checks.extend(self.pieces.values().flat_map(Piece::checks));
        Ok((checks, repeated))
    }

    /// Fetches the table's rows that a commit writes, and assigns its operations to them. Operations on a partition
    /// that has moved are skipped, because its fence rejects them.
    async fn changes<'c>(
        &mut self,
        table: TableId,
        commit: &'c Commit<'_>,
    ) -> Result<BTreeMap<&'c [u8], RowChange<'c>>, Stop> {
        let mut writes = Vec::new();
        for op in commit.ops.iter().filter(|op| !op.op.is_read()) {
            let to = op.op.key().map(|key| self.tables[&table].destination(key));
            let group = |to| self.catalog.directory().raft_group(to).ok_or(Again::Conflict(None));
            if to.as_ref().map(group).transpose()?.is_none_or(|group| op.table.is_in(group)) {
                writes.push((op, to));
            }
        }
        let keys = writes.iter().filter_map(|(write, _)| write.op.key());
        let wanted = keys.map(|key| (table, key.to_vec(), Extent::Whole)).collect();
        self.fetch(wanted).await?;
        let kind = self.tables[&table].handle.kind();
        let mut changes = BTreeMap::<&'c [u8], RowChange<'c>>::new();
        let mut clears = BTreeMap::<TableId, &'c Op<'c>>::new();
        for (TableOp { table: partition, op }, to) in writes {
            match op.key().zip(to) {
                Some((key, to)) if self.pieces[&to].table == *partition => {
                    let change = changes.entry(key).or_insert_with(|| {
                        let mut first =
                            RowChange::new(*partition, kind, key, self.take_row(table, key).flatten());
                        clears.get(partition).into_iter().for_each(|clear| first.push(clear));
                        first
                    });
                    change.push(op);
                }
                None if *op == Op::Clear => {
                    clears.insert(*partition, op);
                    for change in changes.values_mut().filter(|change| change.partition == *partition) {
                        change.push(op);
                    }
                }
                _ => {}
            }
        }
        Ok(changes)
    }
}

/// The values that rows take in an index, or `None` if two rows may end up with the same. A row that may expire before
/// the commit is applied takes its value again.
fn new_values(index: &IndexId, changes: &BTreeMap<&[u8], RowChange<'_>>) -> Option<Vec<Vec<u8>>> {
    let (mut all, mut taken) = (BTreeSet::new(), Vec::new());
    for change in changes.values() {
        let lasting = change.before.as_ref().filter(|row| row.expires_at().is_none());
        let kept = lasting.and_then(|row| index.occupied_values(row));
        for value in change.possible_values(index) {
            taken.extend((kept.as_ref() != Some(&value)).then(|| value.clone()));
            all.insert(value).then_some(())?;
        }
    }
    Some(taken)
}
