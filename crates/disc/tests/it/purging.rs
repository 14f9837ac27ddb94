//! Purging keeps the segment from which the next startup replays.

use std::sync::Arc;

use mnemon_disc::{Durability, StreamId};

use crate::log::{append, filled, prepare, reopened};
use crate::script::open_log;

#[test]
fn a_fully_purged_log_reopens_after_further_writes() {
    let (disc, mut opened, _) = filled(&[vec![1; 10], vec![2; 10]]);
    let from = opened.log.next();
    opened.log.purge(StreamId::LOCAL, from).unwrap();
    opened.log.close();
    while opened.committer.step().unwrap() {}
    drop(opened);
    // Only control records follow the purge position, and later entries go into a new segment.
    for payload in [[3; 10], [4; 10]] {
        let (mut opened, _) = open_log(Arc::new(disc.clone()), from).unwrap();
        prepare(&mut opened);
        append(&opened.log, &payload, Durability::Commit).unwrap();
        opened.committer.step().unwrap();
        prepare(&mut opened);
    }
    let found: Vec<Vec<u8>> = reopened(&disc, from).unwrap().into_iter().map(|(_, bytes)| bytes).collect();
    assert_eq!(found, [[3; 10], [4; 10]]);
}

#[test]
fn the_first_replay_segment_is_kept_even_without_entries() {
    // Cover three cases: the local stream is purged, a Raft group's stream is purged, or the purge record is
    // lost.
    for purged in [Some(StreamId::LOCAL), StreamId::new(2), None] {
        let (disc, opened, _) = filled(&[vec![1; 10]]);
        let from = opened.log.next();
        drop(opened);
        let (mut opened, _) = open_log(Arc::new(disc.clone()), from).unwrap();
        prepare(&mut opened);
        match purged {
            Some(stream) => opened.log.purge(stream, from).unwrap(),
            None => drop(opened.log.truncate(StreamId::LOCAL, from, Durability::None).unwrap()),
        }
        opened.log.close();
        while opened.committer.step().unwrap() {}
        drop(opened);
        for payload in [[3; 10], [4; 10], [5; 10]] {
            let (mut opened, _) = open_log(Arc::new(disc.clone()), from).unwrap();
            prepare(&mut opened);
            append(&opened.log, &payload, Durability::Commit).unwrap();
            opened.committer.step().unwrap();
            prepare(&mut opened);
        }
        assert_eq!(reopened(&disc, from).unwrap().len(), 3, "{purged:?}");
    }
}
