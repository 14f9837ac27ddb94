//! Drives a log with a script, tracking appended and acknowledged entries to check recovery.

use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::log::{Content, LogEnvironment, Opened, open};
use mnemon_disc::testing::FaultyDisc;
use mnemon_disc::time::ManualMonotonicClock;
use mnemon_disc::{Disc, DiscError, Durability, LogConfig, NodeId, StreamId};

pub(crate) const NODE: NodeId = NodeId([0x11; 16]);

/// Small segments, so that a short script fills several.
pub(crate) fn small() -> LogConfig {
    LogConfig { segment_bytes: 1 << 10, spares: 2, ..LogConfig::default() }
}

/// Appended entries in order, as sequence number and payload.
pub(crate) type Entries = Vec<(u64, Vec<u8>)>;

/// Opens the log on a disk and collects its entries from sequence number `from`.
pub(crate) fn open_log(disc: Arc<dyn Disc>, from: u64) -> Result<(Opened, Entries), DiscError> {
    let mut entries = Vec::new();
    let monotonic_clock = Box::new(ManualMonotonicClock::default());
    let place = LogEnvironment { disc, node: NODE, monotonic_clock, config: small() };
    let opened = open(place, from, |record| {
        if let Content::Entry(bytes) = record.content {
            entries.push((record.sequence, bytes.into_owned()));
        }
        Ok::<(), DiscError>(())
    })?;
    Ok((opened, entries))
}

/// One step of a script.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Append an entry of this many bytes.
    Append(usize, Durability),
    /// Run one committer step.
    Commit,
    /// Run the preparer until it is idle.
    Prepare,
    /// Purge all durable entries except this number of the most recent ones.
    Purge(usize),
    /// Reopen the log, as after the process was killed.
    Reopen,
    /// Close the log cleanly and reopen it.
    Close,
}

/// A log that runs a script, and its expected state.
pub(crate) struct Run {
    disc: FaultyDisc,
    opened: Option<Opened>,
    /// Every accepted entry: its sequence number, the sequence number after its last part, and its payload.
    pub(crate) appended: Vec<(u64, u64, Vec<u8>)>,
    /// All entries below this sequence number are durable.
    pub(crate) acknowledged: u64,
    /// The first sequence number that is still needed.
    pub(crate) needed: u64,
    number: u8,
}

impl Run {
    pub(crate) fn new(disc: &FaultyDisc) -> Self {
        let disc = disc.clone();
        let mut run =
            Self { disc, opened: None, appended: Vec::new(), acknowledged: 1, needed: 1, number: 0 };
        run.reopen();
        run
    }

    fn reopen(&mut self) {
        self.opened = None;
        match open_log(Arc::new(self.disc.clone()), self.needed) {
            Ok((opened, entries)) => {
                // Entries that the killed process had not written are lost, but were never acknowledged.
                self.check(&entries, "after a kill");
                self.appended.truncate(self.appended.len() - self.lost(&entries));
                self.acknowledged = self.acknowledged.max(opened.log.durable());
                self.opened = Some(opened);
            }
            Err(cause) => assert!(!cause.is_damage(), "{cause}"),
        }
    }

    fn lost(&self, entries: &Entries) -> usize {
        self.appended.iter().filter(|(sequence, ..)| *sequence >= self.needed).count() - entries.len()
    }

    pub(crate) fn take(&mut self, step: Step) {
        match step {
            Step::Reopen => return self.reopen(),
            Step::Close => {
                if let Some(opened) = &mut self.opened {
                    opened.log.close();
                    let _ = opened.committer.step();
                    self.acknowledged = opened.log.durable();
                }
                return self.reopen();
            }
            _ => {}
        }
        let Some(Opened { log, committer, preparer, .. }) = &mut self.opened else { return };
        match step {
            Step::Append(len, durability) => {
                self.number = self.number.wrapping_add(1);
                let payload: Vec<u8> = (0..len).map(|place| (place as u8) ^ self.number | 1).collect();
                let appended = log
                    .reserve(len, Duration::ZERO)
                    .and_then(|reservation| log.append(reservation, StreamId::LOCAL, &payload, durability));
                if let Ok(position) = appended {
                    self.appended.push((position.sequence, position.next(), payload));
                }
            }
            Step::Commit => drop(committer.step()),
            Step::Prepare => {
                // Stop at the first error, as the preparer thread does until its next retry.
                while let Ok(true) = preparer.step() {}
            }
            Step::Purge(keep) => {
                let durable: Vec<u64> = self
                    .appended
                    .iter()
                    .filter(|entry| entry.1 <= self.acknowledged)
                    .map(|entry| entry.0)
                    .collect();
                if let Some(below) = durable.len().checked_sub(keep).and_then(|place| durable.get(place)) {
                    self.needed = self.needed.max(*below);
                    let _ = log.purge(StreamId::LOCAL, *below);
                }
            }
            Step::Reopen | Step::Close => {}
        }
        self.acknowledged = self.acknowledged.max(log.durable());
    }

    /// Checks that `found` is a prefix of the appended entries and includes all acknowledged ones.
    pub(crate) fn check(&self, found: &Entries, when: &str) {
        let needed = self.appended.iter().filter(|entry| entry.0 >= self.needed);
        for (place, (sequence, _, payload)) in needed.clone().enumerate() {
            match found.get(place) {
                Some(entry) => {
                    assert!(
                        entry.0 == *sequence && entry.1 == *payload,
                        "{when}: entry {sequence} is another"
                    );
                }
                None => assert!(
                    needed.clone().skip(place).all(|entry| entry.1 > self.acknowledged),
                    "{when}: entry {sequence} was acknowledged and is gone"
                ),
            }
        }
        assert!(found.len() <= needed.count(), "{when}: more entries than were appended");
    }

    /// Recovers the disk after a crash, checks it, and then appends more entries.
    pub(crate) fn check_after_crash(&self, disc: &FaultyDisc, when: &str) {
        let (mut opened, mut entries) = open_log(Arc::new(disc.clone()), self.needed)
            .unwrap_or_else(|cause| panic!("{when}: {cause}\n{:?}", disc.names()));
        self.check(&entries, when);
        while opened.preparer.step().expect("a disc without faults") {}
        for len in [3, 900] {
            let payload = vec![0xee; len];
            let reservation = opened.log.reserve(len, Duration::ZERO).expect("room");
            let position = opened
                .log
                .append(reservation, StreamId::LOCAL, &payload, Durability::Commit)
                .expect("an open log");
            entries.push((position.sequence, payload));
            opened.committer.step().expect("a disc without faults");
            assert!(opened.log.is_durable(position), "{when}: not durable after a sync");
        }
        drop(opened);
        let (_, again) = open_log(Arc::new(disc.restart(mnemon_disc::testing::Fate::Lost)), self.needed)
            .unwrap_or_else(|cause| panic!("{when}, once more: {cause}"));
        assert_eq!(again, entries, "{when}, once more");
    }
}
