//! The replicated state machine. An entry's effect depends only on the entries before it.

mod commits;
mod deletions;
mod guards;
mod jobs;
mod lock_queue;
mod lock_table;
mod membership;
mod proposers;
mod recent_writes;
mod switches;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_control::{Deletions, FormatLevel, Jobs};
use mnemon_store::group::{FIRST_AUTO_TABLE_NUMBER, Occupied};
use mnemon_store::{Applied, GroupId, NewTable, SchemaChange, SchemaWatcher, Store, StoreError, TableId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use tokio::sync::watch;

use crate::default_copies::DefaultCopies;
use crate::entry::{Body, DecodedBody, DecodedEntry, ProposalHead, Proposer};
use crate::losses::Losses;
use crate::members::{Member, MemberId};
use crate::names::{Claims, Names};
use crate::placement::{GroupChange, Groups};
use crate::proposals::{Answer, Proposals};
use crate::quarantine::Quarantine;
use commits::{PREFETCHED, prefetch};
use guards::Guards;
pub(crate) use guards::WriteLock;
pub(crate) use proposers::ProposalNumbers;
use recent_writes::RecentWrites;
pub(crate) use transactions::Stamps;
use transactions::Transactions;

/// A replica's state apart from its rows. It is part of every snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateMachine {
    /// The time of the last entry.
    pub(crate) time_ms: u64,
    /// For each member that has made proposals: its latest start number (which increases with each restart)
    /// and its last applied proposal number.
    applied: ProposalNumbers,
    /// For each table whose schema was transformed, the index of the entry that allowed ordinary writes
    /// again.
    reshaped_at: BTreeMap<TableId, u64>,
    /// Tables that refuse ordinary writes, each with the owner of the lock.
    sealed: BTreeMap<TableId, Proposer>,
    pub(crate) names: BTreeMap<String, TableId>,
    pub(crate) reserved: BTreeMap<TableId, Reservation>,
    tables_made: u32,
    pub(crate) members: BTreeMap<MemberId, Member>,
    /// The highest member ID ever assigned.
    pub(crate) last_member: MemberId,
    /// The index of the last membership change.
    pub(crate) changed_at: u64,
    /// The log index up to which the voters know all changes of the voters.
    confirmed: u64,
    /// This group's number. The main group is 0.
    pub(crate) group: GroupId,
    /// Main group only: the placement of the other groups.
    pub(crate) groups: Groups,
    /// Main group only: the global names. Serde skips this field, because snapshots append it
    /// [at the end of their metadata](crate::directory::SnapshotMeta::to_bytes).
    #[serde(skip)]
    pub(crate) claims: Claims,
    /// The members' zones. Serde skips this field, because snapshots append it at the end of their metadata.
    #[serde(skip)]
    pub(crate) zones: BTreeMap<MemberId, String>,
    /// The fences and creation indexes of tables. Snapshots store them after the zones.
    #[serde(skip)]
    pub(crate) guards: Guards,
    /// When keys were last written. Snapshots store this after the guards.
    #[serde(skip)]
    pub(crate) recent_writes: RecentWrites,
    /// Main group only: the jobs. Snapshots store them after the origins of tables.
    #[serde(skip)]
    pub(crate) jobs: Jobs,
    /// Main group only: the format level. Snapshots store it after the jobs.
    #[serde(skip)]
    pub(crate) level: FormatLevel,
    /// The two-phase commits and their locks. Snapshots store them after the format level.
    #[serde(skip)]
    pub(crate) transactions: Transactions,
    /// Main group only: the unacknowledged losses. Snapshots store them after the groups' failovers.
    #[serde(skip)]
    pub(crate) losses: Losses,
    /// Whether `applied` may lack removed members. Snapshots store this after the losses.
    #[serde(skip)]
    pub(crate) has_forgotten_members: bool,
    /// Main group only: the default placement. Snapshots store it after `has_forgotten_members`.
    #[serde(skip)]
    pub(crate) default_copies: Option<DefaultCopies>,
    /// Main group only: the rows that data groups must delete. Snapshots store them after the default placement. They
    /// are shared, so that publishing them costs nothing while they are unchanged.
    #[serde(skip)]
    pub(crate) deletions: Arc<Deletions>,
    /// Not part of snapshots, which are not written while it is active.
    #[serde(skip)]
    pub(crate) quarantine: Quarantine,
}

/// A table that is reserved but not yet open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) name: String,
    by: Proposer,
    /// Each other member's reply to the reservation, by member ID: `Some` if the member already has local
    /// data under this table name, and `None` if the name is free there.
    pub(crate) answers: BTreeMap<MemberId, Option<Occupied>>,
}

/// The store, proposals and watchers that applying an entry updates.
pub(crate) struct Effects<'e> {
    pub(crate) store: &'e Store,
    pub(crate) own: &'e Mutex<Proposals>,
    pub(crate) watcher: Option<&'e dyn SchemaWatcher>,
    pub(crate) names: &'e watch::Sender<Names>,
    pub(crate) jobs: &'e watch::Sender<Jobs>,
}

impl Effects<'_> {
    /// Notifies the watcher of a table that another member has reserved.
    pub(crate) fn notify_reserved(&self, table: TableId, reservation: &Reservation) {
        let is_own = self.own.lock().proposer().member == reservation.by.member;
        if let Some(watcher) = self.watcher.filter(|_| !is_own) {
            watcher.table_reserved(self.store, table, &reservation.name);
        }
    }

    pub(crate) fn notify_changed(&self, table: TableId) {
        if let Some(watcher) = self.watcher {
            watcher.table_changed(self.store, table);
        }
    }
}

impl StateMachine {
    /// The initial state, with only the group number and the members.
    pub(crate) fn with_members(group: GroupId, members: &[Member]) -> Self {
        let last_member = members.iter().map(|member| member.number).max().unwrap_or(MemberId::NONE);
        let members = members.iter().map(|member| (member.number, member.clone())).collect();
        Self { members, last_member, group, ..Self::default() }
    }

    /// Whether the table refuses plain writes.
    pub(crate) fn is_sealed(&self, table: TableId) -> bool {
        self.sealed.contains_key(&table)
    }

    /// The tables of the earlier state `before` that have since been replaced, as pairs of the old and the
    /// current ID. A data group reports only successors that were already reserved in `before`. That is enough,
    /// because its tables count as dropped only when their placeholders are.
    pub(crate) fn replacements_since(&self, before: &Self) -> Vec<(TableId, TableId)> {
        let has_opened = |table| before.reserved.contains_key(&table) && !self.reserved.contains_key(&table);
        let descends = |old: TableId, new: TableId| {
            !before.reserved.contains_key(&old) && self.guards.descends_from(new, &before.guards, old)
        };
        let is_gone = |table| self.names.values().all(|named| *named != table);
        self.names
            .iter()
            .filter_map(|(name, new)| Some((*before.names.get(name)?, *new)))
            .filter(|(old, new)| (has_opened(*new) || descends(*old, *new)) && is_gone(*old))
            .collect()
    }

    /// Applies an entry and appends the numbers and results of local proposals to `results`. Returns whether a
    /// member's address or zone, or the format level, changed.
    ///
    /// # Errors
    /// A store error, which is fatal for this replica.
    pub(crate) fn apply(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        mut entry: DecodedEntry<'_>,
        results: &mut Vec<(u64, Answer)>,
    ) -> Result<bool, StoreError> {
        let (mut changes_status, own) = (false, to.own.lock().proposer());
        self.time_ms = entry.time_ms;
        let (effects, proposals) = match &mut entry.proposals[..] {
            [(head, DecodedBody::Other(Body::Effects(effects))), others @ ..] => {
                (self.commit_effects(to, index, head, std::mem::take(effects))?, others)
            }
            all => (Ok(()), all),
        };
        for proposals in proposals.chunks_mut(PREFETCHED) {
            prefetch(to.store, proposals);
            for (proposal, body) in proposals {
                let by = proposal.proposer;
                if self.applied.get(&by.member).is_some_and(|last| last.0 < by.start) {
                    self.release_all(to, by.member)?;
                }
                if !self.is_next(proposal) {
                    // Skip a duplicate. Also skip a proposal whose predecessor was lost, because both will be
                    // resent.
                    continue;
                }
                // The leader had applied the entry `made_at`, so every member that received the current entry
                // knows that `made_at` is committed.
                self.confirmed = self.confirmed.max(proposal.made_at);
                let is_own = by == own;
                let queued = self.transactions.queue_if_locked(index, proposal, body)?;
                match body {
                    _ if queued.is_some() => {
                        results.extend(queued.filter(|_| is_own).map(|answer| (proposal.number, answer)));
                    }
                    DecodedBody::Write(write, request) => {
                        let result = self.commit_write(to, index, proposal, write, request.as_ref());
                        if is_own {
                            let applied = result.map(|(clock, outcome)| Applied {
                                clock,
                                outcomes: SmallVec::inline([outcome]),
                                ..Applied::default()
                            });
                            results.push((proposal.number, Answer::Commit(applied)));
                        }
                    }
                    DecodedBody::Other(Body::Result(result)) if is_own => {
                        let result = effects.clone().map(|()| result.map(|reply| reply.to_vec()));
                        results.push((proposal.number, result.map_or_else(Answer::Failed, Answer::Call)));
                    }
                    DecodedBody::Other(body) => {
                        let body = std::mem::replace(body, Body::Nothing);
                        changes_status |=
                            matches!(body, Body::Address { .. } | Body::Zone(_) | Body::RaiseLevel { .. });
                        let answer = self.apply_proposal(to, index, (&*proposal, body), is_own)?;
                        if is_own {
                            results.push((proposal.number, answer));
                        }
                        self.run_queued(to, index, own, results)?;
                        debug_assert!(
                            self.reserved.keys().all(|table| self.is_sealed(*table)),
                            "a reserved table is writable"
                        );
                        debug_assert!(
                            self.guards.fences.keys().all(|table| self.is_sealed(*table)),
                            "a fenced table is writable"
                        );
                    }
                }
                // A local disk error is not the result of a proposal.
                to.store.check_trees()?;
                if self.was_removed(by.member) {
                    // A removed member can keep proposing until it notices its removal. Release its locks and
                    // names now, because no later entry would.
                    self.release_all(to, by.member)?;
                }
            }
        }
        Ok(changes_status)
    }

    fn was_removed(&self, member: MemberId) -> bool {
        member <= self.last_member && !self.members.contains_key(&member)
    }

    /// Records a membership change. It needs no confirmation of its own if the voters stay the same.
    pub(crate) fn note_member_change(&mut self, index: u64, keeps_voters: bool) {
        if keeps_voters && self.has_confirmed_members() {
            self.confirmed = index;
        }
        self.changed_at = index;
    }

    /// Whether the voters know the current set of voters.
    pub(crate) fn has_confirmed_members(&self) -> bool {
        self.confirmed >= self.changed_at
    }

    fn apply_proposal(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        (proposal, body): (&ProposalHead, Body<'_>),
        is_own: bool,
    ) -> Result<Answer, StoreError> {
        Ok(match body {
            Body::Schema(change) => Answer::Schema(
                self.check_unfenced(&change)
                    .and_then(|()| self.change_schema(to, index, &change, proposal.proposer)),
            ),
            Body::Guarded(change) => {
                Answer::Schema(self.change_guarded(to, index, change, proposal.proposer))
            }
            Body::Commit(commit) => Answer::Commit(self.commit(to, index, proposal, commit, is_own)),
            Body::Fill(commit) => Answer::Commit(
                self.check_fill(&commit, proposal.made_at)
                    .and_then(|()| self.commit(to, index, proposal, commit, is_own)),
            ),
            Body::Table(table) => Answer::Table(self.reserve(to, index, table, proposal.proposer)),
            Body::Withdraw { name, as_of } => {
                Answer::Schema(self.withdraw(to, index, (&name, as_of), proposal.proposer))
            }
            Body::Vacated { table, occupied } => {
                if let Some(reservation) = self.reserved.get_mut(&table) {
                    reservation.answers.insert(proposal.proposer.member, occupied);
                }
                Answer::Schema(Ok(()))
            }
            Body::Address { member, address } => {
                if let Some(member) = self.members.get_mut(&member) {
                    member.address = address;
                }
                Answer::Schema(Ok(()))
            }
            Body::Zone(zone) => {
                self.zones.insert(proposal.proposer.member, zone);
                Answer::Schema(Ok(()))
            }
            Body::RaiseLevel { level, last_member } if last_member == self.last_member => {
                self.level = self.level.max(level);
                Answer::Schema(Ok(()))
            }
            Body::RaiseLevel { .. } => {
                Answer::Failed(StoreError::NoQuorum("a node has just joined; retry".to_owned()))
            }
            Body::Nothing | Body::Call(_) | Body::Effects(_) | Body::Result(_) => Answer::Schema(Ok(())),
            Body::Loss(change) => {
                self.losses.apply(index, change);
                Answer::Schema(Ok(()))
            }
            Body::DefaultCopies(placement) => {
                self.default_copies = Some(DefaultCopies { placement, last_member: self.last_member });
                Answer::Schema(Ok(()))
            }
            Body::Collected(placeholders) => {
                Arc::make_mut(&mut self.deletions).clear(|of| placeholders.contains(&of.placeholder));
                Answer::Schema(Ok(()))
            }
            Body::ForgetRemoved => {
                self.forget_removed();
                Answer::Schema(Ok(()))
            }
            Body::Group(change) => {
                Answer::Group(self.update_groups(|groups, members| groups.change(change, members)))
            }
            Body::GroupAsOf { change, as_of } => Answer::Group(self.change_groups(change, as_of)),
            Body::Job(change) => {
                let now_ms = self.time_ms;
                Answer::Job(
                    self.change_jobs(to, (index, proposal.proposer), |jobs| jobs.apply(change, now_ms))?,
                )
            }
            Body::JobStep(attempt, step) => self.apply_step(to, (index, proposal.proposer), attempt, step),
            Body::Transaction(step) => self.transact(to, index, step).unwrap_or_else(Answer::Failed),
            Body::History(table, step) => Answer::Schema(to.store.change_history(table, &step, self.time_ms)),
            Body::Name(change) => Answer::Name(self.claims.change(change, proposal.proposer, to.names)),
        })
    }

    /// Changes the placement of groups, unless a table was created after log index `as_of`.
    fn change_groups(&mut self, change: GroupChange, as_of: u64) -> Result<GroupId, StoreError> {
        if self.guards.has_table_newer_than(as_of) {
            return Err(StoreError::Cancelled);
        }
        self.update_groups(|groups, members| groups.change(change, members))
    }

    /// Runs a change of the groups' placement, and tracks their sources if the format level allows it.
    fn update_groups<T>(&mut self, change: impl FnOnce(&mut Groups, &BTreeMap<MemberId, Member>) -> T) -> T {
        let changed = if self.level < FormatLevel::GROUP_SOURCES {
            change(&mut self.groups, &self.members)
        } else {
            self.groups.tracking_sources(&self.members, |groups| change(groups, &self.members))
        };
        self.clear_garbage_without_replicas();
        changed
    }

    fn change_schema(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        change: &SchemaChange,
        by: Proposer,
    ) -> Result<(), StoreError> {
        let garbage = self.garbage_of(to.store, change);
        to.store.change_schema(change)?;
        if let Some(garbage) = garbage {
            debug_assert!(
                to.store.copy(garbage.placeholder).is_err(),
                "the rows of an existing placeholder are garbage"
            );
            Arc::make_mut(&mut self.deletions).record(garbage, self.level);
        }
        match change {
            SchemaChange::Version { table, sealed: false, .. } if self.reserved.contains_key(table) => {
                self.reserved.remove(table);
                self.sealed.remove(table);
                to.notify_changed(*table);
                self.change_jobs(to, (index, by), |jobs| jobs.opened(*table))?;
            }
            SchemaChange::Version { table, sealed: true, .. } => {
                self.sealed.insert(*table, by);
            }
            SchemaChange::Version { table, .. } if self.sealed.remove(table).is_some() => {
                self.guards.fences.remove(table);
                self.reshaped_at.insert(*table, index);
            }
            SchemaChange::Define { table, .. } | SchemaChange::AddIndex { table, .. }
                if !self.reserved.contains_key(table) =>
            {
                to.notify_changed(*table);
            }
            SchemaChange::Replace { table, replaces, .. } => {
                // The new table is unsealed by the same entry.
                let version = to.store.copy(*table)?.schema_version() + 1;
                to.store.change_schema(&SchemaChange::Version { table: *table, version, sealed: false })?;
                self.reserved.remove(table);
                if self.group == GroupId::MAIN {
                    self.guards.inherit_origin(*replaces, *table);
                }
                self.guards.forget(*replaces);
                for of in [table, replaces] {
                    self.sealed.remove(of);
                    self.reshaped_at.remove(of);
                }
                self.names.retain(|_, named| named != table);
                self.names.values_mut().filter(|named| *named == replaces).for_each(|named| *named = *table);
                if let Some(watcher) = to.watcher {
                    watcher.table_replaced(to.store, *replaces, *table);
                }
                self.change_jobs(to, (index, by), |jobs| jobs.opened(*table))?;
            }
            SchemaChange::Drop { table } => {
                let name = self.names.extract_if(.., |_, named| named == table).next();
                let open_name = name.filter(|_| !self.reserved.contains_key(table));
                self.sealed.remove(table);
                self.reshaped_at.remove(table);
                self.guards.forget(*table);
                match (self.reserved.remove(table), to.watcher) {
                    (Some(reservation), Some(watcher)) => {
                        watcher.reservation_ended(to.store, *table, &reservation.name)
                    }
                    _ => to.notify_changed(*table),
                }
                self.change_jobs(to, (index, by), |jobs| match open_name {
                    Some((name, _)) => jobs.dropped(&name),
                    None => jobs.released(*table),
                })?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Creates a table that is not yet visible.
    fn reserve(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        new: NewTable,
        by: Proposer,
    ) -> Result<TableId, StoreError> {
        if self.names.contains_key(&new.name) {
            return Err(StoreError::Exists(format!("table {:?}", new.name)));
        }
        let table = match new.number {
            Some(number) => TableId::of_group(self.group, number),
            None => self.next_table(to),
        };
        to.store.change_schema(&SchemaChange::Create { table, spec: new.spec })?;
        for index in new.indexes {
            to.store.change_schema(&SchemaChange::AddIndex { table, index })?;
        }
        to.store.change_schema(&SchemaChange::Define { table, definition: new.definition })?;
        to.store.change_schema(&SchemaChange::Version { table, version: new.version, sealed: true })?;
        self.sealed.insert(table, by);
        self.guards.created_at.insert(table, index);
        self.names.insert(new.name.clone(), table);
        let reservation = Reservation { name: new.name, by, answers: BTreeMap::new() };
        to.notify_reserved(table, &reservation);
        self.reserved.insert(table, reservation);
        Ok(table)
    }

    /// Allocates an unused table ID.
    fn next_table(&mut self, to: &Effects<'_>) -> TableId {
        loop {
            // Each generation of a slot starts elsewhere, so that the ID of a table in a retired group matches nothing.
            let first = FIRST_AUTO_TABLE_NUMBER + self.group.generation() * 1_021;
            let table = TableId::of_group(self.group, first.wrapping_add(self.tables_made));
            self.tables_made = self.tables_made.wrapping_add(1);
            if table.number() >= FIRST_AUTO_TABLE_NUMBER && to.store.copy(table).is_err() {
                return table;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<(Claims, Guards, RecentWrites, Jobs, FormatLevel, Transactions)>("snapshot_appended");
        pin_postcard::<Deletions>("snapshot_deletions");
        pin_postcard::<mnemon_store::explicit_locks::LockQueues>("snapshot_locks");
        pin_postcard::<Stamps>("snapshot_stamps");
    }
}
