//! An in-memory buffer of the program's recent log lines.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Instant;

use mnemon_store::{Clock, SystemClock};
use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::event_text::text_of;
use super::filter::{Direction, Filter};
use super::{NodeLine, NodeLines, Position};

/// The maximum number of retained lines.
const LINES_MAX: usize = 10_000;
/// The maximum total size of their text.
const BYTES_MAX: usize = 2 << 20;
/// The maximum size of the text in one reply.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// The number of lines copied per lock acquisition. The lock blocks all logging.
const BATCH: usize = 256;

/// A `tracing` layer that retains the program's last 10,000 log lines, up to 2 MiB. A node that is given the
/// buffer shows the lines in its console and shares them with its cluster. Cloning is cheap, and all clones
/// share the same buffer.
///
/// It retains the events that pass the subscriber's filters. It redacts the values of fields with sensitive
/// names (`password`, `token`, …), and the credentials and queries of URLs.
///
/// ```
/// use mnemon_http::LogBuffer;
/// use tracing_subscriber::layer::SubscriberExt as _;
///
/// let log = LogBuffer::new();
/// let subscriber = tracing_subscriber::registry().with(log.clone());
/// tracing::subscriber::with_default(subscriber, || tracing::info!(orders = 3, "imported"));
/// assert_eq!(log.len(), 1);
/// ```
#[derive(Clone)]
pub struct LogBuffer(Arc<Buffer>);

struct Buffer {
    /// A random ID for this run of the program.
    run: u64,
    clock: Box<dyn Clock>,
    lines: Mutex<Lines>,
    on_level_change: Mutex<Option<LevelHandler>>,
}

type LevelHandler = Box<dyn Fn(&str) -> Result<(), String> + Send>;

#[derive(Default)]
struct Lines {
    kept: VecDeque<Arc<Line>>,
    /// The number of the oldest retained line.
    first: u64,
    bytes: usize,
}

struct Line {
    time_ms: u64,
    at: Option<Instant>,
    level: Level,
    target: &'static str,
    text: String,
}

impl Default for LogBuffer {
    fn default() -> Self {
        Self::with_clock(SystemClock)
    }
}

impl LogBuffer {
    /// An empty buffer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty buffer whose lines get their time from this clock.
    #[must_use]
    pub fn with_clock(clock: impl Clock) -> Self {
        let run = RandomState::new().hash_one(0);
        Self(Arc::new(Buffer {
            run,
            clock: Box::new(clock),
            lines: Mutex::default(),
            on_level_change: Mutex::default(),
        }))
    }

    /// Lets administrators change the log level at run time. `apply` receives a level or a list of filter directives,
    /// and returns a message if they are invalid.
    pub fn on_level_change(&self, apply: impl Fn(&str) -> Result<(), String> + Send + 'static) {
        *self.0.on_level_change.lock() = Some(Box::new(apply));
    }

    /// Returns `None` if the level cannot be changed.
    pub(super) fn set_level(&self, level: &str) -> Option<Result<(), String>> {
        self.0.on_level_change.lock().as_ref().map(|apply| apply(level))
    }

    /// The number of retained lines.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.lines.lock().kept.len()
    }

    /// Whether nothing was logged.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn push(&self, level: Level, target: &'static str, text: String) {
        let (time_ms, at) = (self.0.clock.now_ms(), self.0.clock.monotonic());
        let line = Arc::new(Line { time_ms, at, level, target, text });
        let mut lines = self.0.lines.lock();
        lines.bytes += line.text.len();
        lines.kept.push_back(line);
        while lines.kept.len() > LINES_MAX || lines.bytes > BYTES_MAX {
            let Some(oldest) = lines.kept.pop_front() else { break };
            lines.bytes -= oldest.text.len();
            lines.first += 1;
        }
    }

    /// The lines that match a filter, starting at its position. O(retained lines) if few match.
    pub(super) fn find(&self, filter: &Filter) -> NodeLines {
        let run = self.0.run;
        let (now_ms, now) = (self.0.clock.now_ms(), self.0.clock.monotonic());
        let end = {
            let lines = self.0.lines.lock();
            lines.first + lines.kept.len() as u64
        };
        let mut found = NodeLines { end: Position { run, line: end }, lines: Vec::new(), has_more: false };
        let mut bytes = 0;
        let mut next = match filter.direction {
            Direction::Older => match filter.from {
                None => end,
                Some(from) if from.run == run => from.line.min(end),
                // The position is from an earlier run, so all lines of this run are newer.
                Some(_) => 0,
            },
            Direction::Newer => filter.from.filter(|from| from.run == run).map_or(0, |from| from.line),
        };
        loop {
            let batch = self.batch(&mut next, filter.direction, end);
            if batch.is_empty() {
                return found;
            }
            for (number, line) in batch {
                if !filter.admits(line.level, line.target, &line.text) {
                    continue;
                }
                bytes += line.text.len();
                if found.lines.len() >= filter.limit || bytes > ANSWER_BYTES_MAX && !found.lines.is_empty() {
                    found.has_more = true;
                    return found;
                }
                let age = now.zip(line.at).map(|(now, at)| now.saturating_duration_since(at));
                let age_ms = age.map_or_else(
                    || now_ms.saturating_sub(line.time_ms),
                    |age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
                );
                found.lines.push(NodeLine {
                    number,
                    time_ms: line.time_ms,
                    age_ms,
                    level: line.level.as_str().to_ascii_lowercase(),
                    target: line.target.to_owned(),
                    text: line.text.clone(),
                });
            }
        }
    }

    /// The next lines in this direction, with their numbers. Empty at the end.
    fn batch(&self, next: &mut u64, direction: Direction, end: u64) -> Vec<(u64, Arc<Line>)> {
        let lines = self.0.lines.lock();
        let place = |number: u64| usize::try_from(number.saturating_sub(lines.first)).unwrap_or(usize::MAX);
        let kept = |from: u64, to: u64| {
            let places = place(from)..place(to).min(lines.kept.len());
            let lines = lines.kept.range(places.start.min(places.end)..places.end).cloned();
            (from..).zip(lines)
        };
        match direction {
            Direction::Older => {
                let from = next.saturating_sub(BATCH as u64).max(lines.first);
                let mut batch: Vec<_> = kept(from, *next).collect();
                batch.reverse();
                *next = from;
                batch
            }
            Direction::Newer => {
                let from = (*next).max(lines.first);
                let to = from.saturating_add(BATCH as u64).min(end);
                *next = to;
                if from < to { kept(from, to).collect() } else { Vec::new() }
            }
        }
    }
}

impl<S: Subscriber> Layer<S> for LogBuffer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let about = event.metadata();
        self.push(*about.level(), about.target(), text_of(event));
    }
}

impl fmt::Debug for LogBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogBuffer").field("lines", &self.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;

    use super::*;

    fn filled(count: usize, text: &str) -> LogBuffer {
        let log = LogBuffer::with_clock(ManualClock::at(1_000));
        for number in 0..count {
            log.push(Level::INFO, "test", format!("{number}{text}"));
        }
        log
    }

    fn numbers(found: &NodeLines) -> Vec<u64> {
        found.lines.iter().map(|line| line.number).collect()
    }

    #[test]
    fn the_buffer_is_bounded_in_lines_and_in_bytes() {
        let log = filled(LINES_MAX + 500, "");
        assert_eq!(log.len(), LINES_MAX);
        let found = log.find(&Filter { limit: 2, ..Filter::default() });
        assert_eq!((numbers(&found), found.has_more), (vec![10_499, 10_498], true));
        let log = filled(1_000, &"x".repeat(4_000));
        assert!(log.len() < BYTES_MAX / 4_000 + 1 && log.0.lines.lock().bytes <= BYTES_MAX);
    }

    #[test]
    fn each_line_is_found_once_in_either_direction_whatever_is_logged_meanwhile() {
        for direction in [Direction::Older, Direction::Newer] {
            let log = filled(1_000, "");
            let mut filter = Filter { direction, limit: 77, text: "7".to_owned(), ..Filter::default() };
            let mut all = Vec::new();
            loop {
                let found = log.find(&filter);
                all.extend(numbers(&found));
                if !found.has_more {
                    break;
                }
                log.push(Level::WARN, "test", "7, but later".to_owned());
                let last = all.last().copied().expect("there are lines");
                let line = if direction == Direction::Older { last } else { last + 1 };
                filter.from = Some(Position { line, ..found.end });
            }
            let mut expected: Vec<u64> =
                (0..1_000).filter(|number| number.to_string().contains('7')).collect();
            if direction == Direction::Older {
                expected.reverse();
            }
            assert_eq!(all[..expected.len()], expected);
        }
    }

    #[test]
    fn positions_of_another_run_are_before_all_lines() {
        let log = filled(3, "");
        let from = Some(Position { run: log.0.run ^ 1, line: 2 });
        let found = |direction| numbers(&log.find(&Filter { direction, from, ..Filter::default() }));
        assert_eq!((found(Direction::Older), found(Direction::Newer)), (vec![], vec![0, 1, 2]));
        let from = Some(Position { run: log.0.run, line: u64::MAX });
        let found = |direction| numbers(&log.find(&Filter { direction, from, ..Filter::default() }));
        assert_eq!((found(Direction::Older), found(Direction::Newer)), (vec![2, 1, 0], vec![]));
    }
}
