//! The final check of an import: every database has as many keys as its source, or the difference has a stated reason.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sink::Sink;
use crate::error::CliError;
use crate::output::{note, print, table};

/// The delay before differing counts are taken again. Replicas of an eventually consistent database may lag.
const RECOUNT_AFTER: Duration = Duration::from_secs(1);

/// The number of keys by database.
pub(super) type Sizes = BTreeMap<u64, u64>;

/// The key counts of one database, at the source and on the Mnemon node.
struct Count {
    source_count: u64,
    /// The count on the Mnemon node; `None` if the node could not provide it.
    target_count: Option<u64>,
    /// An upper bound on the keys that have expired on the Mnemon node but are still counted at the source.
    expired: u64,
    /// An upper bound on the node's keys that did not come from this import.
    foreign: u64,
}

impl Count {
    fn is_equal(&self) -> bool {
        self.target_count.unwrap_or(0) == self.source_count
    }

    /// Why the source's count and the node's count differ, if the reason is known.
    fn reason(&self) -> Option<&'static str> {
        let target_count = self.target_count?;
        if target_count < self.source_count {
            (self.source_count - target_count <= self.expired)
                .then_some("some keys have expired on the Mnemon node")
        } else {
            (target_count - self.source_count <= self.foreign)
                .then_some("the node also has keys from other sources")
        }
    }

    fn is_unexplained(&self) -> bool {
        !self.is_equal() && self.reason().is_none()
    }
}

fn count(sink: &mut Sink, source_count: &Sizes, is_shard: bool) -> Result<Vec<(String, Count)>, CliError> {
    let target_count = sink.sizes()?;
    let mut databases: Vec<u64> = source_count.keys().chain(target_count.keys()).copied().collect();
    databases.sort_unstable();
    databases.dedup();
    let count = |database: u64| Count {
        source_count: source_count.get(&database).copied().unwrap_or(0),
        target_count: target_count.get(&database).copied(),
        expired: sink.expired(database),
        // Other shards of the Redis Cluster may be imported concurrently, so any number of extra keys is possible.
        foreign: if is_shard { u64::MAX } else { sink.keys_before(database) },
    };
    let counts = databases.into_iter().map(|database| (format!("db{database}"), count(database)));
    Ok(counts.filter(|(_, count)| count.source_count > 0 || count.target_count != Some(0)).collect())
}

/// Compares the node's databases with the sizes at the source, and prints both.
///
/// # Errors
/// `Lost`; `Refused` if anything was left out, or if a difference has no reason.
pub(super) fn report(sink: &mut Sink, source_count: &Sizes, is_shard: bool) -> Result<(), CliError> {
    let mut counts = count(sink, source_count, is_shard)?;
    if counts.iter().any(|(_, count)| count.is_unexplained()) {
        std::thread::park_timeout(RECOUNT_AFTER);
        counts = count(sink, source_count, is_shard)?;
    }
    let rows = counts.iter().map(|(name, count)| {
        let target_count =
            count.target_count.map_or_else(|| "unknown".to_owned(), |target_count| target_count.to_string());
        vec![name.clone(), count.source_count.to_string(), target_count]
    });
    print(&table(&["database", "source keys", "imported keys"], rows));
    sink.check_skipped()?;
    let mut unexplained = Vec::new();
    for (name, count) in counts.iter().filter(|(_, count)| !count.is_equal()) {
        match count.reason() {
            Some(reason) => note(&format!("the counts of {name} differ because {reason}")),
            None => unexplained.push(name.as_str()),
        }
    }
    if unexplained.is_empty() {
        return Ok(());
    }
    Err(CliError::Refused(format!(
        "the key counts of {} differ between Redis and Mnemon. The node may have evicted keys, or another client may have written to it. \
         Empty these databases and import again",
        unexplained.join(", ")
    )))
}

/// Parses the keyspace section of `INFO`.
pub(super) fn sizes_of(info: &str) -> Sizes {
    let size = |line: &str| {
        let (database, facts) = line.strip_prefix("db")?.split_once(":keys=")?;
        Some((database.parse().ok()?, facts.split(',').next()?.trim().parse().ok()?))
    };
    info.lines().filter_map(size).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed_from_info() {
        let text = "# Keyspace\r\ndb0:keys=12,expires=1,avg_ttl=0\r\ndb3:keys=4\r\n";
        assert_eq!(sizes_of(text), [(0, 12), (3, 4)].into());
    }

    #[test]
    fn a_difference_beyond_expired_or_foreign_keys_is_unexplained() {
        let is_unexplained =
            |target_count| Count { source_count: 10, target_count, expired: 2, foreign: 3 }.is_unexplained();
        assert_eq!([7, 8, 10, 13, 14].map(Some).map(is_unexplained), [true, false, false, false, true]);
        assert!(is_unexplained(None));
    }
}
