//! `WATCH`: records key versions, which `EXEC` requires to be unchanged.
//!
//! An absent key has no version, so the commit clock is used to detect that it was created and deleted again.
//! That check can run just before the commit instead of inside it, because a key that has changed since
//! `WATCH` never counts as unchanged again.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use mnemon_store::{Check, TableId};
use mnemon_table::{Table, TableError, database_number, partition_number};

use super::routed::RoutedWatches;
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::error_reply;
use crate::executor::{Execution, Executor};
use crate::host::Host;
use crate::protocol::{Args, Reply};
use crate::routing::{Tokens, watched_key};

/// Maximum number of keys that one client may watch.
const MAX_WATCHED: usize = 1 << 20;

/// The state of a key when it was watched.
#[derive(Debug)]
struct Watch {
    table: Arc<Table>,
    /// The version of the key's row, or 0 if the key was absent.
    version: u64,
    /// The commit clock of the database's last `SWAPDB`. As in Redis, a swap counts as a change to a key that
    /// existed.
    swapped: u64,
    /// The commit clock before the key was read.
    clock: u64,
}

impl Watch {
    fn token(&self, table: TableId) -> Vec<u8> {
        [table.0.into(), self.version, self.clock].map(u64::to_le_bytes).concat()
    }
}

/// The keys that a transaction depends on.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    keys: HashMap<(TableId, Box<[u8]>), Watch>,
    /// The keys watched in remote or partitioned databases. The methods in this file do not check them.
    pub(super) routed: Option<Box<RoutedWatches>>,
}

impl Watches {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The tokens of all watched keys, including the routed ones.
    ///
    /// # Errors
    /// The reply to `EXEC` if a key is watched in a table that is not a database.
    pub(super) fn tokens(&self) -> Result<Tokens, Answer> {
        let mut tokens = self.routed.as_ref().map(|routed| routed.tokens.lock().clone()).unwrap_or_default();
        for ((table, key), watch) in &self.keys {
            let name = watch.table.name();
            let number = database_number(&name).or_else(|| Some(partition_number(&name)?.0));
            let number = number.ok_or_else(|| Answer::refused(&TableError::CrossGroup(name)))?;
            tokens.insert((number, key.to_vec()), watch.token(*table));
        }
        Ok(tokens)
    }

    /// Whether a key that was absent has existed since it was watched.
    pub(super) fn absent_key_was_created(&self, host: &Host) -> bool {
        let created = self.keys.iter().find(|((_, key), watch)| {
            watch.version == 0 && watch.table.here().is_none_or(|rows| rows.may_have_been(key, watch.clock))
        });
        created
            .inspect(|((table, key), _)| host.catalog.diagnostics.record_conflict(*table, Some(key)))
            .is_some()
    }

    /// Whether all watched keys are unchanged.
    pub(super) async fn hold(&self, host: &Host) -> bool {
        self.is_empty() || host.catalog.submit(self.checks().collect(), Vec::new()).applied().await.is_ok()
    }

    /// Whether a watched key of a local database has changed. For other databases, only a commit can show that.
    pub(super) fn have_changed_here(&self, host: &Host) -> bool {
        let is_local = !self.is_empty() && self.keys.values().all(|watch| watch.table.answers_at_once());
        is_local
            && matches!(
                host.catalog.submit(self.checks().collect(), Vec::new()).ready(),
                Some(Err(TableError::Conflict))
            )
    }

    /// The commit conditions that all watched keys are unchanged.
    pub(super) fn checks(&self) -> impl Iterator<Item = Check<'_>> {
        self.keys.iter().flat_map(|((table, key), watch)| {
            let there = (watch.version != 0).then_some(watch.swapped);
            let swapped = there.map(|clock| Check::Swapped { table: *table, clock });
            let key = Check::Key { table: *table, key: Cow::Borrowed(key), version: watch.version };
            swapped.into_iter().chain([key])
        })
    }

    /// `WATCH key [key ...]`. A router sends a token after each key, and receives the tokens of the watched versions.
    pub(crate) fn watch(&mut self, executor: &mut Executor, args: Args<'_>) -> Execution {
        if executor.database.schema().is_eventual() {
            return Execution::Done(error_reply::from_table_error(&TableError::eventual(
                &executor.database.name(),
            )));
        }
        if self.count().saturating_add(args.len()) > MAX_WATCHED {
            let text = "TOOLARGE the limit of 1048576 watched keys per client is reached; watch fewer keys";
            return Execution::Done(Answer::error(text));
        }
        let has_tokens = executor.serves_node();
        if !has_tokens && let Some(routed) = self.watch_routed(executor, args) {
            return routed;
        }
        let (database, indexes) = (&executor.database, (1..args.len()).step_by(1 + usize::from(has_tokens)));
        // Otherwise a write from before this command could fail the transaction.
        let keys = || indexes.clone().map(|index| args.get(index)).collect();
        if let Some(behind) = executor.freshness.await_rows(database, keys) {
            return behind;
        }
        if has_tokens {
            let watch =
                |index| Reply::Bulk(self.watch_as_of(database, arg(args, index), arg(args, index + 1)));
            return Execution::Done(Reply::Array(indexes.map(watch).collect()).into());
        }
        for index in indexes {
            self.watch_of(database, arg(args, index));
        }
        Execution::Done(Answer::OK)
    }

    /// A key that is watched already keeps its first version.
    fn watch_of(&mut self, database: &Arc<Table>, key: &[u8]) -> &mut Watch {
        self.keys.entry((database.id(), key.into())).or_insert_with(|| {
            let table = database.clone();
            // Without a replica the key counts as created, which aborts the transaction.
            let (clock, swapped, row) = table
                .here()
                .map_or((0, 0, None), |rows| (rows.clock(), rows.swapped(), rows.get(key).ok().flatten()));
            let version = row.map_or(0, |row| row.read_version());
            Watch { table, version, swapped, clock }
        })
    }

    /// Watches a key at the version recorded in `token`, which may come from any replica. An
    /// empty token means the current version. Returns the token for the watched version.
    fn watch_as_of(&mut self, database: &Arc<Table>, key: &[u8], token: &[u8]) -> Vec<u8> {
        let watch = self.watch_of(database, key);
        match watched_key(key, token) {
            _ if token.is_empty() => {}
            Some(of) if of.table == watch.table.id() => (watch.version, watch.clock) = (of.version, of.clock),
            // The database or partition has moved to another group, where rows have other versions: the key counts as changed.
            _ => watch.version = u64::MAX,
        }
        watch.token(watch.table.id())
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.routed = None;
    }

    pub(crate) fn count(&self) -> usize {
        self.keys.len() + self.routed.as_ref().map_or(0, |watches| watches.tokens.lock().len())
    }
}
