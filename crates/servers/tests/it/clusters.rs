//! Servers on several nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon::testing::TestCluster;
use mnemon::{Placement, Storage};
use mnemon_servers::Builder;

use crate::journal::Step::{Append, Book, Emit, Fail, KillUnless, Send, Timer, Wait};
use crate::journal::{Journal, Program, World, name};
use crate::until;

const KEYS: u32 = 12;

async fn start_all(
    cluster: &TestCluster,
    nodes: usize,
    world: &Arc<World>,
    configure: impl Fn(Builder<Journal>) -> Builder<Journal>,
) -> Vec<Program> {
    let programs = join_all((0..nodes).map(|node| Program::start(&cluster[node], world, &configure))).await;
    let sees_all = |program: &Program| {
        program.node.cluster().groups().iter().filter(|of| of.group == "servers:journals").count() == nodes
    };
    until("all have joined", async || programs.iter().all(sees_all)).await;
    programs
}

/// Calls each key from each node at once, and checks that all calls have taken effect once.
async fn call_all(programs: &[Program], round: u32) {
    let calls =
        (0..KEYS).flat_map(|key| programs.iter().zip(0..).map(move |(program, node)| (key, program, node)));
    let call = async |(key, program, node): (u32, &Program, u32)| {
        let number = 10 * round + node;
        let numbers = program.call(&key.to_string(), [Append(number)]).await.expect("the call succeeds");
        assert_eq!(BTreeSet::from_iter(&numbers).len(), numbers.len());
        assert_eq!(numbers.last(), Some(&number));
    };
    join_all(calls.map(call)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_spread_and_their_work_survives_a_kill_and_a_restart_of_all() {
    let (mut cluster, world) = (TestCluster::start(3).await.unwrap(), World::new());
    world.is_repaired.store(true, SeqCst);
    let programs = start_all(&cluster, 3, &world, |builder| builder).await;
    let schema = programs[0].journals.table().schema();
    assert_eq!((schema.placement(), schema.storage()), (&Placement::All, Storage::Disc));
    call_all(&programs, 0).await;
    let places = world.places.lock().clone();
    assert_eq!(
        (places.len(), BTreeSet::from_iter(places.iter().map(|(node, _)| node)).len()),
        (KEYS as usize, 3)
    );

    let timer = |key| {
        vec![Timer(
            name("t"),
            Duration::from_hours(1),
            vec![Send(name("fired"), vec![Append(key)]), Emit(key)],
        )]
    };
    for key in 0..KEYS {
        programs[1].journals.call_once(&key.to_string(), "timer", timer(key)).await.unwrap();
    }
    tokio::join!(call_all(&programs[..2], 1), cluster.kill(2));
    join_all(programs[..2].iter().map(|program| program.journals.stop())).await;
    programs[0].send("sent", [Append(1)]).await;
    cluster.restart_all().await.unwrap();
    let programs = start_all(&cluster, 3, &world, |builder| builder).await;
    programs[2].until_stored("sent", &[1]).await;
    assert_eq!(programs[2].journals.call_once("0", "timer", timer(0)).await.unwrap().len(), 3);

    cluster.advance(Duration::from_hours(1));
    until("all effects have run", async || world.effects.lock().len() >= KEYS as usize).await;
    let mut fired = programs[0].call("fired", []).await.unwrap();
    fired.sort_unstable();
    assert_eq!(fired, Vec::from_iter(0..KEYS));
    tokio::join!(call_all(&programs[1..], 2), cluster.stop(0));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_whose_process_dies_during_the_commit_is_deduplicated() {
    let cluster = TestCluster::start(1).await.unwrap();
    for (retention, deduplicates) in [(Duration::from_hours(1), true), (Duration::ZERO, false)] {
        let program =
            Program::start(&cluster[0], &World::new(), |builder| builder.retention(retention)).await;
        let mut replies = Vec::new();
        // A commit can be so fast that its process does not wait, so one key would prove nothing.
        for key in (0..KEYS).map(|key| format!("{deduplicates}{key}")) {
            replies.push(program.call(&key, [KillUnless(1), Append(1)]).await.unwrap());
        }
        assert_eq!(replies.iter().all(|numbers| *numbers == [1]), deduplicates, "{replies:?}");
        program.journals.stop().await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_work_on_partitions_and_on_nodes_without_a_copy() {
    let (cluster, world) = (TestCluster::start(2).await.unwrap(), World::new());
    let partitioned =
        |builder: Builder<Journal>| builder.copies(Placement::Count(1)).table(|table| table.partitioned(3));
    let programs = start_all(&cluster, 2, &world, partitioned).await;
    call_all(&programs, 0).await;
    for (key, program) in (0..KEYS).zip(programs.iter().cycle()) {
        let (book, report) = (Book { holder: key, seat: key }, Send(name("booked"), vec![Append(key)]));
        let key = key.to_string();
        let (failed, booked) = tokio::join!(
            program.call(&key, [Append(8), report.clone(), Fail]),
            program.call(&key, [book, report])
        );
        assert_eq!((failed.is_err(), booked.map(|numbers| numbers.len())), (true, Ok(2)));
    }
    programs[1].until_stored("booked", &Vec::from_iter(0..KEYS)).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_with_local_tables_stay_on_their_node() {
    let (cluster, world) = (TestCluster::start(2).await.unwrap(), World::new());
    let programs = start_all(&cluster, 2, &world, |builder| builder.copies(Placement::Local)).await;
    call_all(&programs, 0).await;
    for key in 0..KEYS {
        assert_eq!(programs[1].call(&key.to_string(), []).await, Ok(vec![1]));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits for the time after which other nodes may take over a key"]
async fn a_key_whose_owner_is_working_is_not_taken_over() {
    let (cluster, world) = (TestCluster::start(3).await.unwrap(), World::new());
    let programs = start_all(&cluster, 3, &world, |builder| builder).await;
    programs[0].send("a", [Wait, Append(1)]).await;
    let start = tokio::time::Instant::now();
    until("others would have tried it", async || start.elapsed() > Duration::from_secs(6)).await;
    world.gate.close();
    cluster.until_idle().await;
    assert_eq!((world.waiting.load(SeqCst), programs[1].call("a", []).await), (1, Ok(vec![1])));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_cluster_is_idle_after_all_messages_timers_effects_and_early_retries() {
    let (cluster, world) = (TestCluster::start(2).await.unwrap(), World::new());
    let programs = start_all(&cluster, 2, &world, |builder| builder.attempts(3)).await;
    let chain = (0..KEYS).fold(vec![Append(1), Emit(1)], |steps, key| vec![Send(key.to_string(), steps)]);
    programs[0].send("a", [Timer(name("t"), Duration::from_hours(1), chain)]).await;
    cluster.until_idle().await;
    assert_eq!(programs[1].journals.waiting(9).await.unwrap()[0].timer, Some(name("t")));
    cluster.advance(Duration::from_hours(1));
    cluster.until_idle().await;
    assert_eq!(programs[1].journals.backlog().await.unwrap().dead_letters, 1);
    assert_eq!(world.effects.lock().len(), 3);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_start_during_a_rolling_update_are_on_all_nodes() {
    let cluster = TestCluster::start_with(4, |node| node.default_copies(Placement::Local)).await.unwrap();
    let program = Program::start(&cluster[3], &World::new(), |builder| builder).await;
    assert_eq!(program.journals.table().schema().placement(), &Placement::All);
    cluster.shutdown().await;
}
