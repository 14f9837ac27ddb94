//! Log queries, both from clients as URL parameters and between nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tracing::Level;

use super::Position;
use crate::api::{ErrorCode, Failure};
use crate::show::decoded;

/// The default number of lines per response.
const LINES: usize = 200;
/// The maximum number of lines per response.
const LINES_MAX: usize = 1_000;

/// The direction in which to read from a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Direction {
    /// The lines before the position, newest first.
    #[default]
    Older,
    /// The lines at and after the position, oldest first.
    Newer,
}

/// A query for one node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    pub(super) direction: Direction,
    /// `None` starts at the newest or the oldest line, depending on the direction.
    pub(super) from: Option<Position>,
    pub(super) limit: usize,
    /// The minimum level of the lines to return.
    pub(super) level: String,
    /// A substring that the line or its target must contain, ignoring case.
    pub(super) text: String,
}

impl Default for Filter {
    fn default() -> Self {
        let (level, text) = ("trace".to_owned(), String::new());
        Self { direction: Direction::Older, from: None, limit: LINES, level, text }
    }
}

impl Filter {
    /// Whether a line matches.
    pub(super) fn admits(&self, level: Level, target: &str, text: &str) -> bool {
        let least = self.level.parse().unwrap_or(Level::TRACE);
        if level > least {
            return false;
        }
        let wanted = self.text.to_lowercase();
        wanted.is_empty() || text.to_lowercase().contains(&wanted) || target.contains(&wanted)
    }
}

/// Where a page of the merged list begins: a position for each node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor(pub(super) BTreeMap<String, Position>);

impl Cursor {
    /// Encodes the cursor for a URL. Node names consist of letters, digits and `_-.@`.
    pub(super) fn to_text(&self) -> String {
        let nodes = self.0.iter().map(|(node, at)| format!("{node}~{:x}~{}", at.run, at.line));
        nodes.collect::<Vec<_>>().join(",")
    }

    fn read(text: &str) -> Option<Self> {
        let node = |word: &str| {
            let (node, position) = word.split_once('~')?;
            let (run, line) = position.split_once('~')?;
            let position = Position { run: u64::from_str_radix(run, 16).ok()?, line: line.parse().ok()? };
            Some((node.to_owned(), position))
        };
        text.split(',').filter(|word| !word.is_empty()).map(node).collect::<Option<_>>().map(Self)
    }
}

/// A client's query for the merged log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Query {
    /// Restricts the query to one node. `None` selects all nodes.
    pub(super) node: Option<String>,
    pub(super) cursor: Cursor,
    /// The filter without a position.
    pub(super) filter: Filter,
}

impl Query {
    /// # Errors
    /// `BADQUERY`, with the reason.
    pub(super) fn read(query: &str) -> Result<Self, Failure> {
        let mut wanted = Self::default();
        for word in query.split('&').filter(|word| !word.is_empty()) {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            // HTML forms encode a space as a plus sign.
            let value = decoded(&value.replace('+', " "));
            let value =
                value.ok_or_else(|| bad(&format!("the value of {name} has invalid percent-encoding")))?;
            let filter = &mut wanted.filter;
            match name {
                "node" => wanted.node = Some(value).filter(|node| !node.is_empty()),
                "text" => filter.text = value,
                "level" if value.is_empty() => {}
                "level" => {
                    let is_level = ["error", "warn", "info", "debug", "trace"].contains(&value.as_str());
                    filter.level = is_level
                        .then_some(value)
                        .ok_or_else(|| bad("level= must be error, warn, info, debug or trace"))?;
                }
                "limit" => {
                    let limit = value.parse().ok().filter(|limit| (1..=LINES_MAX).contains(limit));
                    filter.limit =
                        limit.ok_or_else(|| bad(&format!("limit= must be between 1 and {LINES_MAX}")))?;
                }
                "before" | "after" => {
                    let is_second = !wanted.cursor.0.is_empty();
                    let cursor = Cursor::read(&value).filter(|_| !is_second);
                    let message = "invalid page cursor; set either before= to the `older` value of the previous response, or after= to \
                         its `newer` value";
                    wanted.cursor = cursor.ok_or_else(|| bad(message))?;
                    filter.direction = if name == "before" { Direction::Older } else { Direction::Newer };
                }
                _ => {
                    let known = "level=, text=, node=, limit=, before= and after=";
                    return Err(bad(&format!("unknown parameter; the parameters are {known}")));
                }
            }
        }
        Ok(wanted)
    }

    /// The filter to send to `node`.
    pub(super) fn of(&self, node: &str) -> Filter {
        Filter { from: self.cursor.0.get(node).copied(), ..self.filter.clone() }
    }
}

fn bad(message: &str) -> Failure {
    Failure::new(ErrorCode::BadQuery, message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_says_which_lines() {
        let query = Query::read("level=warn&text=disc%20full+now&node=n-2&limit=7&before=n1~ff~12,n-2~0~3");
        let query = query.expect("a query");
        assert_eq!((query.node.as_deref(), query.filter.limit), (Some("n-2"), 7));
        assert_eq!((query.filter.level.as_str(), query.filter.text.as_str()), ("warn", "disc full now"));
        assert_eq!(query.of("n1").from, Some(Position { run: 255, line: 12 }));
        assert_eq!(query.of("n3").from, None);
        assert_eq!(query.cursor.to_text(), "n-2~0~3,n1~ff~12");
        assert_eq!(Query::read("text=&node=&level="), Ok(Query::default()));
        let both = "before=n1~0~1&after=n1~0~2";
        for wrong in
            ["level=loud", "limit=0", "limit=1001", "before=n1", "after=n1~x~1", "since=4", "text=%f", both]
        {
            assert_eq!(Query::read(wrong).expect_err(wrong).error, "BADQUERY", "{wrong}");
        }
    }

    #[test]
    fn a_filter_knows_levels_and_finds_text_in_whatever_case() {
        let filter = |level: &str, text: &str| Filter {
            level: level.to_owned(),
            text: text.to_owned(),
            ..Filter::default()
        };
        let admits = |filter: Filter| filter.admits(Level::WARN, "mnemon_disc::log", "The Disc is full");
        assert!(
            admits(filter("trace", ""))
                && admits(filter("warn", "disc IS"))
                && admits(filter("info", "disc::log"))
        );
        assert!(!admits(filter("error", "")) && !admits(filter("info", "empty")));
    }
}
