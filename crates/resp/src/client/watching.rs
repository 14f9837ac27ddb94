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

use crate::answer::Answer;
use crate::client::Client;
use crate::client::routed_exec::RoutedWatches;
use crate::host::Host;
use crate::routing::{Tokens, watched_key};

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

/// A client's watched keys.
#[derive(Debug, Default)]
pub(super) struct Watches {
    keys: HashMap<(TableId, Box<[u8]>), Watch>,
    /// The keys watched in remote or partitioned databases. The methods of `Watches` do not check them.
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
}

impl Client {
    /// Watches a key of the selected database. A key that is watched already keeps its first version.
    pub(crate) fn watch(&mut self, key: &[u8]) {
        self.watch_of(key);
    }

    fn watch_of(&mut self, key: &[u8]) -> &mut Watch {
        self.watches.keys.entry((self.database.id(), key.into())).or_insert_with(|| {
            let table = self.database.clone();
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
    pub(super) fn watch_as_of(&mut self, key: &[u8], token: &[u8]) -> Vec<u8> {
        let watch = self.watch_of(key);
        match watched_key(key, token) {
            _ if token.is_empty() => {}
            Some(of) if of.table == watch.table.id() => (watch.version, watch.clock) = (of.version, of.clock),
            // The database or partition has moved to another group, where rows have other versions: the key counts as changed.
            _ => watch.version = u64::MAX,
        }
        watch.token(watch.table.id())
    }

    pub(crate) fn unwatch(&mut self) {
        self.watches.keys.clear();
        self.watches.routed = None;
    }

    pub(crate) fn watched(&self) -> usize {
        self.watches.keys.len()
            + self.watches.routed.as_ref().map_or(0, |watches| watches.tokens.lock().len())
    }
}
