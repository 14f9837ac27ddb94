//! Features that are written as scripts of requests and replies, in `scripts/`.
//!
//! | Line | Meaning |
//! |---|---|
//! | `# NAME` | Starts a feature. With `#!`, the feature gets a separate table. |
//! | `a> REQUEST` | Sends a request. Clients `a` and `b` use the node under test, and `z` uses another node. |
//! | `z* REQUEST` | Repeats a request until the script ends, for notifications that start after a delay. |
//! | `a< REPLY` | Requires the client's next reply or notification. `…` matches any text. |
//!
//! `$table` is the table's name, `$db` its database number, and `$bucket` its name in the line protocol.
//! `$second` is the number of another database with the same placement, which a script must leave empty.

use std::time::Duration;

use mnemon_table::database_number;

use super::{Deviation, Feature, FrontEnd, Placement};

/// How long to wait for a reply. A feature that is listed as silent waits this long in every run.
pub const REPLY_WITHIN: Duration = Duration::from_secs(15);
/// The pause between the requests of [`Action::Repeat`].
pub const REPEAT_EVERY: Duration = Duration::from_millis(50);

/// The lines of one feature.
pub type Script = &'static str;

/// One line of a script.
#[derive(Debug)]
pub struct Step {
    /// The name of the client.
    pub client: char,
    /// The client's action.
    pub action: Action,
    /// The request, or the pattern of the reply.
    pub text: String,
}

/// The kind of a [`Step`].
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// Sends a request.
    Send,
    /// Repeats a request on a separate connection until the script ends.
    Repeat,
    /// Receives a reply or a notification.
    Receive,
}

impl Step {
    /// Whether the client uses a node other than the one under test.
    #[must_use]
    pub fn uses_other_node(&self) -> bool {
        self.client == 'z'
    }

    /// Compares a reply with the pattern.
    ///
    /// # Errors
    /// If it does not match.
    pub fn check(&self, reply: &str) -> Result<(), Deviation> {
        if matches(&self.text, reply) {
            Ok(())
        } else {
            Err(Deviation::Wrong(format!("{reply} instead of {}", self.text)))
        }
    }
}

/// The features of a front end, or `None` if they are written in Rust.
#[must_use]
pub fn features(front_end: FrontEnd) -> Option<Vec<Feature<Script>>> {
    let feature = |block: &'static str| {
        let (heading, check) = block.split_once('\n').expect("a feature has steps");
        let (mark, name) = heading.split_once(' ').expect("a feature starts with its name");
        Feature { front_end, name, alters_table: mark == "#!", check }
    };
    Some(front_end.scripts()?.split("\n\n").map(feature).collect())
}

/// The steps of a script for one table.
#[must_use]
pub fn steps(script: Script, table: &str) -> Vec<Step> {
    let step = |line: &str| {
        let action = match &line[1..2] {
            ">" => Action::Send,
            "*" => Action::Repeat,
            _ => Action::Receive,
        };
        let text = line.get(3..).unwrap_or_default().to_owned();
        Step { client: char::from(line.as_bytes()[0]), action, text }
    };
    let second = database_number(table).map(Placement::second_database).unwrap_or_default();
    let script = script
        .replace("$second", &second.to_string())
        .replace("$table", table)
        .replace("$db", table.trim_start_matches("db"))
        .replace("$bucket", table.trim_start_matches("line."));
    script.lines().map(step).collect()
}

/// Splits a RESP request into its arguments. Single quotes enclose an argument with spaces.
#[must_use]
pub fn words(request: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (at, part) in request.split('\'').enumerate() {
        if at % 2 == 0 {
            words.extend(part.split_whitespace());
        } else {
            words.push(part);
        }
    }
    words
}

fn matches(pattern: &str, reply: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else { return pattern == reply };
    reply.strip_prefix(start).is_some_and(|rest| {
        let mut starts = rest.char_indices().map(|(at, _)| at).chain([rest.len()]);
        starts.any(|at| matches(pattern, &rest[at..]))
    })
}
