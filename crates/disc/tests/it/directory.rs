//! The data directory: ownership, exclusive use, and consistency in every state.

use std::sync::Arc;

use mnemon_disc::checkpoint::CheckpointOptions;
use mnemon_disc::testing::{Fate, Fault, FaultyDisc};
use mnemon_disc::time::ManualMonotonicClock;
use mnemon_disc::{
    CheckpointRef, DataDirectory, DirectoryReport, Disc, DiscError, Durability, FileKind, StreamId,
};

use crate::script::small;

const RANDOM: fn() -> [u8; 16] = || [0x5a; 16];

/// Appends one entry per number and records the last one acknowledged. After every third entry, writes a
/// checkpoint of all entries so far.
fn fill(disc: &FaultyDisc, numbers: u8, acknowledged: &mut u8) -> Result<(), DiscError> {
    let mut directory = DataDirectory::on(Arc::new(disc.clone()), RANDOM)?;
    let monotonic_clock = Box::new(ManualMonotonicClock::default());
    let mut opened = directory.open_log(small(), monotonic_clock, |_| Ok::<(), DiscError>(()))?;
    for number in 1..=numbers {
        while opened.preparer.step()? {}
        let reservation = opened.log.try_reserve(200)?;
        opened.log.append(reservation, StreamId::LOCAL, &[number; 200], Durability::Commit)?;
        opened.committer.step()?;
        *acknowledged = number;
        if number % 3 == 0 {
            let from = opened.log.next();
            let published = checkpoint(&mut directory, number, from);
            if published.is_ok() {
                opened.log.purge(StreamId::LOCAL, from)?;
            } else if disc.is_stopped() {
                break;
            }
        }
    }
    Ok(())
}

fn checkpoint(directory: &mut DataDirectory, number: u8, from: u64) -> Result<(), DiscError> {
    let clock = u64::from(number);
    let mut writer = directory.write_checkpoint(1, clock, Vec::new(), CheckpointOptions::default())?;
    for entry in 1..=number {
        writer.push(&[entry; 200])?;
    }
    let written = writer.finish()?;
    let of = CheckpointRef { table: 1, clock, entries: written.entries, bytes: written.bytes };
    directory.publish(from, vec![of], b"schemas".to_vec())
}

/// Returns the numbers that a node would recover from the checkpoint and the log after it.
fn recover(disc: &FaultyDisc) -> Result<Vec<u8>, DiscError> {
    let directory = DataDirectory::on(Arc::new(disc.clone()), RANDOM)?;
    let mut numbers = Vec::new();
    for of in directory.manifest().checkpoints.clone() {
        let checkpoint = directory.checkpoint(&of)?;
        for block in 0..checkpoint.blocks() {
            numbers.extend(checkpoint.read_block(block)?.entries().map(|entry| entry[0]));
        }
    }
    directory.open_log(small(), Box::new(ManualMonotonicClock::default()), |record| {
        if let mnemon_disc::log::Content::Entry(bytes) = record.content {
            numbers.push(bytes[0]);
        }
        Ok::<(), DiscError>(())
    })?;
    Ok(numbers)
}

#[test]
fn the_directory_recovers_from_power_loss_at_any_step() {
    let disc = FaultyDisc::new();
    let mut all = 0;
    fill(&disc, 14, &mut all).unwrap();
    let steps = disc.steps();
    assert!(all == 14 && steps > 80, "{steps}");
    for step in 0..steps {
        let disc = FaultyDisc::new();
        disc.fail_at(step, Fault::Stop);
        let mut acknowledged = 0;
        fill(&disc, 14, &mut acknowledged).ok();
        for fate in [Fate::Lost, Fate::Kept, Fate::Torn(1), Fate::Torn(2), Fate::Torn(3)] {
            let after = disc.restart(fate);
            let when = format!("stop at {step}, {fate:?}");
            let directory_report = DirectoryReport::of(&after).unwrap();
            assert!(directory_report.is_intact(), "{when}:\n{directory_report}");
            let numbers = recover(&after).unwrap_or_else(|cause| panic!("{when}: {cause}"));
            assert!(numbers.iter().copied().eq(1..=numbers.len() as u8), "{when}: {numbers:?}");
            assert!(numbers.len() >= usize::from(acknowledged), "{when}: {numbers:?}");
            let drafts = after.names().into_iter().filter(|name| name.ends_with(".draft")).count();
            assert_eq!(drafts, 0, "{when}: what was half is removed");
        }
    }
}

#[test]
fn every_flipped_byte_is_reported_or_harmless() {
    let disc = FaultyDisc::new();
    fill(&disc, 11, &mut 0).unwrap();
    let whole = recover(&disc).unwrap();
    assert_eq!(whole.len(), 11);
    for name in disc.names() {
        let bytes = disc.bytes(&name).unwrap();
        for place in 0..bytes.len() {
            let copy = disc.copy();
            let mut flipped = bytes.clone();
            flipped[place] ^= 4;
            copy.put(&name, flipped);
            match recover(&copy) {
                // Without a clean shutdown, damage to the last entry looks like a torn write.
                Ok(numbers) if is_in_last_entry(&disc, &name, place) => assert_eq!(numbers, whole[..10]),
                Ok(numbers) => assert_eq!(numbers, whole, "{name}:{place}"),
                Err(cause) => {
                    let message = cause.to_string();
                    assert!(message.contains(&name), "{name}:{place}: {message}");
                    let directory_report = DirectoryReport::of(&copy).unwrap();
                    assert!(
                        directory_report
                            .files
                            .iter()
                            .any(|file| file.file == name && !file.damage.is_empty()),
                        "{directory_report}"
                    );
                }
            }
            if name == "node" || name.starts_with("manifest-") || name.starts_with("table-") {
                assert!(!DirectoryReport::of(&copy).unwrap().is_intact(), "{name}:{place}");
            }
        }
    }
}

/// Whether this is a byte of the entry that was appended last.
fn is_in_last_entry(disc: &FaultyDisc, name: &str, place: usize) -> bool {
    let last = disc.names().into_iter().rfind(|name| name.starts_with("log-")).unwrap();
    let used = disc.bytes(&last).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    name == last && (used - 227..=used).contains(&place)
}

#[test]
fn every_missing_required_file_is_reported() {
    let disc = FaultyDisc::new();
    fill(&disc, 11, &mut 0).unwrap();
    for gone in disc.names() {
        let copy = FaultyDisc::new();
        for name in disc.names().into_iter().filter(|name| *name != gone) {
            copy.put(&name, disc.bytes(&name).unwrap());
        }
        let found = recover(&copy);
        if gone.starts_with("spare-") || gone == "has-log" {
            assert_eq!(found.unwrap().len(), 11);
        } else {
            assert!(found.as_ref().is_err_and(DiscError::is_damage), "{gone}: {found:?}");
        }
    }
}

const FIRST_SEGMENT: &str = "log-0000000000000001.seg";

#[test]
fn losing_the_only_segment_before_the_first_checkpoint_is_reported() {
    let whole = FaultyDisc::new();
    fill(&whole, 1, &mut 0).unwrap();
    // The loss must also be detected if a crash interrupted the creation of the directory.
    for step in 0..=whole.steps() {
        let crashed = FaultyDisc::new();
        crashed.fail_at(step, Fault::Stop);
        fill(&crashed, 1, &mut 0).ok();
        for fate in [Fate::Lost, Fate::Kept] {
            let disc = crashed.restart(fate);
            if recover(&disc).unwrap().is_empty() {
                fill(&disc, 1, &mut 0).unwrap();
            }
            disc.remove(FIRST_SEGMENT).unwrap();
            let found = recover(&disc);
            let is_named = matches!(&found, Err(DiscError::Missing { file, .. }) if file == FIRST_SEGMENT);
            assert!(is_named, "stop at {step}, {fate:?}: {found:?}");
            let report = DirectoryReport::of(&disc).unwrap();
            assert!(!report.is_intact() && report.to_string().contains(FIRST_SEGMENT), "{report}");
        }
    }
}

#[test]
fn the_report_shows_what_is_intact_in_a_damaged_table() {
    let disc = FaultyDisc::new();
    let directory = DataDirectory::on(Arc::new(disc.clone()), RANDOM).unwrap();
    let options = CheckpointOptions { block_bytes: 1 << 10, compress: false, ..CheckpointOptions::default() };
    let mut writer = directory.write_checkpoint(9, 1, Vec::new(), options).unwrap();
    for number in 0..100_u8 {
        writer.push(&[number; 100]).unwrap();
    }
    let name = writer.finish().unwrap().file;
    let mut bytes = disc.bytes(&name).unwrap();
    bytes[3000] ^= 1;
    disc.put(&name, bytes);
    let directory_report = DirectoryReport::of(&disc).unwrap();
    let file =
        directory_report.files.iter().find(|file| file.kind == FileKind::Checkpoint { table: 9 }).unwrap();
    assert_eq!((file.entries, file.damage.len()), (90, 1));
    assert!(directory_report.to_string().contains("90 entries can be read"), "{directory_report}");
}

#[test]
fn an_older_manifest_serves_when_the_newest_is_damaged_and_the_log_reaches_back() {
    let disc = FaultyDisc::new();
    let mut directory = DataDirectory::on(Arc::new(disc.clone()), RANDOM).unwrap();
    let monotonic_clock = || Box::new(ManualMonotonicClock::default());
    let mut opened = directory.open_log(small(), monotonic_clock(), |_| Ok::<(), DiscError>(())).unwrap();
    checkpoint(&mut directory, 1, 1).unwrap();
    let old: Vec<_> = disc.names().into_iter().map(|name| (disc.bytes(&name).unwrap(), name)).collect();
    while opened.preparer.step().unwrap() {}
    let reservation = opened.log.try_reserve(1).unwrap();
    opened.log.append(reservation, StreamId::LOCAL, &[2], Durability::Commit).unwrap();
    opened.committer.step().unwrap();
    checkpoint(&mut directory, 2, opened.log.next()).unwrap();
    // Simulate a power failure before the old files were removed.
    for (bytes, name) in old.into_iter().filter(|(_, name)| !name.starts_with("spare-")) {
        disc.put(&name, bytes);
    }
    let newest = disc.names().into_iter().rfind(|name| name.starts_with("manifest-")).unwrap();
    let mut bytes = disc.bytes(&newest).unwrap();
    bytes[40] ^= 1;
    disc.put(&newest, bytes);
    let directory = DataDirectory::on(Arc::new(disc.clone()), RANDOM).unwrap();
    assert_eq!((directory.manifest().generation, directory.damaged().len()), (1, 1));
    assert!(disc.names().contains(&newest), "kept for anyone who repairs it");
    assert_eq!(recover(&disc).unwrap(), [1, 2]);
}

#[test]
fn a_directory_is_used_once_at_a_time() {
    let path = std::env::temp_dir().join(format!("mnemon-disc-lock-{}", std::process::id()));
    let first = DataDirectory::open(&path, RANDOM).unwrap();
    let second = DataDirectory::open(&path, RANDOM);
    assert!(matches!(&second, Err(DiscError::Locked(found)) if *found == path), "{second:?}");
    let node = first.node();
    drop(first);
    let again = DataDirectory::open(&path, || [1; 16]).unwrap();
    assert_eq!(again.node(), node, "a directory keeps its UUID");
    drop(again);
    std::fs::remove_dir_all(&path).unwrap();
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    let disc = FaultyDisc::new();
    drop(DataDirectory::on(Arc::new(disc.clone()), RANDOM).unwrap());
    let mut bytes = disc.bytes("node").unwrap();
    bytes[8] = 200;
    let checksum = crc32c::crc32c(&bytes[..28]).to_le_bytes();
    bytes[28..].copy_from_slice(&checksum);
    disc.put("node", bytes);
    let refused = DataDirectory::on(Arc::new(disc), RANDOM).unwrap_err();
    assert!(matches!(refused, DiscError::UnknownFormat { found: 200, .. }), "{refused}");
}

#[test]
fn a_checkpoint_keeps_the_temporary_file_of_a_concurrent_writer() {
    let disc = FaultyDisc::new();
    let mut directory = DataDirectory::on(Arc::new(disc.clone()), RANDOM).unwrap();
    disc.create("marker.draft", 0).unwrap();
    checkpoint(&mut directory, 1, 1).unwrap();
    disc.rename("marker.draft", "marker").unwrap();
}

#[test]
fn a_missing_or_older_manifest_is_reported_and_costs_no_file() {
    let old = FaultyDisc::new();
    fill(&old, 4, &mut 0).unwrap();
    let older = old.names().into_iter().find(|name| name.starts_with("manifest-")).unwrap();
    // The shortest log still has its first segment.
    for (entries, has_older) in [(4, false), (7, true), (11, false), (11, true)] {
        let disc = FaultyDisc::new();
        fill(&disc, entries, &mut 0).unwrap();
        let current = disc.names().into_iter().find(|name| name.starts_with("manifest-")).unwrap();
        let bytes = disc.bytes(&current).unwrap();
        disc.remove(&current).unwrap();
        if has_older {
            disc.put(&older, old.bytes(&older).unwrap());
        }
        let (names, steps) = (disc.names(), disc.steps());
        let opened =
            DataDirectory::on(Arc::new(disc.clone()), RANDOM).and_then(|directory| {
                directory
                    .open_log(small(), Box::new(ManualMonotonicClock::default()), |_| Ok::<(), DiscError>(()))
            });
        let refused = opened.unwrap_err().to_string();
        assert!(refused.starts_with("the current manifest is missing"), "{entries}: {refused}");
        assert_eq!((disc.names(), disc.steps()), (names, steps));
        let report = DirectoryReport::of(&disc).unwrap();
        assert!(!report.is_intact() && report.to_string().contains("the current manifest"), "{report}");
        disc.put(&current, bytes);
        assert_eq!(recover(&disc).unwrap().len(), usize::from(entries));
    }
}
