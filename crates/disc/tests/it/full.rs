//! Tests with a disk that runs out of space, even despite preallocation, as copy-on-write file systems can.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::log::{LogEnvironment, Opened, open};
use mnemon_disc::testing::{Fate, Fault, FaultyDisc};
use mnemon_disc::time::SystemMonotonicClock;
use mnemon_disc::{Disc, DiscError, Durability, Headroom, Log, LogConfig, Position, StreamId};

use crate::script::{Entries, NODE, open_log};

const WAIT: Duration = Duration::from_secs(30);

fn append(log: &Log, payload: &[u8], durability: Durability) -> Result<Position, DiscError> {
    let reservation = log.reserve(payload.len(), Duration::ZERO)?;
    log.append(reservation, StreamId::LOCAL, payload, durability)
}

fn after_power_cut(disc: &FaultyDisc) -> Vec<Vec<u8>> {
    let (_, entries): (Opened, Entries) = open_log(Arc::new(disc.restart(Fate::Lost)), 1).unwrap();
    entries.into_iter().map(|(_, payload)| payload).collect()
}

#[test]
fn a_commit_interrupted_by_a_full_disc_completes_later() {
    // The entry spans two segments, and an earlier entry is waiting for the same sync.
    let (early, late) = (vec![1; 300], vec![2; 1500]);
    for step in 0.. {
        let disc = FaultyDisc::new();
        let (mut opened, _) = open_log(Arc::new(disc.clone()), 1).unwrap();
        while opened.preparer.step().unwrap() {}
        append(&opened.log, &early, Durability::None).unwrap();
        opened.committer.step().unwrap();
        while opened.preparer.step().unwrap() {}
        let position = append(&opened.log, &late, Durability::Commit).unwrap();
        let first = disc.steps() + step;
        // Make the committer's first three attempts fail with a full disk.
        disc.fail_at(first, Fault::Error(ErrorKind::StorageFull));
        let Err(cause) = opened.committer.step() else {
            assert!(step >= 5, "a commit over two segments takes only {step} steps");
            return;
        };
        for _ in 0..2 {
            assert!(cause.is_full(), "{cause}");
            disc.fail_at(disc.steps(), Fault::Error(ErrorKind::StorageFull));
            assert!(opened.committer.step().unwrap_err().is_full());
        }
        assert!(!opened.log.is_durable(position));
        let status = opened.log.status();
        assert!(status.no_space.is_some() && status.failure.is_none(), "{status:?}");
        let refused = append(&opened.log, b"more", Durability::Commit);
        assert!(matches!(refused, Err(DiscError::Full { .. })), "{refused:?}");

        assert!(opened.committer.step().unwrap());
        assert!(opened.log.is_durable(position) && opened.log.status().no_space.is_none());
        while opened.preparer.step().unwrap() {}
        append(&opened.log, b"more", Durability::Commit).unwrap();
        opened.committer.step().unwrap();
        assert_eq!(after_power_cut(&disc), [early.clone(), late.clone(), b"more".to_vec()], "step {step}");
    }
}

#[test]
fn a_sync_on_a_full_disc_completes_when_space_is_freed() {
    let disc = FaultyDisc::new();
    let place = LogEnvironment {
        disc: Arc::new(disc.clone()),
        node: NODE,
        monotonic_clock: Box::new(SystemMonotonicClock::new()),
        config: LogConfig { segment_bytes: 64 << 10, retry_ms: 1, ..LogConfig::default() },
    };
    let opened = open(place, 1, |_| Ok::<(), DiscError>(())).unwrap();
    let (log, workers, _) = opened.start().unwrap();
    let write = |payload: &[u8]| {
        let reservation = log.reserve(payload.len(), WAIT).unwrap();
        log.append(reservation, StreamId::LOCAL, payload, Durability::Commit).unwrap()
    };
    log.synced(write(b"before")).wait(WAIT).unwrap();
    let next = disc.steps();
    (next..next + 20).for_each(|step| disc.fail_at(step, Fault::Error(ErrorKind::StorageFull)));
    log.synced(write(b"meanwhile")).wait(WAIT).unwrap();
    assert!(disc.steps() > next + 20, "the disc was full");
    workers.close().unwrap();
    assert_eq!(after_power_cut(&disc), [b"before".to_vec(), b"meanwhile".to_vec()]);
}

#[test]
fn a_log_is_closed_on_a_disc_that_stays_full() {
    let disc = FaultyDisc::new();
    let (mut opened, _) = open_log(Arc::new(disc.clone()), 1).unwrap();
    while opened.preparer.step().unwrap() {}
    append(&opened.log, b"kept", Durability::Commit).unwrap();
    opened.committer.step().unwrap();
    let (log, workers, _) = opened.start().unwrap();
    let next = disc.steps();
    (next..next + 10_000).for_each(|step| disc.fail_at(step, Fault::Error(ErrorKind::StorageFull)));
    let position = append(&log, b"lost", Durability::Commit).unwrap();
    let synced = log.synced(position);
    let closed = workers.close();
    assert!(closed.is_err(), "it says that something is missing");
    let outcome = synced.wait(WAIT);
    assert!(matches!(outcome, Err(DiscError::OutcomeUnknown { .. })), "{outcome:?}");
    assert_eq!(after_power_cut(&disc), [b"kept".to_vec()]);
}

#[test]
fn headroom_remains_although_another_file_takes_the_space() {
    let disc = FaultyDisc::new();
    disc.set_capacity(Some(16_000));
    let file = Headroom::new(Arc::new(disc.clone())).create("checkpoint", 0).unwrap();
    disc.put("other", vec![0; 10_000]);
    let refused = (0..).find_map(|block| file.write_at(block * 100, &[1; 100]).err()).unwrap();
    assert_eq!((refused.kind(), disc.free_bytes()), (ErrorKind::StorageFull, Some(1_000)));
}
