//! Applies membership changes, and releases what a former member has held.

use std::collections::BTreeSet;

use mnemon_control::FormatLevel;
use mnemon_store::{GroupId, SchemaChange, StoreError, TableId};

use super::{Effects, StateMachine, WriteLock};
use crate::entry::Proposer;
use crate::losses::{LossCause, LossChange};
use crate::members::{MemberChange, MemberId};
use crate::placement::Groups;

impl StateMachine {
    /// Releases the reservations, write locks, global names and jobs of a member that has restarted or was removed.
    pub(super) fn release_all(&mut self, to: &Effects<'_>, member: MemberId) -> Result<(), StoreError> {
        let ended: Vec<TableId> = self
            .reserved
            .iter()
            .filter_map(|(table, reservation)| (reservation.by.member == member).then_some(*table))
            .filter(|table| !self.is_switching(*table))
            .collect();
        let by = Proposer { member, start: 0 };
        for table in ended {
            self.change_schema(to, 0, &SchemaChange::Drop { table }, by)?;
        }
        let mut locks = self.write_locks();
        locks.retain(|lock| {
            lock.by.member == member && lock.ends_with_owner() && !self.is_switching(lock.table)
        });
        for WriteLock { table, .. } in locks {
            let version = to.store.copy(table)?.schema_version() + 1;
            self.change_schema(to, 0, &SchemaChange::Version { table, version, sealed: false }, by)?;
        }
        self.claims.release_member_names(member, to.names);
        let Some(node) = self.members.get(&member).map(|member| member.name.clone()) else { return Ok(()) };
        self.change_jobs(to, (0, by), |jobs| jobs.node_lost(&node))
    }

    /// Applies a membership change.
    ///
    /// # Errors
    /// A store error, which is the same on all replicas.
    pub(crate) fn change_members(
        &mut self,
        to: &Effects<'_>,
        change: &MemberChange,
    ) -> Result<(), StoreError> {
        if let MemberChange::Add { replaces: Some(gone), .. } | MemberChange::Remove(gone) = change {
            self.release_all(to, *gone)?;
            self.zones.remove(gone);
        }
        match change {
            MemberChange::Add { member, replaces } => {
                let replaced = replaces.and_then(|replaced| self.members.remove(&replaced));
                self.last_member = self.last_member.max(member.number);
                self.members.insert(member.number, member.clone());
                match replaced {
                    // The node has only taken a new ID, and keeps its replicas of the other groups.
                    Some(replaced) if replaced.node == member.node => {}
                    Some(replaced) => self.reassign_groups(replaced.node, Some(member.node)),
                    None => self.update_groups(Groups::fill),
                }
            }
            // A data group demotes only a member that is gone or is about to stop.
            MemberChange::Demote(gone) if self.group != GroupId::MAIN => self.release_all(to, *gone)?,
            MemberChange::Promote(_) | MemberChange::Demote(_) | MemberChange::Force(_) => {}
            MemberChange::Recover(survivors) => {
                let voter = survivors.voter.number;
                self.spare_reserved_rows();
                if !survivors.has_every_write {
                    to.store.end_histories();
                }
                if self.level >= FormatLevel::LOSSES {
                    self.losses
                        .apply(self.changed_at, LossChange::Record(LossCause::Recovery, BTreeSet::new()));
                }
                self.last_member = self.last_member.max(survivors.last_member);
                self.members.entry(voter).or_insert_with(|| survivors.voter.clone());
                let others = self.members.keys().copied().filter(|number| *number != voter);
                for lost in others.filter(|number| !survivors.learners.contains(number)).collect::<Vec<_>>() {
                    self.change_members(to, &MemberChange::Remove(lost))?;
                }
            }
            MemberChange::Remove(number) => {
                if let Some(gone) = self.members.remove(number) {
                    self.reassign_groups(gone.node, None);
                }
            }
        }
        Ok(())
    }

    /// Reassigns the groups of a removed node to its replacement `by`, or otherwise to other nodes.
    fn reassign_groups(&mut self, gone: u128, by: Option<u128>) {
        self.update_groups(|groups, members| groups.replace(gone, by, members));
        self.groups.forget_node(gone);
    }
}
