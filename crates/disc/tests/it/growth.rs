//! Segments start small and grow as the log is written.

use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::log::{LogEnvironment, Opened, open};
use mnemon_disc::testing::{Fate, FaultyDisc};
use mnemon_disc::time::ManualMonotonicClock;
use mnemon_disc::{Disc, DiscError, Durability, LogConfig, Purpose, StreamId};

use crate::log::{append, prepare};
use crate::script::NODE;

const MIB: u64 = 1 << 20;
/// Ten entries of this size fit into 1 MiB.
const ENTRY_BYTES: usize = 100_000;

/// Opens a log with the default settings, and runs its preparer until it is idle or the disk is full.
fn start(disc: &FaultyDisc) -> Opened {
    let monotonic_clock = Box::new(ManualMonotonicClock::default());
    let config = LogConfig::default();
    let place = LogEnvironment { disc: Arc::new(disc.clone()), node: NODE, monotonic_clock, config };
    let mut opened = open(place, 1, |_| Ok::<(), DiscError>(())).unwrap();
    while let Ok(true) = opened.preparer.step() {}
    opened
}

fn write(opened: &mut Opened, entries: usize) -> Result<(), DiscError> {
    for _ in 0..entries {
        append(&opened.log, &vec![7; ENTRY_BYTES], Durability::Commit)?;
        opened.committer.step().unwrap();
        while let Ok(true) = opened.preparer.step() {}
    }
    Ok(())
}

/// The sizes of the files whose names start with `prefix`, oldest first.
fn sizes_mib(disc: &FaultyDisc, prefix: &str) -> Vec<u64> {
    let names = disc.names().into_iter().filter(|name| name.starts_with(prefix));
    names.map(|name| disc.open(&name).unwrap().len().unwrap() / MIB).collect()
}

#[test]
fn a_log_that_is_rarely_written_stays_small_across_restarts() {
    let disc = FaultyDisc::new();
    for starts in 1..=3 {
        write(&mut start(&disc), 1).unwrap();
        assert_eq!(sizes_mib(&disc, "log-"), vec![1; starts]);
        assert_eq!(sizes_mib(&disc, "spare-"), [1, 1]);
    }
}

#[test]
fn a_busy_log_grows_its_segments_and_keeps_their_size_after_a_crash() {
    let disc = FaultyDisc::new();
    write(&mut start(&disc), 55).unwrap();
    assert_eq!(sizes_mib(&disc, "log-"), [1, 1, 1, 2, 4]);
    assert_eq!(sizes_mib(&disc, "spare-"), [8, 16]);

    let disc = disc.restart(Fate::Lost);
    let mut opened = start(&disc);
    assert_eq!((opened.found.entries, opened.log.status().bytes), (55, 9 * MIB));
    write(&mut opened, 1).unwrap();
    assert_eq!(opened.log.status().bytes, 17 * MIB);
    assert_eq!(sizes_mib(&disc, "spare-"), [16, 16]);
}

#[test]
fn a_large_entry_in_a_new_log_waits_for_a_few_large_segments() {
    let disc = FaultyDisc::new();
    let mut opened = start(&disc);
    assert!(matches!(opened.log.try_reserve(20 << 20), Err(DiscError::Busy { .. })));
    prepare(&mut opened);
    assert!(opened.log.try_reserve(20 << 20).is_ok());
    assert_eq!(sizes_mib(&disc, "spare-"), [1, 1, 16, 16, 16]);
}

#[test]
fn the_largest_spare_is_reserved_for_deletions_on_a_full_disc() {
    let disc = FaultyDisc::new();
    let mut opened = start(&disc);
    write(&mut opened, 11).unwrap();
    assert_eq!(sizes_mib(&disc, "spare-"), [1, 2]);
    disc.set_capacity(Some(0));
    assert!(matches!(write(&mut opened, 100), Err(DiscError::Full { .. })));
    assert_eq!(sizes_mib(&disc, "spare-"), [2]);

    // The spare survives a crash.
    let disc = disc.restart(Fate::Kept);
    disc.set_capacity(Some(0));
    let mut opened = start(&disc);
    assert!(matches!(write(&mut opened, 1), Err(DiscError::Full { .. })));
    assert!(opened.log.reserve_for(Purpose::Delete, 3 << 19, Duration::ZERO).is_ok());
}

#[test]
fn a_small_segment_is_recycled_on_a_full_disc_and_does_not_replace_the_reserve() {
    let disc = FaultyDisc::new();
    let mut opened = start(&disc);
    write(&mut opened, 11).unwrap();
    disc.set_capacity(Some(0));
    assert!(matches!(write(&mut opened, 100), Err(DiscError::Full { .. })));

    opened.log.purge(StreamId::LOCAL, opened.log.next()).unwrap();
    while let Ok(true) = opened.preparer.step() {}
    write(&mut opened, 1).unwrap();
    assert!(matches!(write(&mut opened, 100), Err(DiscError::Full { .. })));
    assert_eq!(sizes_mib(&disc, "spare-"), [2]);
}
