//! Opens a log: reads and verifies each segment from a given sequence number once, and replays its records.
//!
//! Opening does not change the contents of any file. Writing resumes in a new segment, whose header records
//! where the old one ended. A torn tail therefore needs no repair, and later damage to the entries just
//! before it is detected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use mnemon_platform::Condvar;
use parking_lot::Mutex;

use super::committer::Committer;
use super::config::LogConfig;
use super::entry_reader::Location;
use super::frame::FrameKind;
use super::mark::lost_segment;
use super::preparer::Preparer;
use super::record::{Assembler, Content, Record};
use super::scan::{End, Scan};
use super::segment::{self, SegmentHeader, parse_segment_name, parse_spare_name, segment_name};
use super::shared::Shared;
use super::state::{LogState, Sealed, Streams};
use super::statistics::Counters;
use super::synced::Progress;
use super::workers::Workers;
use super::{Log, StreamId};
use crate::disc::{Disc, read_whole};
use crate::error::DiscError;
use crate::identity::NodeId;
use crate::time::MonotonicClock;

/// The location and environment of a log.
#[derive(Debug)]
pub struct LogEnvironment {
    /// The directory.
    pub disc: Arc<dyn Disc>,
    /// The node that owns the log.
    pub node: NodeId,
    /// The clock for intervals and latencies.
    pub monotonic_clock: Box<dyn MonotonicClock>,
    /// The settings.
    pub config: LogConfig,
}

/// A recovered log that is ready for writing, with its two workers. [`Opened::start`] runs the workers on
/// threads; a test can step them manually instead.
#[derive(Debug)]
pub struct Opened {
    /// The log.
    pub log: Log,
    /// Writes and syncs.
    pub committer: Committer,
    /// Preallocates and removes segments.
    pub preparer: Preparer,
    /// Statistics from recovery.
    pub found: Found,
}

impl Opened {
    /// Starts the threads.
    ///
    /// # Errors
    /// `Io` if a thread cannot be spawned.
    pub fn start(self) -> Result<(Log, Workers, Found), DiscError> {
        let workers = Workers::start(self.log.shared.clone(), self.committer, self.preparer)?;
        Ok((self.log, workers, self.found))
    }
}

/// Statistics collected while opening a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// Segments that were read.
    pub segments: u64,
    /// Entries that were replayed.
    pub entries: u64,
    /// Bytes of valid frames.
    pub bytes: u64,
    /// The next sequence number.
    pub next: u64,
    /// Whether the log had been closed cleanly.
    pub closed: bool,
    /// The torn tail that was discarded, if any.
    pub torn: Option<Torn>,
}

/// An incomplete write that a crash left at the end of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Torn {
    /// The segment.
    pub file: String,
    /// Where the tail begins.
    pub offset: u64,
    /// The number of valid frames after the incomplete one. None of them had been acknowledged as durable.
    pub frames: u64,
}

/// Opens the log in a directory and passes its records to `replay` in order, starting at sequence number
/// `from` (1 for all). Records that a `Truncate` invalidates are replayed before that `Truncate`.
///
/// # Errors
/// `Corrupt`, `Missing`, `Foreign`, `UnknownFormat`, `Io`, or any error from `replay`. The files are
/// unchanged.
pub fn open<E: From<DiscError>>(
    place: LogEnvironment,
    from: u64,
    mut replay: impl FnMut(Record<'_>) -> Result<(), E>,
) -> Result<Opened, E> {
    let LogEnvironment { disc, node, monotonic_clock, config } = place;
    let config = config.within_limits();
    let names = disc.list().map_err(DiscError::io("list", "the data directory"))?;
    let firsts = segments(&names);
    if let Some((_, cause)) = lost_segment(&*disc, &names) {
        return Err(cause.into());
    }
    let begin = first_needed(&firsts, from)?;
    let mut walk =
        SegmentReplay { disc: &*disc, node, from, found: Found::default(), assembler: Assembler::default() };
    let mut state = LogState::new(node, &config, from.max(1));
    let sealed = |first: u64, streams: Streams| {
        // The size is only reported, so an error must not prevent recovery.
        let len = disc.open(&segment_name(first)).and_then(|file| file.len());
        Sealed { first, len: len.unwrap_or(config.segment_bytes), streams }
    };
    let mut releases = Vec::new();
    let mut last = None;
    // Earlier segments are no longer needed. The next purge frees them.
    let unread = firsts.iter().take(begin).map(|first| sealed(*first, Streams::new()));
    state.sealed.extend(unread);
    for (place, first) in firsts.iter().enumerate().skip(begin) {
        let followed_by = firsts.get(place + 1).copied();
        let (streams, good) = walk.segment(*first, followed_by, &mut releases, &mut replay)?;
        // An empty last segment is replaced by the next segment, which has the same name.
        if walk.found.next > *first {
            state.sealed.push_back(sealed(*first, streams));
            state.placed(*first);
            last = Some((*first, good));
        }
        state.next = walk.found.next;
    }
    let found = walk.found;
    if state.next < from {
        let what =
            format!("recovery must start at entry {from}, but the log ends before entry {}", state.next);
        return Err(DiscError::Missing { file: "the end of the log".to_owned(), what }.into());
    }
    // Sync the last segment even if it has a clean-shutdown mark, because the mark may have been read from
    // the page cache.
    if let Some((first, good)) = last {
        make_durable(&*disc, first, &good)?;
    }
    for (stream, below) in releases {
        state.release(stream, below);
    }
    Ok(assemble(disc, monotonic_clock, config, state, found, &names))
}

/// Makes the replayed data durable, because a killed process may have left it unsynced. The data is rewritten
/// as well as synced: after a failed sync, the page cache can hold bytes that the operating system will never
/// write back.
fn make_durable(disc: &dyn Disc, first: u64, good: &[u8]) -> Result<(), DiscError> {
    let name = segment_name(first);
    let file = disc.open(&name).map_err(DiscError::io("open", &name))?;
    file.write_at(0, good).map_err(DiscError::io("write", &name))?;
    file.sync().map_err(DiscError::io("sync", &name))
}

fn assemble(
    disc: Arc<dyn Disc>,
    monotonic_clock: Box<dyn MonotonicClock>,
    config: LogConfig,
    mut state: LogState,
    mut found: Found,
    names: &[String],
) -> Opened {
    found.next = state.next;
    state.floor = state.next;
    state.sync_wanted = state.next;
    state.awaited = state.next;
    let spares: Vec<&String> = names.iter().filter(|name| parse_spare_name(name).is_some()).collect();
    let last_spare = spares.iter().filter_map(|name| parse_spare_name(name)).max().unwrap_or(0);
    // Spare files may contain anything after a crash, so they are cleared before reuse.
    state.retired.extend(spares.into_iter().cloned());
    let shared = Arc::new(Shared {
        disc,
        node: state.node(),
        config,
        monotonic_clock,
        crowded: AtomicBool::new(false),
        last_spare: AtomicU64::new(last_spare),
        tail: Mutex::default(),
        stall: crate::StallWatch::default(),
        written: Progress::new(state.next),
        durable: Progress::new(state.next),
        state: Mutex::new(state),
        work: Condvar::new(),
        prepare: Condvar::new(),
        room: Condvar::new(),
        counters: Counters::default().into(),
    });
    Opened {
        committer: Committer::new(shared.clone()),
        preparer: Preparer::over(shared.clone()),
        log: Log { shared },
        found,
    }
}

/// The first sequence numbers of all segments, in order.
pub(crate) fn segments(names: &[String]) -> Vec<u64> {
    let mut firsts: Vec<u64> = names.iter().filter_map(|name| parse_segment_name(name)).collect();
    firsts.sort_unstable();
    firsts
}

/// Returns the index of the segment that contains `from`.
fn first_needed(firsts: &[u64], from: u64) -> Result<usize, DiscError> {
    let missing = |file: String, what: String| Err(DiscError::Missing { file, what });
    match (firsts.first(), firsts.partition_point(|first| *first <= from.max(1)).checked_sub(1)) {
        (_, Some(place)) => Ok(place),
        (None, None) if from <= 1 => Ok(0),
        (None, None) => missing("the log".to_owned(), format!("recovery must replay it from entry {from}")),
        (Some(first), None) => {
            let what =
                format!("recovery needs log entries {from} to {}, but no log file has them", first - 1);
            missing(segment_name(from), what)
        }
    }
}

/// Reads a segment and verifies its header. Returns its bytes and the salt for its frames.
pub(crate) fn load(disc: &dyn Disc, first: u64, node: NodeId) -> Result<(Vec<u8>, u32), DiscError> {
    let name = segment_name(first);
    let bytes = read_whole(disc, &name, segment::MAX_LEN)?;
    let (header, salt) = SegmentHeader::decode(&bytes, &name, node)?;
    // Segments are preallocated in full and never truncated, so the missing bytes may have held entries.
    if bytes.len() as u64 == header.len {
        Ok((bytes, salt))
    } else {
        let what = format!("it has {} bytes, but its header declares {}", bytes.len(), header.len);
        Err(DiscError::corrupt(&name, bytes.len() as u64, what))
    }
}

/// Reads segments in order.
struct SegmentReplay<'d> {
    disc: &'d dyn Disc,
    node: NodeId,
    from: u64,
    found: Found,
    assembler: Assembler,
}

impl SegmentReplay<'_> {
    /// Reads one segment and returns its bytes up to the end of the valid frames. `followed_by` is the first
    /// sequence number of the next segment.
    fn segment<E: From<DiscError>>(
        &mut self,
        first: u64,
        followed_by: Option<u64>,
        releases: &mut Vec<(StreamId, u64)>,
        replay: &mut impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<(Streams, Vec<u8>), E> {
        let name = segment_name(first);
        let (mut bytes, salt) = load(self.disc, first, self.node)?;
        let mut scan = Scan::new(&bytes, salt, first);
        let mut streams = Streams::new();
        loop {
            let offset = scan.offset();
            let Some(frame) = scan.next_frame() else { break };
            if frame.header.kind.pins() {
                streams.insert(frame.header.stream, frame.header.sequence);
            }
            let fed = self.assembler.feed(frame, Location::new(first, offset, &frame));
            let record = fed.map_err(|what| DiscError::corrupt(&name, offset as u64, what))?;
            self.found.closed = frame.header.kind == FrameKind::Close;
            let Some(record) = record else { continue };
            if let Content::Purge { below } = record.content {
                releases.push((record.stream, below));
            }
            if record.sequence >= self.from {
                self.found.entries += u64::from(matches!(record.content, Content::Entry(_)));
                replay(record)?;
            }
        }
        self.found.segments += 1;
        let end = scan.offset();
        self.found.bytes += end as u64;
        self.found.next = scan.expected();
        self.finish(&name, &scan, followed_by)?;
        bytes.truncate(end);
        Ok((streams, bytes))
    }

    /// Classifies the end of the segment's valid frames as clean, torn or corrupt.
    fn finish(&mut self, name: &str, scan: &Scan<'_>, followed_by: Option<u64>) -> Result<(), DiscError> {
        let (offset, expected) = (scan.offset() as u64, scan.expected());
        match followed_by {
            // The next segment starts with the expected entry, so this segment is complete and its remaining
            // bytes can be ignored.
            Some(next) if next == expected => Ok(()),
            Some(next) => {
                let what = format!(
                    "entry {expected} is corrupt or missing; the next segment starts at entry {next}"
                );
                Err(DiscError::corrupt(name, offset, what))
            }
            None => match scan.classify_end() {
                End::Clean => Ok(()),
                End::Torn { frames } => {
                    self.found.torn = Some(Torn { file: name.to_owned(), offset, frames });
                    Ok(())
                }
                End::Corrupt { what } => Err(DiscError::corrupt(name, offset, what)),
            },
        }
    }
}

/// Replays the records from sequence number `from`, or all available records, up to the end of the log or the
/// first damage. Modifies nothing and does not prepare the log for writing.
pub(crate) fn read_prefix<E: From<DiscError>>(
    disc: &dyn Disc,
    node: NodeId,
    from: Option<u64>,
    names: &[String],
    mut replay: impl FnMut(Record<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let firsts = segments(names);
    let from = from.or(firsts.first().copied()).unwrap_or(1);
    let begin = first_needed(&firsts, from)?;
    let (found, assembler) = (Found::default(), Assembler::default());
    let mut walk = SegmentReplay { disc, node, from, found, assembler };
    for (place, first) in firsts.iter().enumerate().skip(begin) {
        walk.segment(*first, firsts.get(place + 1).copied(), &mut Vec::new(), &mut replay)?;
    }
    lost_segment(disc, names).map_or(Ok(()), |(_, cause)| Err(cause.into()))
}

/// Returns the number of valid frames in one segment, their end offset, and the reason they end. Used by the
/// directory report, which continues past damage.
pub(crate) fn survey_segment(
    disc: &dyn Disc,
    first: u64,
    node: NodeId,
    followed_by: Option<u64>,
) -> (u64, u64, Result<Option<Torn>, DiscError>) {
    let name = segment_name(first);
    let (bytes, salt) = match load(disc, first, node) {
        Ok(loaded) => loaded,
        Err(cause) => return (0, 0, Err(cause)),
    };
    let mut scan = Scan::new(&bytes, salt, first);
    while scan.next_frame().is_some() {}
    let (found, assembler) = (Found::default(), Assembler::default());
    let mut walk = SegmentReplay { disc, node, from: 0, found, assembler };
    let ended = walk.finish(&name, &scan, followed_by);
    (scan.expected() - first, scan.offset() as u64, ended.map(|()| walk.found.torn))
}
