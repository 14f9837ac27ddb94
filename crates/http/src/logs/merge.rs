//! Merges the log lines from multiple nodes into one list (a k-way merge).
//!
//! Each node's lines keep their order. Lines of different nodes are ordered by their timestamps, or by their
//! age if the node's clock is wrong or has been set since.

use std::collections::VecDeque;

use super::filter::{Cursor, Direction, Query};
use super::{NodeLine, NodeLines, Position};
use crate::api::{LogLine, Logs};

/// How far a line's timestamp may differ from the time computed from its age. Beyond this, the node's clock
/// is assumed to be wrong and the computed time is used. The margin allows for the latency of replies.
const MAX_TIMESTAMP_ERROR_MS: u64 = 5_000;

/// A node's reply.
pub(super) struct Reply {
    pub(super) node: String,
    /// The merging node's clock when the reply arrived.
    pub(super) now_ms: u64,
    pub(super) lines: NodeLines,
}

struct Source {
    node: String,
    now_ms: u64,
    end: Position,
    lines: VecDeque<NodeLine>,
    has_more: bool,
    /// The position at which the next page continues.
    next: Position,
}

impl Source {
    /// When the next line was logged, by the merging node's clock.
    fn time_ms(&self) -> Option<u64> {
        let line = self.lines.front()?;
        let by_age = self.now_ms.saturating_sub(line.age_ms);
        Some(if by_age.abs_diff(line.time_ms) <= MAX_TIMESTAMP_ERROR_MS { line.time_ms } else { by_age })
    }
}

/// Merges the nodes' replies into one page of log lines.
pub(super) fn merge(query: &Query, replies: Vec<Reply>) -> Logs {
    let is_older = query.filter.direction == Direction::Older;
    let mut sources: Vec<Source> = replies.into_iter().map(|reply| source(query, reply)).collect();
    let mut lines = Vec::new();
    while lines.len() < query.filter.limit {
        // Stop if a node's reply is used up but the node has more lines. Those might sort before the
        // remaining lines of the other nodes.
        if sources.iter().any(|source| source.lines.is_empty() && source.has_more) {
            break;
        }
        let heads = sources.iter_mut().filter(|source| !source.lines.is_empty());
        let next = if is_older {
            heads.max_by_key(|source| source.time_ms())
        } else {
            heads.min_by_key(|source| source.time_ms())
        };
        let Some((source, line)) =
            next.and_then(|source| source.lines.pop_front().map(|line| (source, line)))
        else {
            break;
        };
        source.next.line = if is_older { line.number } else { line.number + 1 };
        let NodeLine { time_ms, level, target, text, .. } = line;
        lines.push(LogLine { node: source.node.clone(), time_ms, level, target, text });
    }
    if !is_older {
        // Where a node has no more matching lines, move its cursor to the end of its log.
        let done = sources.iter_mut().filter(|source| source.lines.is_empty() && !source.has_more);
        done.for_each(|source| source.next = source.end);
    }
    let has_more = sources.iter().any(|source| source.has_more || !source.lines.is_empty());
    let cursor = |position: fn(&Source) -> Position| {
        // A node that did not reply keeps its previous position.
        let mut cursor = query.cursor.clone();
        cursor.0.extend(sources.iter().map(|source| (source.node.clone(), position(source))));
        Cursor::to_text(&cursor)
    };
    let (older, newer) = if is_older {
        let is_first = query.cursor.0.is_empty();
        (has_more.then(|| cursor(|source| source.next)), is_first.then(|| cursor(|source| source.end)))
    } else {
        lines.reverse();
        (None, Some(cursor(|source| source.next)))
    };
    Logs { lines, missing: Vec::new(), older, newer }
}

fn source(query: &Query, reply: Reply) -> Source {
    let Reply { node, now_ms, lines: NodeLines { end, lines, has_more } } = reply;
    let asked = query.cursor.0.get(&node).copied();
    let next = match query.filter.direction {
        Direction::Older => asked.unwrap_or(end),
        Direction::Newer => match asked {
            Some(asked) if asked.run == end.run => asked,
            _ => Position { line: 0, ..end },
        },
    };
    Source { node, now_ms, end, lines: lines.into(), has_more, next }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
    use std::time::{Duration, Instant};

    use mnemon_store::Clock;
    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::super::LogBuffer;
    use super::*;

    /// A settable wall clock together with a monotonic clock.
    struct Settable {
        start: Instant,
        passed_ms: AtomicU64,
        set_back_ms: AtomicU64,
    }

    const START_MS: u64 = 1_000_000_000;

    impl Clock for Settable {
        fn now_ms(&self) -> u64 {
            START_MS + self.passed_ms.load(Relaxed) - self.set_back_ms.load(Relaxed)
        }

        fn monotonic(&self) -> Option<Instant> {
            Some(self.start + Duration::from_millis(self.passed_ms.load(Relaxed)))
        }
    }

    /// Nodes that log in turn.
    struct Nodes(Vec<(Arc<Settable>, LogBuffer)>);

    impl Nodes {
        fn new(count: usize) -> Self {
            let start = tokio::time::Instant::now().into_std();
            let node = || {
                let clock = Arc::new(Settable {
                    start,
                    passed_ms: AtomicU64::new(0),
                    set_back_ms: AtomicU64::new(0),
                });
                (clock.clone(), LogBuffer::with_clock(clock))
            };
            Self((0..count).map(|_| node()).collect())
        }

        fn log(&self, node: usize, text: &str) {
            for (clock, _) in &self.0 {
                clock.passed_ms.fetch_add(1_000, Relaxed);
            }
            let subscriber = tracing_subscriber::registry().with(self.0[node].1.clone());
            tracing::subscriber::with_default(subscriber, || tracing::event!(Level::INFO, "{text}"));
        }

        fn ask(&self, query: &str, silent: &[usize]) -> Logs {
            let query = Query::read(query).expect("a query");
            let now_ms = self.0[0].0.now_ms();
            let reply = |number: usize| {
                let node = format!("n{number}");
                let lines = self.0[number].1.find(&query.of(&node));
                Reply { node, now_ms, lines }
            };
            merge(&query, (0..self.0.len()).filter(|number| !silent.contains(number)).map(reply).collect())
        }

        /// Reads all pages, and logs new lines between them.
        fn read_all(&self, more: &str) -> Vec<String> {
            let (mut texts, mut page) = (Vec::new(), self.ask(more, &[]));
            for round in 0..1_000 {
                texts.extend(page.lines.into_iter().map(|line| line.text));
                let Some(older) = page.older else { return texts };
                self.log(round % self.0.len(), "later");
                page = self.ask(&format!("{more}&before={older}"), &[]);
            }
            panic!("the pages have no end: {texts:?}");
        }
    }

    #[test]
    fn pages_have_every_line_once_in_the_order_of_time() {
        let nodes = Nodes::new(3);
        let texts: Vec<String> = (0..60).map(|number| format!("line {number}")).collect();
        for (number, text) in texts.iter().enumerate() {
            nodes.log(number * number % 3, text);
        }
        let expected: Vec<String> = texts.into_iter().rev().collect();
        for limit in [1, 7, 60, 61] {
            assert_eq!(nodes.read_all(&format!("limit={limit}&text=line")), expected, "{limit} a page");
        }
    }

    #[test]
    fn a_clock_that_is_set_back_hides_and_moves_no_line() {
        let nodes = Nodes::new(2);
        nodes.log(0, "line 1");
        nodes.log(1, "line 2");
        // The clock of one node is an hour behind from now on.
        nodes.0[1].0.set_back_ms.store(3_600_000, Relaxed);
        nodes.log(1, "line 3");
        nodes.log(0, "line 4");
        nodes.log(1, "line 5");
        let expected = ["line 5", "line 4", "line 3", "line 2", "line 1"];
        assert_eq!(nodes.read_all("limit=2&text=line"), expected);
        let newer = nodes.ask("limit=1", &[]).newer.expect("a position");
        nodes.log(1, "line 6");
        let found = nodes.ask(&format!("after={newer}"), &[]);
        assert_eq!(found.lines.iter().map(|line| line.text.as_str()).collect::<Vec<_>>(), ["line 6"]);
    }

    #[test]
    fn tailing_returns_each_line_once_even_after_a_node_was_silent() {
        let nodes = Nodes::new(2);
        nodes.log(0, "old");
        let mut newer = nodes.ask("", &[1]).newer.expect("a position");
        let mut texts = Vec::new();
        for round in 0..12 {
            for number in 0..5 {
                nodes.log(number % 2, &format!("{round}.{number}"));
            }
            let silent: &[usize] = if round < 4 { &[1] } else { &[] };
            let page = nodes.ask(&format!("limit=7&after={newer}"), silent);
            texts.extend(page.lines.into_iter().rev().map(|line| line.text));
            newer = page.newer.expect("a position");
        }
        let mut expected: Vec<String> = (0..60).map(|at| format!("{}.{}", at / 5, at % 5)).collect();
        texts.sort_unstable();
        expected.sort_unstable();
        assert_eq!(texts, expected);
    }
}
