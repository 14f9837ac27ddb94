//! Read barriers. Before a command reads rows, the local replica has caught up with everything that was
//! committed when the command arrived.
//!
//! Commands that arrived together share a check for as long as they stay in one group. After a command on other rows, the
//! replica may be behind the state that this command has seen. A database may move to another group during the check.

use std::collections::BTreeMap;
use std::pin::Pin;

use mnemon_store::{CommitResult, GroupSlot};
use mnemon_table::{Catalog, Table, TableError};

use crate::error_reply;
use crate::executor::Execution;

/// Completes when this node has caught up.
pub type CatchUpFuture = Pin<Box<dyn Future<Output = Result<(), TableError>> + Send>>;

/// Identifies a check: the table's replication group, and whether the main group must also confirm that the
/// table has not moved.
type Source = (Option<GroupSlot>, bool);

#[inline]
fn source_of(table: &Table) -> Source {
    (table.id().slot(), table.may_have_moved())
}

/// The check for a name that has no table on this node, and therefore no group.
const TABLE_NAMES: Source = (None, true);

/// The checks that were made since the current commands arrived.
#[derive(Debug, Default)]
pub(crate) struct Freshness {
    /// Whether reads use the local replica without any check, after `READONLY`.
    pub(crate) allows_stale_reads: bool,
    running: Option<Source>,
    finished: Vec<(Source, Result<(), TableError>)>,
    /// For each group, the log index up to which reads wait for prepared transactions. Later ones are concurrent
    /// with the reads, and waiting for them too could starve a read. Each of a client's commands has its own.
    prepared_until: BTreeMap<Source, u64>,
    /// Set while a command waits for prepared transactions. An error concerns only that command.
    lock_wait: Option<Result<(), TableError>>,
    /// The group of the latest command that has entered one.
    group: Option<GroupSlot>,
    /// Whether the current command may use rows, but has not entered a group.
    is_outside: bool,
    /// Whether the next command is the current one again, after a wait.
    is_resuming: bool,
}

impl Freshness {
    /// Keeps a command from taking effect before the earlier ones of its connection. Without this call, commands share
    /// all checks.
    #[inline]
    pub(crate) fn begin_command(&mut self, may_use_rows: bool) {
        if std::mem::take(&mut self.is_resuming) {
            return;
        }
        if std::mem::replace(&mut self.is_outside, may_use_rows) {
            self.keep_only_outages();
        }
        self.prepared_until.clear();
    }

    /// Records the group of the current command. Only its first call discards checks, or a command on several groups
    /// would repeat them forever.
    #[inline]
    pub(crate) fn enter(&mut self, group: Option<GroupSlot>) {
        if std::mem::take(&mut self.is_outside) && self.group != group {
            self.keep_only_outages();
        }
        self.group = group;
    }

    /// Discards the results of earlier checks, except for the groups that had no quorum. Checking those again
    /// would cost the remaining commands another timeout.
    pub(crate) fn keep_only_outages(&mut self) {
        self.running = None;
        self.prepared_until.clear();
        self.finished.retain(|(_, result)| matches!(result, Err(TableError::NoQuorum(_))));
    }

    /// Discards a successful check of the table names, because a command may have created a table through
    /// another node since then.
    #[inline]
    pub(crate) fn forget_table_names(&mut self) {
        self.prepared_until.clear();
        self.finished.retain(|(source, result)| *source != TABLE_NAMES || result.is_err());
    }

    pub(crate) fn has_checked(&self, table: &Table) -> bool {
        let is_valid = |result: &Result<(), TableError>| result.is_err() || self.group == table.id().slot();
        self.finished.iter().any(|(checked, result)| *checked == source_of(table) && is_valid(result))
    }

    /// The reply for a command whose check has failed; `None` if the check at `index` has passed.
    fn refusal(&mut self, index: usize) -> Option<Execution> {
        let error = self.finished[index].1.as_ref().err()?;
        let answer = error_reply::from_table_error(error);
        // The other commands share the wait for a quorum. Any other error may concern only this table.
        if !matches!(error, TableError::NoQuorum(_)) {
            drop(self.finished.swap_remove(index));
        }
        Some(Execution::Done(answer))
    }

    /// Discards the results of earlier checks, because the next commands must see later commits. Called when
    /// more commands arrive, and after a command has run on another node.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.running = None;
        self.finished.clear();
        self.prepared_until.clear();
    }

    /// Records the result of waiting for [`Execution::Behind`]. The caller must then run the command again.
    pub(crate) fn caught_up(&mut self, answer: Result<(), TableError>) {
        self.is_resuming = true;
        if let Some(source) = self.running.take() {
            self.finished.push((source, answer));
        } else if self.lock_wait.take().is_some() {
            self.lock_wait = answer.err().map(Err);
        }
    }

    /// The wait that a command needs before it reads a strongly consistent table; `None` if it can read now.
    pub(crate) fn catch_up(&mut self, table: &Table) -> Option<Execution> {
        if self.allows_stale_reads {
            return None;
        }
        self.enter(table.id().slot());
        let (source, finished) = (source_of(table), &mut self.finished);
        let index = match finished.iter().position(|(checked, _)| *checked == source) {
            Some(index) => index,
            None => match table.catch_up() {
                CommitResult::Later(caught_up) => {
                    self.running = Some(source);
                    return Some(Execution::Behind(caught_up));
                }
                other => {
                    finished.push((source, other.ready().unwrap_or(Ok(()))));
                    finished.len() - 1
                }
            },
        };
        self.refusal(index)
    }

    /// Like `catch_up`, and also waits for the transactions that are prepared to write `keys`.
    #[inline]
    pub(crate) fn await_rows<'k>(
        &mut self,
        table: &Table,
        keys: impl FnOnce() -> Vec<Option<&'k [u8]>>,
    ) -> Option<Execution> {
        if let Some(Err(error)) = self.lock_wait.take() {
            return Some(Execution::Done(error_reply::from_table_error(&error)));
        }
        let behind = self.catch_up(table);
        if behind.is_some() || !table.has_prepared_writes() || self.allows_stale_reads {
            return behind;
        }
        let until = *self.prepared_until.entry(source_of(table)).or_insert_with(|| table.last_prepared());
        let writers = table.writers_of(&keys(), until)?;
        self.lock_wait = Some(Ok(()));
        Some(Execution::Behind(writers))
    }

    /// The wait that a command needs before it reports a missing table; `None` if this node has already caught up.
    #[cold]
    pub(crate) fn catch_up_on_tables(&mut self, catalog: &Catalog) -> Option<Execution> {
        match self.finished.iter().position(|(checked, _)| *checked == TABLE_NAMES) {
            Some(index) => self.refusal(index),
            None => {
                self.running = Some(TABLE_NAMES);
                Some(Execution::Behind(Box::pin(catalog.router().catch_up_on_tables())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::StoreError;

    use super::*;

    #[test]
    fn commands_share_a_check_only_while_they_stay_in_its_group() {
        let [own, other] = [1, 2].map(|slot| Some(GroupSlot(slot)));
        // A `SELECT`, a command on the same group, one on another group, and one on local rows.
        for (uses_rows, group, is_shared) in
            [(false, None, true), (true, own, true), (true, other, false), (true, None, false)]
        {
            let mut freshness = Freshness::default();
            freshness.begin_command(true);
            freshness.enter(own);
            freshness.running = Some((own, false));
            freshness.caught_up(Ok(()));
            for (uses_rows, group) in [(true, own), (uses_rows, group), (true, own)] {
                freshness.begin_command(uses_rows);
                if group.is_some() {
                    freshness.enter(group);
                }
            }
            assert_eq!(freshness.finished.len(), usize::from(is_shared), "{uses_rows} {group:?}");
        }
    }

    #[test]
    fn only_a_missing_quorum_is_remembered_after_a_forwarded_command() {
        let no_quorum = TableError::from(StoreError::NoQuorum("n2 is down".to_owned()));
        let outage = ((Some(GroupSlot(1)), false), Err(no_quorum));
        let loading = TableError::Loading { table: "t".to_owned(), percent: 0 };
        let finished = vec![
            ((Some(GroupSlot(2)), false), Ok(())),
            outage.clone(),
            ((Some(GroupSlot(3)), false), Err(loading)),
        ];
        let mut freshness = Freshness { finished, ..Freshness::default() };
        freshness.keep_only_outages();
        assert_eq!(freshness.finished, [outage]);
    }
}
