//! Applies the [`Step`]s of two-phase commits.
//!
//! Invariants: a prepared commit cannot fail, because its rows stay locked and it keeps the time of its validation.
//! Only `Resolve` releases those locks. A transaction without a decision counts as aborted, so once a group has
//! reported that it has none, it never makes one.

use std::collections::BTreeMap;

use mnemon_store::two_phase::{
    Claim, Claims, Groups, Stage, Step, StepResult, TableIds, TransactionId, Unfinished,
};
use mnemon_store::{Applied, Check, Commit, GroupId, Stamp, Store, StoreError, TableId};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::lock_queue::LockQueue;
use super::lock_table::LockTable;
use super::{Effects, StateMachine};
use crate::proposals::Answer;

/// The number of coordinators whose aborted transactions are remembered.
const MAX_ABORTED_COORDINATORS: usize = 4096;
/// The size of the deferred commits that take about a millisecond to apply.
const SMALL_BYTES: usize = 128 << 10;
const SNAPSHOT_BYTES: usize = 16 << 20;

/// A group's part in two-phase commits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Transactions {
    holders: BTreeMap<TransactionId, Holder>,
    decisions: BTreeMap<TransactionId, Decision>,
    /// For each coordinator, its last aborted transaction. The earlier ones can no longer commit either, so one
    /// number replaces a record for each. The most recent abort is last.
    aborted: Vec<TransactionId>,
    pub(super) queue: LockQueue,
    /// The claims of `holders`.
    #[serde(skip)]
    pub(super) locks: LockTable,
}

/// A transaction that holds locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Holder {
    renewed_at: u64,
    claims: Claims,
    prepared: Option<Prepared>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Prepared {
    index: u64,
    time_ms: u64,
    primary: GroupId,
    tables: TableIds,
    commit: ByteBuf,
    /// The group's last stamp at that time. Snapshots store it in [`Stamps`].
    #[serde(skip)]
    floor: Stamp,
}

/// A committed transaction for which this group is the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Decision {
    index: u64,
    prepared: Groups,
    tables: TableIds,
    /// Snapshots store it in [`Stamps`].
    #[serde(skip)]
    stamp: Stamp,
}

/// A group's last stamp, the floors of its prepared transactions and the stamps of its decisions. All are absent until a
/// table has history, so that snapshots stay readable below format level 19.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamps {
    pub(crate) last: Stamp,
    transactions: BTreeMap<TransactionId, Stamp>,
}

impl Transactions {
    pub(super) fn has_locks(&self) -> bool {
        !self.holders.is_empty()
    }

    /// Whether a transaction holds any lock on a row.
    pub(crate) fn is_locked(&self, table: TableId, key: &[u8]) -> bool {
        self.has_locks()
            && self.locks.conflict(&Claims::from_iter([Claim::new(table, Some(key), true)])).is_some()
    }

    pub(crate) fn is_prepared(&self, id: TransactionId) -> bool {
        self.holders.get(&id).is_some_and(|holder| holder.prepared.is_some())
    }

    /// Whether a prepared transaction has locked any rows of this table.
    pub(super) fn has_prepared(&self, table: TableId) -> bool {
        self.holders.values().any(|of| of.prepared.is_some() && of.claims.tables().contains(&table))
    }

    /// The claims of each prepared transaction, with the log index of its `Prepare`.
    pub(super) fn prepared_claims(&self) -> impl Iterator<Item = (&Claims, u64)> {
        self.holders.values().filter_map(|of| Some((&of.claims, of.prepared.as_ref()?.index)))
    }

    /// Whether all prepared and queued commits together are quick to apply. A switch or a clear is not.
    pub(crate) fn is_small(&self) -> bool {
        let writes_all = |holder: &Holder, table: &TableId| holder.claims.writes(*table, Some(&[]));
        if self
            .holders
            .values()
            .any(|of| of.prepared.iter().flat_map(|it| &it.tables).any(|table| writes_all(of, table)))
        {
            return false;
        }
        let prepared = self.holders.values().filter_map(|holder| holder.prepared.as_ref());
        prepared.map(|prepared| prepared.commit.len()).sum::<usize>() + self.queue.bytes() <= SMALL_BYTES
    }

    /// Whether a snapshot's metadata, whose size is limited, has room for this state.
    pub(crate) fn fits_in_snapshot(&self) -> bool {
        postcard::serialized_size(self).is_ok_and(|bytes| bytes <= SNAPSHOT_BYTES)
    }

    /// Restores the fields that snapshots omit.
    pub(crate) fn rebuild_locks(&mut self) {
        self.holders.values().for_each(|holder| self.locks.insert(&holder.claims));
        self.queue.rebuild();
    }

    /// The stamps for a snapshot, given the store's last one.
    pub(crate) fn stamps(&self, last: Stamp) -> Stamps {
        let floors =
            self.holders.iter().filter_map(|(id, holder)| Some((*id, holder.prepared.as_ref()?.floor)));
        let all = floors.chain(self.decisions.iter().map(|(id, decision)| (*id, decision.stamp)));
        Stamps { last, transactions: all.filter(|(_, stamp)| *stamp != Stamp::NONE).collect() }
    }

    /// Restores the stamps that a snapshot stores separately.
    pub(crate) fn restore_stamps(&mut self, stamps: &Stamps) {
        for (id, &stamp) in &stamps.transactions {
            let prepared = self.holders.get_mut(id).and_then(|holder| holder.prepared.as_mut());
            prepared.into_iter().for_each(|prepared| prepared.floor = stamp);
            self.decisions.entry(*id).and_modify(|decision| decision.stamp = stamp);
        }
    }

    /// Makes the readers of a store wait for the prepared transactions.
    pub(crate) fn announce_writes(&self, store: &Store) {
        for (id, holder) in &self.holders {
            if let Some(prepared) = &holder.prepared {
                store.pending.insert(*id, prepared.index, &holder.claims, prepared.floor);
            }
        }
    }

    /// Replaces the contents of `list` with the unfinished work, and the tables that cannot move until it ends.
    pub(crate) fn list_unfinished(&self, list: &mut Vec<(Unfinished, TableIds)>) {
        list.clear();
        for (id, holder) in &self.holders {
            let (stage, tables) = match &holder.prepared {
                Some(prepared) => (Stage::Prepared(*id, prepared.primary), prepared.tables.clone()),
                None => (Stage::Locked(*id), TableIds::new()),
            };
            list.push((Unfinished { index: holder.renewed_at, stage }, tables));
        }
        for (id, Decision { index, prepared, tables, stamp }) in &self.decisions {
            list.push((
                Unfinished { index: *index, stage: Stage::Decided(*id, *stamp, prepared.clone()) },
                tables.clone(),
            ));
        }
        list.extend(self.queue.unfinished().map(|waiting| (waiting, TableIds::new())));
    }

    fn hold(&mut self, id: TransactionId, holder: Holder) {
        self.holders.entry(id).or_insert_with(|| {
            self.locks.insert(&holder.claims);
            holder
        });
    }

    fn release(&mut self, id: TransactionId) -> Option<Holder> {
        let holder = self.holders.remove(&id)?;
        self.locks.remove(&holder.claims);
        self.queue.note_release(&holder.claims);
        Some(holder)
    }

    fn unlock(&mut self, id: TransactionId) -> bool {
        !self.is_prepared(id) && self.release(id).is_some()
    }

    pub(crate) fn is_aborted(&self, id: TransactionId) -> bool {
        self.aborted.iter().any(|last| last.coordinator == id.coordinator && id <= *last)
    }

    fn inquire(&mut self, id: TransactionId) -> StepResult {
        let decision = self.decisions.get(&id).map(|decision| decision.stamp);
        if decision.is_none() && !self.is_aborted(id) {
            self.aborted.retain(|last| last.coordinator != id.coordinator);
            self.aborted.push(id);
            self.aborted.drain(..self.aborted.len().saturating_sub(MAX_ABORTED_COORDINATORS));
        }
        decision
    }
}

impl StateMachine {
    pub(super) fn transact(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        step: Step,
    ) -> Result<Answer, StoreError> {
        let all = &mut self.transactions;
        match step {
            Step::Lock(id, claims) => all.hold(id, Holder { renewed_at: index, claims, prepared: None }),
            Step::Unlock(id) => {
                all.queue.cancel(Some(id), index);
                return Ok(Answer::Step(all.unlock(id).then_some(Stamp::NONE)));
            }
            Step::Prepare { id, primary, commit } => {
                return self
                    .prepare(to.store, index, id, primary, commit)
                    .map(|floor| Answer::Step(Some(floor)));
            }
            Step::Decide { id, prepared, commit } => {
                return Ok(Answer::Commit(self.decide(to, index, id, prepared, &commit)));
            }
            Step::Inquire(id) => return Ok(Answer::Step(all.inquire(id))),
            Step::Resolve { id, is_committed } => {
                self.resolve(to, index, id, is_committed.then_some(Stamp::NONE))?
            }
            Step::ResolveAt(id, stamp) => self.resolve(to, index, id, Some(stamp))?,
            Step::Forget(id) => drop(all.decisions.remove(&id)),
            Step::Renew(id) => match all.holders.get_mut(&id) {
                Some(holder) => holder.renewed_at = index,
                None => all.queue.renew(id, index),
            },
            Step::Expire(until) => all.queue.cancel(None, until),
            Step::Explicit(step) => to.store.locks.apply(&step, self.time_ms)?,
        }
        Ok(Answer::Step(Some(Stamp::NONE)))
    }

    /// Releases the transaction's own locks, and checks that it could lock `claims` without waiting. Returns the
    /// commit's tables.
    fn admit(
        &mut self,
        id: TransactionId,
        commit: &Commit<'_>,
        claims: &Claims,
    ) -> Result<TableIds, StoreError> {
        let all = &mut self.transactions;
        for check in &commit.checks {
            if let Check::Locked { table } = *check
                && !all.holders.get(&id).is_some_and(|holder| holder.claims.has_table(table))
            {
                return Err(StoreError::Conflict { table, key: None });
            }
        }
        // A transaction that has waited for locks goes ahead of the queue.
        let queued = if all.unlock(id) { None } else { all.queue.conflict(claims) };
        if let Some(claim) = queued.or_else(|| all.locks.conflict(claims)) {
            return Err(StoreError::Conflict { table: claim.table, key: claim.key().map(Into::into) });
        }
        let tables: TableIds = commit.tables().into_iter().collect();
        if commit.successors().next().is_some() {
            return self.check_successors(commit).map(|()| tables);
        }
        let sealed = tables.iter().copied().find(|table| self.is_sealed(*table));
        sealed.map_or(Ok(tables), |table| Err(StoreError::WriteLocked(table)))
    }

    /// Returns the floor of the transaction's stamp.
    fn prepare(
        &mut self,
        store: &Store,
        index: u64,
        id: TransactionId,
        primary: GroupId,
        encoded: ByteBuf,
    ) -> Result<Stamp, StoreError> {
        let commit = Commit { time_ms: self.time_ms, ..Commit::decode(&encoded)? };
        let claims = with_unique_tables(store, Claims::of(&commit));
        let tables = self.admit(id, &commit, &claims)?;
        self.quarantine.prepare(store, &commit)?;
        debug_assert!(
            primary != self.group || !self.transactions.decisions.contains_key(&id),
            "a transaction is prepared before its decision"
        );
        let floor = store.last_stamp.get();
        store.pending.insert(id, index, &claims, floor);
        let prepared = Prepared { index, time_ms: self.time_ms, primary, tables, commit: encoded, floor };
        self.transactions.hold(id, Holder { renewed_at: index, claims, prepared: Some(prepared) });
        Ok(floor)
    }

    fn decide(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        id: TransactionId,
        prepared: Groups,
        encoded: &[u8],
    ) -> Result<Applied, StoreError> {
        let (store, mut commit) = (to.store, Commit { time_ms: self.time_ms, ..Commit::decode(encoded)? });
        let claims = Claims::of(&commit);
        let tables = self.admit(id, &commit, &claims)?;
        if (!prepared.is_empty() || commit.requests().next().is_some()) && self.transactions.is_aborted(id) {
            return Err(StoreError::Cancelled);
        }
        if !prepared.is_empty() {
            self.quarantine.note_decision(store, &commit);
        }
        let stamp = if prepared.is_empty() { Stamp::NONE } else { choose_stamp(store, &mut commit) };
        let applied = Applied { stamp, ..self.commit_with_receipt(store, &commit)? };
        store.last_stamp.raise(stamp);
        self.recent_writes.record(&commit.ops, index);
        if !prepared.is_empty() {
            debug_assert!(!self.transactions.decisions.contains_key(&id), "a transaction is decided once");
            self.transactions.decisions.insert(id, Decision { index, prepared, tables, stamp });
        }
        if commit.successors().next().is_some() {
            self.apply_switch(to, index, id, &commit);
        }
        Ok(applied)
    }

    fn resolve(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        id: TransactionId,
        decision: StepResult,
    ) -> Result<(), StoreError> {
        let applied = self.finish_prepared(to, index, id, decision);
        // Readers must not proceed if a disk error has prevented the writes.
        to.store.check_trees()?;
        to.store.last_stamp.raise(decision.unwrap_or_default());
        to.store.pending.remove(id);
        applied.inspect_err(|cause| tracing::error!(%cause, "cannot apply a committed transaction"))
    }

    fn finish_prepared(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        id: TransactionId,
        decision: StepResult,
    ) -> Result<(), StoreError> {
        let Some(Holder { claims, prepared: Some(prepared), .. }) = self.transactions.release(id) else {
            return Ok(());
        };
        match (self.is_switch(&claims, prepared.index), decision) {
            (false, Some(stamp)) => return self.apply_prepared(to.store, index, &prepared, stamp),
            (false, None) => {}
            (true, Some(_)) => self.apply_switch(to, index, id, &Commit::decode(&prepared.commit)?),
            (true, None) => self.release_switch(to, index, &Commit::decode(&prepared.commit)?),
        }
        Ok(())
    }

    /// Applies the writes of a prepared commit, except those on tables that have been dropped since. A transaction
    /// without a stamp was prepared before any of these tables had history, and counts as preceding it.
    fn apply_prepared(
        &mut self,
        store: &Store,
        index: u64,
        prepared: &Prepared,
        stamp: Stamp,
    ) -> Result<(), StoreError> {
        // A commit that checks the schema version passes a fence.
        let pass = |&table: &TableId| {
            let version = store.copy(table).ok()?.schema_version();
            (self.guards.creation_index(table) <= prepared.index).then_some(Check::Schema { table, version })
        };
        let mut checks: Vec<_> = prepared.tables.iter().filter_map(pass).collect();
        let commit = Commit::decode(&prepared.commit)?;
        store.locks.release_after(&commit);
        let mut ops = commit.ops;
        ops.retain(|op| checks.iter().any(|check| check.table() == op.table));
        self.recent_writes.record(&ops, index);
        checks.extend(ops.first().map(|op| Check::Stamp { table: op.table, stamp }));
        let commit = Commit { time_ms: prepared.time_ms, checks, ops, with_before: false };
        self.quarantine.commit_prepared(store, &commit).map(drop)
    }
}

/// Gives the primary's part of a transaction a stamp above the last ones of all its groups, unless none has any.
fn choose_stamp(store: &Store, commit: &mut Commit<'_>) -> Stamp {
    let lowest =
        commit.checks.extract_if(.., |check| check.stamp().is_some()).find_map(|check| check.stamp());
    let last = store.last_stamp.get();
    if lowest.is_none() && last == Stamp::NONE {
        return Stamp::NONE;
    }
    let stamp = last.next(commit.time_ms).max(lowest.unwrap_or_default());
    commit.checks.extend(commit.ops.first().map(|op| Check::Stamp { table: op.table, stamp }));
    stamp
}

/// Adds a shared claim on each written table with a unique index, so that no other commit takes the same values.
/// A partition needs none, because all its writers claim their values.
fn with_unique_tables(store: &Store, claims: Claims) -> Claims {
    let mut tables = claims.tables();
    tables.retain(|table| {
        store.copy(*table).is_ok_and(|copy| copy.has_unique_index())
            && claims.writes(*table, None)
            && !claims.iter().any(|claim| claim.table == *table && claim.is_value)
    });
    if tables.is_empty() {
        return claims;
    }
    claims.iter().cloned().chain(tables.into_iter().map(|table| Claim::new(table, None, false))).collect()
}

#[cfg(test)]
mod tests;
