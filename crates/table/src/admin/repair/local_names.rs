//! Closes the local tables whose names the cluster may use, and reopens them if it does not.

use mnemon_store::Occupied;

use crate::admin::Admin;
use crate::directory::DATABASES;

impl Admin {
    /// Closes the databases of a node that is about to join a cluster, so that clients cannot write to a
    /// database that the cluster replicates. Returns the non-empty local databases and all local user tables.
    #[must_use]
    pub fn await_databases(&self) -> Vec<(String, Option<u64>)> {
        let mut kept = Vec::new();
        for number in 0..DATABASES {
            let own = self.local.database(number);
            match self.local.give_up_database(own) {
                Ok(()) => {}
                Err(Occupied::Keys(keys)) => kept.push((own.name(), Some(keys))),
                Err(Occupied::Table) => kept.push((own.name(), None)),
            }
        }
        kept.extend(self.directory().user_tables().iter().map(|table| (table.name(), None)));
        kept
    }

    /// Records that this node has applied everything its groups had committed when it started. Until then, a
    /// missing table may still appear. Reopens the local tables that no replicated one has replaced.
    pub fn groups_are_here(&self) {
        let mut writer = self.directory.write();
        writer.mark_complete();
        writer.release_held_databases();
        drop(writer);
        self.directory().tables().iter().for_each(|own| self.reopen_if_not_replaced(&own.name()));
    }

    /// Reopens a local table that was closed in favour of a replicated one, unless that exists or may still open.
    pub(in crate::admin) fn reopen_if_not_replaced(&self, name: &str) {
        let is_filling =
            self.job_of(name).is_some_and(|job| job.attempt().is_some_and(|of| of.reservation.is_some()));
        let writer = self.directory.write();
        let Some(own) = writer.handle_here(name) else { return };
        if own.is_given_up()
            && !is_filling
            && writer.remote_group(name).is_none()
            && !writer.is_reserved(name)
        {
            self.local.take_back_own(own);
        }
    }
}
