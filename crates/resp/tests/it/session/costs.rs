//! Checks the costs in the command reference, by counting the bytes that commands allocate and log at two sizes.

use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::Log;
use mnemon_disc::log::Workers;
use mnemon_disc::testing::{Fate, FaultyDisc};
use mnemon_resp::{Host, Settings};
use mnemon_store::ManualClock;
use mnemon_testkit::command_samples::{Command, Sample, Values};

use super::{Client, Node, START_MS, check};
use crate::disc::recover_with_log;

/// The elements of a collection and the bytes of a string.
const SIZES: [(usize, usize); 2] = [(1_000, 16 << 10), (8_000, 128 << 10)];
/// Their documented cost is linear, but these samples end early.
const LIMITED: [&str; 4] = ["LIMIT 3", "nosort", "LREM", "LPOS"];

struct DiscNode {
    node: Node,
    log: Log,
    workers: Workers,
}

impl DiscNode {
    fn start(disc: &FaultyDisc) -> Self {
        let clock = Arc::new(ManualClock::at(START_MS));
        let (catalog, loading, workers, log) = recover_with_log(disc, Box::new(clock.clone()));
        catalog.load(loading, |_| ()).unwrap();
        let host = Arc::new(Host::new(catalog.clone(), Settings::default()));
        Self { node: Node { host, clock, catalog }, log, workers }
    }

    fn logged_bytes(&self) -> u64 {
        self.log.sync(Duration::from_secs(30)).unwrap();
        self.log.statistics().bytes
    }
}

fn run(client: &mut Client, command: &Command) -> usize {
    let reply = client.call(&Vec::from_iter(command.iter().map(Vec::as_slice)));
    assert!(!reply.starts_with(b"-"), "{}: {}", command[0].escape_ascii(), reply.escape_ascii());
    reply.len()
}

/// Whether the reference says that the cost of a sample does not grow with its values.
fn is_bounded(client: &mut Client, sample: Sample) -> bool {
    let mut is_sublinear = |name: &str| {
        let docs = client.say(&format!("COMMAND DOCS {name}"));
        let cost = docs.split("\r\n").skip_while(|line| *line != "complexity").nth(2).unwrap();
        ["O(1)", "O(log n", "O(m", "O(count", "O(k"].iter().any(|start| cost.starts_with(start))
    };
    let is_whole = ["{string}", "PF", "FLUSH"].iter().any(|part| sample.text.contains(part));
    LIMITED.iter().any(|part| sample.text.contains(part))
        || !is_whole && sample.names().all(&mut is_sublinear)
}

/// The bytes that each bounded sample allocates, logs and returns.
fn costs((elements, bytes): (usize, usize)) -> Vec<(&'static str, [u64; 3])> {
    let node = DiscNode::start(&FaultyDisc::new());
    let (mut client, values) = (node.node.client(), Values { elements, bytes, dump: Vec::new() });
    for command in values.commands() {
        run(&mut client, &command);
    }
    let samples = Vec::from_iter(Sample::all().filter(|sample| is_bounded(&mut client, *sample)));
    let mut measure = |sample: Sample, repetition| {
        sample.preparation(&values, repetition).iter().for_each(|command| _ = run(&mut client, command));
        let (commands, mut returned) = (Vec::from_iter(sample.commands(&values, repetition)), 0);
        let before = node.logged_bytes();
        let allocated = allocation_counter::measure(|| {
            returned = commands.iter().map(|command| run(&mut client, command) as u64).sum();
        });
        [allocated.bytes_total, node.logged_bytes() - before, returned]
    };
    // The cheapest repetition excludes amortized work.
    let cheapest = |sample: Sample| {
        let all = Vec::from_iter((0..3).map(|repetition| measure(sample, repetition)));
        (sample.text, std::array::from_fn(|at| all.iter().map(|cost| cost[at]).min().unwrap()))
    };
    samples.into_iter().map(cheapest).collect()
}

#[test]
fn every_command_has_a_sample() {
    let mut names = Node::new().client().strings("COMMAND LIST");
    names.retain(|name| !name.contains('|') && Sample::is_missing(name));
    assert_eq!(names, [""; 0], "add them to command_samples.txt");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn commands_with_a_bounded_cost_allocate_and_log_no_more_for_larger_values() {
    let [small, large] = SIZES.map(costs);
    assert!(small.len() > 100, "{}", small.len());
    let grows = |((_, small), (_, large)): &((_, [u64; 3]), (_, [u64; 3]))| {
        // A larger reply takes more memory, and a deeper tree has longer paths.
        large[2] < 2 * small[2] && large[0] > 2 * small[0] + 8_192 || large[1] > 2 * small[1] + 64
    };
    assert_eq!(Vec::from_iter(small.into_iter().zip(large).filter(grows)), []);
}

#[test]
fn a_rename_is_replayed_from_a_log_that_lacks_its_value() {
    let disc = FaultyDisc::new();
    let first = DiscNode::start(&disc);
    let mut client = first.node.client();
    check(
        &mut client,
        &[("SETRANGE a 99999 x", ":100000\r\n"), ("EXPIRE a 100", ":1\r\n"), ("SADD s 1", ":1\r\n")],
    );
    let before = first.logged_bytes();
    client.set_up(&["RENAME a b", "MULTI"]);
    for command in ["APPEND b y", "RENAME b c", "SET b new", "RENAME s t", "SWAPDB 0 1", "EXEC"] {
        client.say(command);
    }
    let script = "redis.call('RENAME', 't', 'u') return redis.call('SADD', 'u', 2)";
    check(
        &mut client,
        &[("SELECT 1", "+OK\r\n"), (&format!("EVAL '{}' 0", script.replace('\'', "\"")), ":1\r\n")],
    );
    assert!(first.logged_bytes() - before < 50_000);
    first.workers.close().unwrap();

    let second = DiscNode::start(&disc.restart(Fate::Kept));
    let expected = [
        ("SELECT 1", "+OK\r\n"),
        ("GETRANGE c -2 -1", "$2\r\nxy\r\n"),
        ("TTL c", ":100\r\n"),
        ("GET b", "$3\r\nnew\r\n"),
        ("SCARD u", ":2\r\n"),
        ("DBSIZE", ":3\r\n"),
    ];
    check(&mut second.node.client(), &expected);
}
