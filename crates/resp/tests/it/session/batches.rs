//! Scripts and pops that wait for the same keys of a replicated database, and share a commit.

use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_resp::protocol::{ArgsBuf, Version};
use mnemon_resp::{Execution, Host, Settings};
use mnemon_store::ManualClock;
use mnemon_table::Catalog;
use mnemon_testkit::Late;

use super::{Client, START_MS, runtime};

const INCREMENT: [&str; 4] = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "n"];

struct Site {
    catalog: Arc<Catalog>,
    host: Arc<Host>,
    late: Late,
}

impl Site {
    fn new() -> Self {
        let (catalog, late) = Late::catalog(Box::new(ManualClock::at(START_MS)));
        Self { host: Arc::new(Host::new(catalog.clone(), Settings::default())), catalog, late }
    }

    fn client(&self) -> Client {
        Client { inner: mnemon_resp::Client::new(self.host.clone(), "test") }
    }

    /// Starts each command on its own connection. Returns the replies, and the number of commits that were applied.
    fn run_together(&self, commands: &[&[&str]]) -> (Vec<String>, u64) {
        let clock = || self.catalog.database(0).local().unwrap().clock();
        let (before, start) = (clock(), |command: &&[&str]| {
            match self.client().inner.execute(command.iter().collect::<ArgsBuf>().as_args()) {
                Execution::Later(answering) => answering,
                _ => panic!("{command:?} needs a commit"),
            }
        });
        let answers = runtime().block_on(join_all(Vec::from_iter(commands.iter().map(start))));
        let replies =
            answers.iter().map(|answer| String::from_utf8(answer.to_bytes(Version::Resp2)).unwrap());
        (replies.collect(), clock() - before)
    }
}

#[test]
fn scripts_on_one_key_run_in_order_and_share_commits() {
    let (replies, commits) = Site::new().run_together(&[&INCREMENT[..]; 24]);
    assert_eq!(replies, Vec::from_iter((1..=24).map(|count| format!(":{count}\r\n"))));
    // A batch also ends if a busy machine delays it.
    assert!(commits <= 6, "{commits} commits");
}

#[test]
fn a_batch_runs_again_after_a_write_of_another_node() {
    let site = Site::new();
    let mut rival = site.client();
    site.late.before_next(move || rival.set_up(&["SET n 100"]));
    assert_eq!(site.run_together(&[&INCREMENT[..]; 3]).0, [":101\r\n", ":102\r\n", ":103\r\n"]);
}

#[test]
fn a_script_that_raises_an_error_keeps_its_writes_and_its_error() {
    let failing = ["EVAL", "redis.call('INCR', KEYS[1]) return redis.call('LPUSH', KEYS[1], 1)", "1", "n"];
    let (replies, _) = Site::new().run_together(&[&INCREMENT, &failing, &INCREMENT]);
    assert!(replies[1].starts_with("-WRONGTYPE"), "{replies:?}");
    assert_eq!([&replies[0], &replies[2]], [":1\r\n", ":3\r\n"]);
}

#[test]
fn a_script_that_is_stopped_leaves_no_write_in_its_batch() {
    let greedy = ["EVAL", "redis.call('INCRBY', KEYS[1], 100) return string.rep('x', 2^29)", "1", "n"];
    let site = Site::new();
    let (replies, _) = site.run_together(&[&INCREMENT, &greedy, &INCREMENT]);
    assert!(replies[1].contains("memory"), "{replies:?}");
    assert_eq!([&replies[0], &replies[2]], [":1\r\n", ":2\r\n"]);
    assert_eq!(site.client().say("GET n"), "$1\r\n2\r\n");
}

#[test]
fn a_slow_script_leaves_its_batch_and_takes_effect_once() {
    let slow = ["EVAL", "redis.call('INCRBY', KEYS[1], 100) for i = 1, 3e7 do end", "1", "n"];
    let site = Site::new();
    let (replies, _) = site.run_together(&[&slow, &INCREMENT, &INCREMENT]);
    assert_eq!(replies[1..], [":1\r\n", ":2\r\n"]);
    assert_eq!(site.client().say("GET n"), "$3\r\n102\r\n");
}

#[test]
fn pops_from_several_keys_share_commits_after_their_first_conflict() {
    let site = Site::new();
    let elements = Vec::from_iter((10..34).map(|number| number.to_string()));
    site.client().say(&format!("RPUSH low {}", elements.join(" ")));
    let (mut replies, commits) = site.run_together(&[&["LMPOP", "2", "high", "low", "LEFT"][..]; 24]);
    replies.sort();
    let popped = |element| format!("*2\r\n$3\r\nlow\r\n*1\r\n$2\r\n{element}\r\n");
    assert_eq!(replies, Vec::from_iter(elements.iter().map(popped)));
    assert!(commits <= 6, "{commits} commits");
}
