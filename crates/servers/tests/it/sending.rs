//! Delays, idempotency keys and full mailboxes.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{ManualClock, Node, Storage, Term};
use mnemon_servers::Error;

use crate::journal::Step::{Append, Cancel, Fail, Send, Timer, Wait};
use crate::journal::{Program, START_MS, World, name};
use crate::until;

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test(start_paused = true)]
async fn a_delayed_message_holds_up_nothing_and_its_key_is_kept_beyond_the_delay() {
    let (program, clock) = Program::alone(|builder| builder.retention(HOUR)).await;
    let send = |number| program.journals.to("a").after(2 * HOUR).once("id").send(vec![Append(number)]);
    assert_eq!(tokio::join!(send(1), send(1)), (Ok(()), Ok(())));
    assert_eq!(program.journals.call_once("a", "id", vec![Append(0)]).await, Ok(vec![0]));
    clock.advance(3 * 3_600_000 - 1);
    program.until_stored("a", &[0, 1]).await;
    assert_eq!((send(1).await, send(2).await), (Ok(()), Err(Error::KeyReused { servers: name("journals") })));
    assert_eq!(program.rows("journals_inbox").await, 0);
    clock.advance(1);
    assert_eq!((send(2).await, program.rows("journals_inbox").await), (Ok(()), 1));
}

#[tokio::test(start_paused = true)]
async fn a_sender_waits_for_room_and_loses_no_attempt() {
    let (program, _) = Program::alone(|builder| builder.mailbox_limit(2).attempts(1)).await;
    program.send("total", [Wait]).await;
    program.send("total", []).await;
    let report = || vec![Append(1), Send(name("total"), vec![Append(7)])];
    program.send("sent", report()).await;
    program.call("timer", [Timer(name("t"), Duration::ZERO, report())]).await.unwrap();
    let blocked = program.call("call", report()).await;
    assert!(
        matches!(&blocked, Err(Error::Unavailable { cause, .. }) if cause.contains("for room")),
        "{blocked:?}"
    );
    assert_eq!((program.rows("journals").await, program.journals.dead_letters().size()), (0, 0));
    program.world.gate.close();
    program.until_stored("total", &[7, 7]).await;
}

#[tokio::test(start_paused = true)]
async fn servers_whose_full_mailboxes_wait_for_each_other_continue() {
    for ring in [2, 5] {
        let (program, _) = Program::alone(|builder| builder.mailbox_limit(3).attempts(1)).await;
        program.journals.stop().await;
        for key in (0..ring).flat_map(|key| [key; 3]) {
            program.send(&key.to_string(), [Send(((key + 1) % ring).to_string(), vec![Append(1)])]).await;
        }
        program.journals.serve(program.clone()).await.unwrap();
        for key in 0..ring {
            program.until_stored(&key.to_string(), &[1, 1, 1]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_sender_does_not_overfill_a_mailbox_that_does_not_wait_for_it() {
    let (program, _) = Program::alone(|builder| builder.mailbox_limit(1)).await;
    program.send("end", [Fail]).await;
    program.send("middle", [Send(name("end"), vec![])]).await;
    program.send("start", [Send(name("middle"), vec![])]).await;
    assert!(matches!(program.call("start", []).await, Err(Error::Unavailable { .. })));
    let keys = Vec::from_iter(program.journals.waiting(9).await.unwrap().into_iter().map(|work| work.key));
    assert_eq!(keys, ["middle", "start", "end"].map(Term::from));
}

/// Uses enough idempotency keys to fill 4 MiB, and returns the message.
async fn use_many_keys(program: &Program) -> Vec<crate::journal::Step> {
    let large = vec![Cancel("x".repeat(200_000)), Append(1)];
    for key in 0..24 {
        program.journals.call_once(&key.to_string(), "id", large.clone()).await.expect("the call succeeds");
    }
    program.journals.to("sent").once("id").send(vec![Append(1)]).await.expect("the message is stored");
    large
}

async fn check_archived(program: &Program, large: &[crate::journal::Step]) {
    let archive = program.node.table::<Vec<Term>>("journals_old_replies").expect("it exists");
    assert_eq!((archive.count().await, archive.schema().storage()), (Ok(25), Storage::DiscOnly));
    assert_eq!(program.journals.call_once("7", "id", large.to_vec()).await, Ok(vec![1]));
    assert!(matches!(program.journals.call_once("7", "id", vec![]).await, Err(Error::KeyReused { .. })));
    assert_eq!(program.journals.to("sent").once("id").send(vec![Append(1)]).await, Ok(()));
    assert_eq!(program.call("sent", []).await, Ok(vec![1]));
}

async fn until_archived(program: &Program) {
    let replies = program.node.table::<Vec<Term>>("journals_replies").expect("it exists");
    let is_keyed = |row: &Vec<Term>| !row[3].is_nil();
    until("they have left memory", async || {
        !replies.find().all().await.expect("it is readable").iter().any(is_keyed)
    })
    .await;
}

#[tokio::test]
async fn old_replies_move_to_disk_and_last_for_the_retention_time() {
    let data = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), "archive");
    let clock = Arc::new(ManualClock::at(START_MS));
    let node = Node::builder().data(data).clock(clock.clone()).start().await.unwrap();
    let program = Program::start(&node, &World::new(), |builder| builder).await;
    let large = use_many_keys(&program).await;
    clock.advance(23 * 3_600_000);
    let program = program.restart().await;
    until_archived(&program).await;
    check_archived(&program, &large).await;
    clock.advance(3_600_000);
    assert_eq!(program.journals.call_once("7", "id", large.clone()).await, Ok(vec![1, 1]));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_replies_move_to_disk_in_a_cluster_and_are_cleared_with_the_others() {
    let (cluster, world) = (TestCluster::start(2).await.unwrap(), World::new());
    world.is_repaired.store(true, SeqCst);
    let program = Program::start(&cluster[0], &world, |builder| builder).await;
    let large = use_many_keys(&program).await;
    cluster.advance(HOUR);
    let program = program.restart().await;
    until_archived(&program).await;
    program.journals.stop().await;
    let other = Program::start(&cluster[1], &world, |builder| builder).await;
    check_archived(&other, &large).await;
    other.node.table::<Vec<Term>>("journals_replies").unwrap().clear().await.unwrap();
    assert_eq!(other.journals.call_once("7", "id", large).await, Ok(vec![1, 1]));
    cluster.shutdown().await;
}
