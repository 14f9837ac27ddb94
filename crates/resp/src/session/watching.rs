//! `WATCH`: the versions that keys had, which `EXEC` requires them to have still.
//!
//! An absent key has no version, so one that was made and removed again is found by the clock. That is looked at just
//! before the commit: what it is to tell, that somebody was there since `WATCH`, cannot be taken back.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use mnemon_store::{Check, TableId};
use mnemon_table::Table;

use crate::host::Host;
use crate::session::Session;
use crate::session::partition_watches::PartitionWatches;

/// A key as it was.
#[derive(Debug)]
struct Watch {
    table: Arc<Table>,
    /// Its row's version; 0: absent.
    version: u64,
    /// When the database was last exchanged with another one. A key that was there counts as changed then, in Redis too.
    swapped: u64,
    /// The commit clock before the key was looked at.
    clock: u64,
}

/// Keys as they were.
#[derive(Debug, Default)]
pub(super) struct Watches {
    keys: HashMap<(TableId, Box<[u8]>), Watch>,
    /// Those of a partitioned database, which the methods here leave out.
    pub(super) in_partition: Option<Box<PartitionWatches>>,
}

impl Watches {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether an absent key was there in between.
    pub(super) fn came_and_went(&self) -> bool {
        let mut watches = self.keys.iter();
        watches.any(|((_, key), watch)| watch.version == 0 && watch.table.may_have_been(key, watch.clock))
    }

    /// Whether all is as it was.
    pub(super) async fn hold(&self, host: &Host) -> bool {
        self.is_empty() || host.catalog.submit(self.checks().collect(), Vec::new()).applied().await.is_ok()
    }

    /// That all is as it was.
    pub(super) fn checks(&self) -> impl Iterator<Item = Check<'_>> {
        self.keys.iter().flat_map(|((table, key), watch)| {
            let there = (watch.version != 0).then_some(watch.swapped);
            let swapped = there.map(|clock| Check::Swapped { table: *table, clock });
            let key = Check::Key { table: *table, key: Cow::Borrowed(key), version: watch.version };
            swapped.into_iter().chain([key])
        })
    }
}

impl Session {
    /// Watches a key of the selected database. A key that is watched already keeps its first version.
    pub(crate) fn watch(&mut self, key: &[u8]) {
        self.watch_of(key);
    }

    fn watch_of(&mut self, key: &[u8]) -> &mut Watch {
        self.watches.keys.entry((self.database.id(), key.into())).or_insert_with(|| {
            let table = self.database.clone();
            let (clock, swapped) = (table.clock(), table.swapped());
            let version = table.get(key).map_or(0, |row| row.version());
            Watch { table, version, swapped, clock }
        })
    }

    /// Watches a key as it was when any copy of its partition gave this token; with an empty one, as it is now. Gives its token.
    pub(super) fn watch_as_of(&mut self, key: &[u8], token: &[u8]) -> Vec<u8> {
        let watch = self.watch_of(key);
        let table = u64::from(watch.table.id().0).to_le_bytes();
        match token.as_chunks().0 {
            [] => {}
            [of, version, clock] if *of == table => {
                (watch.version, watch.clock) = (u64::from_le_bytes(*version), u64::from_le_bytes(*clock));
            }
            // The partition has moved to another group, where rows have other versions: the key counts as changed.
            _ => watch.version = u64::MAX,
        }
        [table, watch.version.to_le_bytes(), watch.clock.to_le_bytes()].concat()
    }

    pub(crate) fn unwatch(&mut self) {
        self.watches.keys.clear();
        self.watches.in_partition = None;
    }

    pub(crate) fn watched(&self) -> usize {
        self.watches.keys.len() + self.watches.in_partition.as_ref().map_or(0, |watches| watches.len())
    }
}
