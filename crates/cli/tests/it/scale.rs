//! Scaling tests at ten times the usual size. They measure the node's CPU time, which other load barely
//! affects.

use redis::{Connection, cmd};

use crate::crash::connect;
use crate::process::{Running, binary};

fn start() -> (Running, Connection) {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let client = connect(node.address()).expect("it listens");
    (node, client)
}

/// The node's CPU time during `work`, in milliseconds.
fn cpu_ms(node: &Running, work: impl FnOnce()) -> u64 {
    let so_far = || -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/stat", node.id())).expect("the process runs");
        let (_, fields) = status.rsplit_once(')').expect("its name ends");
        // `utime` and `stime`, in hundredths of a second.
        fields
            .split_whitespace()
            .skip(11)
            .take(2)
            .map(|ticks| ticks.parse::<u64>().expect("a number") * 10)
            .sum()
    };
    let before = so_far();
    work();
    so_far() - before
}

#[test]
#[ignore = "takes a minute unless the program is optimised: `just all` runs it"]
fn ten_thousand_tables_are_made_in_linear_time_and_cost_little_while_idle() {
    let (node, mut client) = start();
    let mut create = |numbers: std::ops::Range<u32>| {
        cpu_ms(&node, || {
            numbers.for_each(|number| cmd("T.CREATE").arg(format!("t{number}")).exec(&mut client).unwrap())
        })
    };
    let (first_ms, _, last_ms) = (create(0..2_000), create(2_000..8_000), create(8_000..10_000));
    assert!(last_ms < 4 * first_ms + 200, "the first 2,000 took {first_ms} ms, the last {last_ms} ms");
    let idle_ms = cpu_ms(&node, || node.idle_for_ms(10_000));
    assert!(idle_ms < 1_000, "{idle_ms} ms in 10 s");
}

#[test]
#[ignore = "takes gigabytes of memory: `just all` runs it"]
fn a_value_eight_times_as_long_is_sent_in_about_eight_times_the_time() {
    let (node, mut client) = start();
    let mut get_ms = |bytes: usize| {
        cmd("SET").arg("k").arg(vec![b'x'; bytes]).exec(&mut client).unwrap();
        cpu_ms(&node, || assert_eq!(cmd("GET").arg("k").query::<Vec<u8>>(&mut client).unwrap().len(), bytes))
    };
    let (short_ms, long_ms) = (get_ms(50 << 20), get_ms(400 << 20));
    assert!(long_ms < 24 * short_ms.max(50), "50 MiB took {short_ms} ms, 400 MiB {long_ms} ms");
}
