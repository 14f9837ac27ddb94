//! Callers that write their own entries to the operating system.

use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use mnemon_disc::log::Opened;
use mnemon_disc::testing::{Fate, Fault, FaultyDisc};
use mnemon_disc::{DiscError, Durability, Synced};

use crate::log::{append, filled};
use crate::script::open_log;

fn written(opened: &Opened, payload: &[u8]) -> Synced {
    opened.log.written(append(&opened.log, payload, Durability::None).unwrap())
}

fn poll(written: &mut Synced) -> Poll<Result<(), DiscError>> {
    std::pin::Pin::new(written).poll(&mut Context::from_waker(Waker::noop()))
}

fn recovered(disc: &FaultyDisc, fate: Fate) -> Vec<Vec<u8>> {
    open_log(Arc::new(disc.restart(fate)), 1).unwrap().1.into_iter().map(|(_, payload)| payload).collect()
}

#[test]
fn the_callers_of_one_round_share_one_write_that_the_committer_does_not_repeat() {
    let (disc, mut opened, _) = filled(&[b"first".to_vec()]);
    let before = disc.steps();
    let mut round = Vec::new();
    for number in 0..5 {
        round.push(written(&opened, &[number]));
        assert!(poll(round.last_mut().unwrap()).is_pending());
    }
    assert!(round.iter_mut().all(|written| matches!(poll(written), Poll::Ready(Ok(())))));
    assert_eq!((recovered(&disc, Fate::Kept).len(), recovered(&disc, Fate::Lost).len()), (6, 1));
    opened.committer.step().unwrap();
    assert_eq!(disc.steps(), before + 1);
}

#[test]
fn a_new_segment_is_left_to_the_committer() {
    let (disc, mut opened, _) = filled(&[vec![1; 700]]);
    crate::log::prepare(&mut opened);
    let mut waiting = written(&opened, &[2; 700]);
    assert!(poll(&mut waiting).is_pending() && poll(&mut waiting).is_pending());
    opened.committer.step().unwrap();
    assert!(matches!(poll(&mut waiting), Poll::Ready(Ok(()))));
    written(&opened, b"last").wait(Duration::ZERO).unwrap();
    assert_eq!(recovered(&disc, Fate::Kept), [vec![1; 700], vec![2; 700], b"last".to_vec()]);
}

#[test]
fn the_committer_repeats_a_failed_write_and_reports_its_own_failure() {
    let (disc, mut opened, _) = filled(&[b"first".to_vec()]);
    for (faults, is_kept) in [(1, true), (2, false)] {
        (0..faults).for_each(|later| disc.fail_at(disc.steps() + later, Fault::Error(ErrorKind::Other)));
        let mut waiting = written(&opened, b"entry");
        assert!(poll(&mut waiting).is_pending() && poll(&mut waiting).is_pending());
        assert_eq!(opened.committer.step().is_ok(), is_kept);
        assert_eq!(poll(&mut waiting).map(|outcome| outcome.is_ok()), Poll::Ready(is_kept));
    }
    assert_eq!(recovered(&disc, Fate::Kept), [b"first", b"entry"]);
}

#[test]
fn a_write_during_an_unfinished_sync_leaves_a_valid_log_and_is_synced_later() {
    let (disc, mut opened, _) = filled(&[b"first".to_vec()]);
    written(&opened, &[2; 600]).wait(Duration::ZERO).unwrap();
    append(&opened.log, b"third", Durability::Commit).unwrap();
    // The sync after the committer's write finds the disk full.
    let last = append(&opened.log, b"fourth", Durability::None).unwrap();
    disc.fail_at(disc.steps() + 1, Fault::Error(ErrorKind::StorageFull));
    let reservation = opened.log.reserve(5, Duration::ZERO).unwrap();
    assert!(opened.committer.step().unwrap_err().is_full());
    opened.log.written(last).wait(Duration::ZERO).unwrap();
    let fifth = opened.log.append(reservation, mnemon_disc::StreamId::LOCAL, b"fifth", Durability::Commit);
    opened.log.written(fifth.unwrap()).wait(Duration::ZERO).unwrap();
    for seed in 0..8 {
        assert_eq!(recovered(&disc, Fate::Torn(seed))[0], b"first");
    }
    // The second attempt discards the fifth entry's write too.
    disc.fail_at(disc.steps() + 1, Fault::Error(ErrorKind::StorageFull));
    assert!(opened.committer.step().unwrap_err().is_full());
    while opened.committer.step().unwrap() {}
    assert_eq!(recovered(&disc, Fate::Lost).len(), 5);
}

#[test]
fn a_stall_fails_waits_with_a_deadline_and_refuses_entries_until_the_committer_continues() {
    let (disc, mut opened, _) = filled(&[b"first".to_vec()]);
    let position = append(&opened.log, b"unknown", Durability::Commit).unwrap();
    let (mut limited, mut patient) =
        (opened.log.synced(position).with_deadline(), opened.log.synced(position));
    for _ in 0..mnemon_disc::STALL_INTERVALS {
        assert!(!opened.log.check_stall() && poll(&mut limited).is_pending());
    }
    assert!(opened.log.check_stall());
    assert!(matches!(poll(&mut limited), Poll::Ready(Err(DiscError::Timeout { .. }))));
    assert!(matches!(append(&opened.log, b"refused", Durability::Commit), Err(DiscError::Stalled)));
    assert!(poll(&mut patient).is_pending());
    opened.committer.step().unwrap();
    assert!(matches!(poll(&mut patient), Poll::Ready(Ok(()))));
    append(&opened.log, b"accepted", Durability::Commit).unwrap();
    opened.committer.step().unwrap();
    assert_eq!(recovered(&disc, Fate::Lost), [&b"first"[..], b"unknown", b"accepted"]);
}
