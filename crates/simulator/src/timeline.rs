//! The simulated time, and the log of everything that happened in a run.
//!
//! The state is global, because each run has its own process, and because the panic hook and the watchdog
//! must be able to end it with a report.

use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write as _;
use std::sync::LazyLock;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::commit_phases;
use crate::invariants::no_crashes;
use crate::machine;
use crate::report::{Milestone, Report, Violation};

/// A point in a run. Moments are totally ordered, also within one millisecond.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    pub(crate) ms: u64,
    order: u64,
}

impl Moment {
    /// Later than everything in a run.
    pub(crate) const NEVER: Self = Self { ms: u64::MAX, order: u64::MAX };

    /// The start of a millisecond.
    pub(crate) fn at(ms: u64) -> Self {
        Self { ms, order: 0 }
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NEVER => f.pad("never"),
            Self { ms, .. } => f.pad(&format!("{}.{:03}", ms / 1000, ms % 1000)),
        }
    }
}

#[derive(Default)]
struct State {
    now: Moment,
    /// The machine whose process is running.
    node: Option<usize>,
    digest: DefaultHasher,
    report: Report,
}

static STATE: LazyLock<Mutex<State>> = LazyLock::new(Mutex::default);

/// Returns a moment later than all that were returned before.
pub(crate) fn now() -> Moment {
    let now = &mut STATE.lock().now;
    now.order += 1;
    *now
}

pub(crate) fn advance(by_ms: u64) {
    let mut state = STATE.lock();
    state.now.ms += by_ms;
    state.report.simulated_ms = state.now.ms;
}

pub(crate) fn set_node(node: Option<usize>) {
    STATE.lock().node = node;
}

/// Adds a line to the timeline.
pub(crate) fn note(source: &str, text: impl fmt::Display) {
    let text = text.to_string();
    let mut state = STATE.lock();
    let line = format!("{:>8} {source:<9} {text}", state.now);
    line.hash(&mut state.digest);
    state.report.timeline.push(line);
}

/// Adds an event to the digest of the run, but not to its timeline.
pub(crate) fn trace(event: impl Hash) {
    let mut state = STATE.lock();
    (state.now.ms, event).hash(&mut state.digest);
}

/// Reads or updates the statistics of the run.
pub(crate) fn with_report<T>(update: impl FnOnce(&mut Report) -> T) -> T {
    update(&mut STATE.lock().report)
}

/// Adds to the [`Report::situations`] of the run.
pub(crate) fn reach(situation: String) {
    STATE.lock().report.situations.insert(situation);
}

/// Ends the run, and writes its report to standard output.
pub(crate) fn finish(violation: Option<Violation>) -> ! {
    if let Some(violation) = &violation {
        note("VIOLATION", violation);
    }
    let mut state = STATE.lock();
    let report = Report { violation, digest: state.digest.finish(), ..std::mem::take(&mut state.report) };
    let json = serde_json::to_vec(&report).unwrap_or_default();
    let mut out = std::io::stdout();
    std::process::exit(i32::from(out.write_all(&json).and_then(|()| out.flush()).is_err()))
}

/// Copies the nodes' log lines up to this level into the timeline.
pub(crate) struct NodeLogs(pub(crate) Level);

impl Subscriber for NodeLogs {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Routine checkpoints would drown out everything else.
        let level = if metadata.target() == "mnemon_node::disc" && self.0 == Level::INFO {
            Level::WARN
        } else {
            self.0
        };
        let is_wanted = *metadata.level() <= level || commit_phases::channel(metadata.target()).is_some();
        metadata.is_event() && is_wanted && metadata.target().starts_with("mnemon")
    }

    fn event(&self, event: &Event<'_>) {
        let node = STATE.lock().node;
        if let Some(phase) = commit_phases::channel(event.metadata().target()) {
            phase.send_replace(node.unwrap_or_default());
            return;
        }
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            // Writing to a string cannot fail.
            let _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        note(&node.map(machine::name).unwrap_or_default(), &line);
        if let Some(milestone) = Milestone::of_event(event.metadata().name()) {
            milestone.reach();
        }
        no_crashes::check_log(event.metadata(), &line);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
