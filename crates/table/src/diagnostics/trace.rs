//! Live traces of commands and transactions.
//!
//! A trace exists only while its reader polls it. Without one, a request pays for reading one flag.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A trace ends if it is not polled for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(10);
const TRACES_MAX: usize = 8;
/// The events that a trace holds between two polls. Further ones are only counted.
const EVENTS_MAX: usize = 500;
/// Longer descriptions are truncated.
const TEXT_BYTES_MAX: usize = 1_024;

/// A finished command, or an attempt of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceEvent {
    /// When it ended, in milliseconds since the epoch.
    pub time_ms: u64,
    /// Its duration in microseconds.
    pub took_us: u64,
    /// The client's address. Empty for a transaction.
    pub client: String,
    /// The tables that it has used.
    pub tables: Vec<String>,
    /// Whether it is a script, which may have used further tables.
    pub is_script: bool,
    /// The command with its abbreviated arguments, or a description of the transaction.
    pub text: String,
    /// `ok`, `error`, `blocked` or `conflict`.
    pub outcome: &'static str,
}

/// Selects the events of a trace.
pub type TraceFilter = Box<dyn Fn(&TraceEvent) -> bool + Send>;

struct Trace {
    filter: TraceFilter,
    polled: Instant,
    events: Vec<TraceEvent>,
    dropped: u64,
}

/// The traces of a node, by ID.
#[derive(Default)]
pub struct Tracer {
    is_on: AtomicBool,
    traces: Mutex<BTreeMap<String, Trace>>,
}

impl Tracer {
    /// Whether events should be recorded.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Adds an event to the traces whose filter accepts it.
    pub fn record(&self, mut event: TraceEvent) {
        event.text.truncate(event.text.floor_char_boundary(TEXT_BYTES_MAX));
        let mut traces = self.traces.lock();
        traces.retain(|_, trace| trace.polled.elapsed() < IDLE_LIMIT);
        self.is_on.store(!traces.is_empty(), Relaxed);
        for trace in traces.values_mut().filter(|trace| (trace.filter)(&event)) {
            if trace.events.len() < EVENTS_MAX {
                trace.events.push(event.clone());
            } else {
                trace.dropped += 1;
            }
        }
    }

    /// Whether a trace is running.
    pub fn has(&self, id: &str) -> bool {
        self.traces.lock().get(id).is_some_and(|trace| trace.polled.elapsed() < IDLE_LIMIT)
    }

    /// Starts or continues a trace. Returns the events since the last call and the number that did not fit, or `None`
    /// if the node has too many traces.
    pub fn poll(&self, id: String, filter: TraceFilter) -> Option<(Vec<TraceEvent>, u64)> {
        let mut traces = self.traces.lock();
        traces.retain(|_, trace| trace.polled.elapsed() < IDLE_LIMIT);
        if traces.len() == TRACES_MAX && !traces.contains_key(&id) {
            return None;
        }
        self.is_on.store(true, Relaxed);
        let before =
            traces.insert(id, Trace { filter, polled: Instant::now(), events: Vec::new(), dropped: 0 });
        Some(before.map(|trace| (trace.events, trace.dropped)).unwrap_or_default())
    }
}

impl std::fmt::Debug for Tracer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tracer").field("is_on", &self.is_on()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_trace_is_filtered_and_bounded_and_ends_without_a_reader() {
        let tracer = Tracer::default();
        let poll = |id: usize| tracer.poll(id.to_string(), Box::new(|event| event.took_us >= 100));
        assert_eq!((0..20).map_while(poll).count(), TRACES_MAX);
        (0..1_000).for_each(|took_us| tracer.record(TraceEvent { took_us, ..TraceEvent::default() }));
        let (events, dropped) = poll(0).unwrap();
        assert_eq!((events[0].took_us, events.len(), dropped), (100, EVENTS_MAX, 400));
        assert_eq!(poll(0), Some((Vec::new(), 0)));
        tokio::time::advance(IDLE_LIMIT).await;
        tracer.record(TraceEvent::default());
        assert!(!tracer.is_on());
    }
}
