//! The IDs, limits, results and shutdown of effects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use mnemon::backup::{Mode, RestorePlan};
use mnemon::{ManualClock, Node};
use mnemon_servers::Schedule;
use tokio::time::Instant;

use crate::journal::Step::{Emit, Repeat, Send, Timer};
use crate::journal::{DECLINED_EFFECT, Program, REPORTED_EFFECT, SLOW_EFFECT, START_MS, World, name};
use crate::until;

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test]
async fn work_that_is_repeated_after_a_restore_emits_the_same_ids() {
    let backups = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), "effect-ids");
    let (clock, world) = (Arc::new(ManualClock::at(START_MS)), World::new());
    world.is_repaired.store(true, SeqCst);
    let node = Node::builder().backup_dir(backups).clock(clock.clone()).start().await.unwrap();
    let program = Program::start(&node, &world, |builder| builder).await;
    program.journals.stop().await;
    let chain =
        vec![Emit(1), Send(name("b"), vec![Timer(name("t"), Duration::ZERO, vec![Emit(2), Emit(2)])])];
    program.journals.to("a").after(HOUR).send(chain).await.unwrap();
    program.send("a", [Emit(3)]).await;
    program.journals.schedule("a", "s", &Schedule::every(HOUR), vec![Emit(4)]).await.unwrap();
    node.backup(Some("night"), None).await.unwrap();
    for round in 1..=2 {
        clock.advance(3_600_000);
        let program = Program::start(&node, &world, |builder| builder).await;
        program.journals.call_once("a", "request", vec![Emit(5)]).await.unwrap();
        program.journals.to("a").once("request").send(vec![Emit(5)]).await.unwrap();
        until("all have run", async || world.effects.lock().len() == 7 * round).await;
        program.journals.stop().await;
        node.restore("night", RestorePlan::all(Mode::Clear)).await.unwrap();
    }
    assert_eq!(BTreeSet::from_iter(world.effects.lock().iter().map(|(_, id)| id)).len(), 7);
}

#[tokio::test(start_paused = true)]
async fn each_run_of_a_schedule_has_its_own_ids() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.world.is_repaired.store(true, SeqCst);
    program.call("a", [Repeat(name("s"), HOUR, vec![Emit(1)])]).await.unwrap();
    for runs in 1..=2 {
        clock.advance(3_600_000);
        until("it has run", async || BTreeSet::from_iter(program.world.effects.lock().iter()).len() == runs)
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_server_receives_the_result_or_the_final_failure() {
    let (program, _) = Program::alone(|builder| builder).await;
    program.world.is_repaired.store(true, SeqCst);
    program.call("a", [Emit(REPORTED_EFFECT)]).await.unwrap();
    program.call("b", [Emit(DECLINED_EFFECT)]).await.unwrap();
    program.until_stored("a", &[REPORTED_EFFECT]).await;
    program.until_stored("b", &[DECLINED_EFFECT]).await;
    assert_eq!((program.world.effects.lock().len(), program.journals.dead_letters().size()), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn the_default_retries_outlast_an_outage_of_a_day() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.call("a", [Emit(1)]).await.unwrap();
    let start = program.node.now();
    for failures in 1.. {
        let next = async || program.journals.waiting(1).await.unwrap().remove(0);
        until("it fails", async || next().await.failures == failures).await;
        if program.node.now() > start + 30 * HOUR {
            break;
        }
        clock.advance(next().await.time.duration_since(program.node.now()).unwrap().as_millis() as u64);
    }
    let effects = program.journals.backlog().await.unwrap().effects;
    assert!(effects.count == 1 && effects.age > 30 * HOUR, "{effects:?}");
}

#[tokio::test(start_paused = true)]
async fn effects_have_their_own_concurrency_and_timeout() {
    let (program, _) = Program::alone(|builder| {
        builder.effect_concurrency(2).effect_timeout(HOUR).effect_retries(1, HOUR, HOUR)
    })
    .await;
    program.call("a", vec![Emit(SLOW_EFFECT); 3]).await.unwrap();
    for (started, failed) in [(2, 0), (3, 2), (3, 3)] {
        tokio::time::advance(if failed == 0 { Duration::from_mins(1) } else { HOUR }).await;
        let counts = || (program.world.effects.lock().len(), program.journals.dead_letters().size());
        until(&format!("{started} have started"), async || counts() == (started, failed)).await;
    }
    let letter = program.journals.dead_letters().find().first().await.unwrap().unwrap();
    assert!(letter.error.contains("`effect_timeout`"), "{letter:?}");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_lets_effects_finish_and_hands_over_the_slower_ones() {
    let (program, _) = Program::alone(|builder| builder).await;
    program.world.is_repaired.store(true, SeqCst);
    program.call("a", vec![Emit(SLOW_EFFECT); 3]).await.unwrap();
    until("they run", async || program.world.effects.lock().len() == 3).await;
    let start = Instant::now();
    let finish_one = async {
        until("12 seconds have passed", async || start.elapsed().as_secs() >= 12).await;
        program.world.gate.add_permits(1);
    };
    tokio::join!(program.journals.stop(), finish_one);
    assert_eq!((start.elapsed().as_secs(), program.rows("journals_outbox").await), (20, 2));

    program.world.gate.close();
    program.journals.serve(program.clone()).await.unwrap();
    until("they are repeated, although the clock stands", async || {
        program.rows("journals_outbox").await == 0
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_that_is_used_again_replaces_no_effect_or_dead_letter() {
    let (program, _) = Program::alone(|builder| builder.retention(Duration::ZERO).attempts(1)).await;
    let call = |effect| program.journals.call_once("a", "id", vec![Emit(effect)]);
    assert_eq!(tokio::join!(call(1), call(2)), (Ok(vec![]), Ok(vec![])));
    until("both have failed", async || program.journals.dead_letters().size() == 2).await;
}
