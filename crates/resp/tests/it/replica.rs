//! Random commands on the test replica. Every commit is serialized and applied to three stores that hash and
//! shard differently. They must give the same replies and end in the same state.

use std::sync::Arc;

use mnemon_resp::protocol::ArgsBuf;
use mnemon_resp::{Client, Execution, Host, Settings};
use mnemon_store::{ManualClock, StoreConfig};
use mnemon_testkit::Triple;

use crate::differential::commands::Random;

const COMMANDS: usize = 6_000;

/// Runs one command and ignores its reply.
fn run(client: &mut Client, command: &[Vec<u8>]) {
    let args: ArgsBuf = command.iter().collect();
    if let Execution::Later(answering) = client.execute(args.as_args()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(answering);
    }
}

fn ask(make: fn(StoreConfig) -> Triple) {
    let seed = std::env::var("MNEMON_SEED").ok().and_then(|text| text.parse().ok());
    let seed = seed.unwrap_or_else(Random::seed);
    println!("MNEMON_SEED={seed}");
    let mut random = Random::new(seed);
    let clock = Arc::new(ManualClock::at(1_700_000_000_000));
    let (catalog, triple) = Triple::catalog(make, &clock);
    let host = Arc::new(Host::new(catalog.clone(), Settings::default()));
    let mut client = Client::new(host, "a test");
    let words = |word: &str| vec![word.as_bytes().to_vec()];
    let mut asked = 0;
    while asked < COMMANDS {
        asked += 1;
        if !random.one_in(8) {
            run(&mut client, &random.command());
            continue;
        }
        run(&mut client, &random.watch());
        run(&mut client, &words("MULTI"));
        for _ in 0..random.below(7) {
            asked += 1;
            run(&mut client, &random.transaction_command());
        }
        run(&mut client, &words("EXEC"));
        if random.one_in(10) {
            clock.advance(500_000);
        }
        if random.one_in(20) {
            triple.assert_equal();
        }
    }
    triple.assert_equal();
    // Enough commands must have committed for the test to be meaningful.
    assert!(catalog.commits() > COMMANDS as u64 / 10, "{} commits", catalog.commits());
}

#[test]
fn three_replicas_agree_on_random_commands() {
    ask(Triple::new);
}

#[test]
fn three_stores_do_the_same_when_clients_wait_for_their_answers() {
    ask(Triple::late);
}
