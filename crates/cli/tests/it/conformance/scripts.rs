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

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use super::clients::{Client, FrontEnd};
use super::nodes::Site;
use super::{Deviation, Feature};

/// How long to wait for a reply. A feature that is listed as silent waits this long in every run.
const REPLY_WITHIN: Duration = Duration::from_secs(15);
const REPEAT_EVERY: Duration = Duration::from_millis(50);

pub(super) fn parse(front_end: FrontEnd, text: &'static str) -> Vec<Feature> {
    let feature = |block: &'static str| {
        let (heading, steps) = block.split_once('\n').expect("a feature has steps");
        let (mark, name) = heading.split_once(' ').expect("a feature starts with its name");
        let check = Box::new(move |site: &Site<'_>| run(front_end, steps, site));
        Feature { front_end, name, alters_table: mark == "#!", check }
    };
    text.split("\n\n").map(feature).collect()
}

fn run(front_end: FrontEnd, steps: &str, site: &Site<'_>) -> Result<(), Deviation> {
    let steps = steps
        .replace("$table", site.table)
        .replace("$db", site.table.trim_start_matches("db"))
        .replace("$bucket", site.table.trim_start_matches("line."));
    std::thread::scope(|scope| {
        let (mut clients, mut stops) = (BTreeMap::new(), Vec::new());
        for step in steps.lines() {
            let (name, text) = (&step[..1], step.get(3..).unwrap_or_default());
            let node = if name == "z" { site.other_node } else { site.node };
            let connect = move || front_end.connect(site, node);
            match &step[1..2] {
                ">" => clients.entry(name).or_insert_with(connect).send(text),
                "*" => {
                    let (stop, stopped) = mpsc::channel();
                    stops.push(stop);
                    scope.spawn(move || repeat(&mut *connect(), text, &stopped));
                }
                _ => {
                    let reply = clients.entry(name).or_insert_with(connect).receive(REPLY_WITHIN)?;
                    if !matches(text, &reply) {
                        return Err(Deviation::Wrong(format!("{reply} instead of {text}")));
                    }
                }
            }
        }
        Ok(())
    })
}

/// Repeats a request until the sender of `stopped` is dropped.
fn repeat(client: &mut dyn Client, request: &str, stopped: &Receiver<()>) {
    while stopped.recv_timeout(REPEAT_EVERY) == Err(RecvTimeoutError::Timeout) {
        client.send(request);
        client.receive(REPLY_WITHIN).expect("the request succeeds");
    }
}

fn matches(pattern: &str, reply: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else { return pattern == reply };
    reply.strip_prefix(start).is_some_and(|rest| {
        let mut starts = rest.char_indices().map(|(at, _)| at).chain([rest.len()]);
        starts.any(|at| matches(pattern, &rest[at..]))
    })
}
