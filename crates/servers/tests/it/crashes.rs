//! Work that ends the whole program.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use mnemon::{Event, ManualClock, Term};

use crate::journal::Step::{Append, Cancel, Emit, Fatal, Timer, Unavailable, Wait};
use crate::journal::{FATAL_EFFECT, Program, SLOW_EFFECT, name};
use crate::until;

/// Restarts the program after each crash, until it has a dead letter. Returns the number of crashes.
async fn crash_until_set_aside(program: &mut Program, clock: &ManualClock) -> usize {
    let mut crashes = 0;
    loop {
        let has_crashed = || program.world.crashes.load(SeqCst) > crashes;
        until("it crashes or ends", async || has_crashed() || program.journals.dead_letters().size() > 0)
            .await;
        if !has_crashed() {
            return crashes;
        }
        crashes += 1;
        assert!(crashes < 10, "it is never set aside");
        clock.advance(60_000);
        *program = program.restart().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_fatal_message_or_timer_is_set_aside_and_the_others_are_handled() {
    for fatal in [vec![Fatal], vec![Timer(name("t"), Duration::ZERO, vec![Fatal])]] {
        let (mut program, clock) = Program::alone(|builder| builder).await;
        program.journals.stop().await;
        for (key, steps) in
            [("a", vec![Append(1)]), ("a", fatal), ("a", vec![Append(2)]), ("b", vec![Append(3)])]
        {
            program.send(key, steps).await;
        }
        program = program.restart().await;
        assert_eq!(crash_until_set_aside(&mut program, &clock).await, 5);
        program.until_stored("a", &[1, 2]).await;
        program.until_stored("b", &[3]).await;
        let letters = program.journals.dead_letters().find().all().await.unwrap();
        assert!(matches!(&letters[..], [letter] if letter.error.contains("has died")), "{letters:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fatal_effect_is_set_aside_and_one_that_ran_beside_it_is_not() {
    let (mut program, clock) = Program::alone(|builder| builder).await;
    program.world.is_repaired.store(true, SeqCst);
    program.call("a", [Emit(SLOW_EFFECT)]).await.unwrap();
    until("it runs", async || program.world.effects.lock().len() == 1).await;
    program.send("b", [Emit(FATAL_EFFECT)]).await;
    until("it crashes", async || program.world.crashes.load(SeqCst) == 1).await;
    program.world.gate.close();
    assert_eq!(crash_until_set_aside(&mut program, &clock).await, 5);
    clock.advance(60_000);
    until("the other is done", async || program.rows("journals_outbox").await == 0).await;
    let letters = program.journals.dead_letters().find().all().await.unwrap();
    assert!(matches!(&letters[..], [letter] if letter.decode() == Ok(FATAL_EFFECT)), "{letters:?}");
}

#[tokio::test(start_paused = true)]
async fn without_a_crash_a_message_is_written_once() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.send("a", [Append(0)]).await;
    program.until_stored("a", &[0]).await;
    clock.advance(1);
    let mut changes = program.node.table::<Vec<Term>>("journals_inbox").unwrap().subscribe().unwrap();
    program.send("a", [Append(1)]).await;
    program.until_stored("a", &[0, 1]).await;
    let events = Vec::from_iter(std::iter::from_fn(|| changes.try_recv().unwrap()));
    assert!(matches!(&events[..], [Event::Written { .. }, Event::Deleted { .. }]), "{events:?}");
}

#[tokio::test(start_paused = true)]
async fn graceful_restarts_cost_no_attempt() {
    for step in [Wait, Unavailable] {
        let (mut program, clock) = Program::alone(|builder| builder.attempts(1)).await;
        program.send("a", [step]).await;
        for _ in 0..8 {
            let runs = program.world.waiting.load(SeqCst);
            until("it runs", async || program.world.waiting.load(SeqCst) > runs).await;
            program.journals.stop().await;
            clock.advance(1);
            program = Program::start(&program.node, &program.world, |builder| builder.attempts(1)).await;
        }
        assert_eq!(program.journals.dead_letters().size(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fatal_timer_that_an_operator_runs_early_is_set_aside() {
    let (mut program, clock) = Program::alone(|builder| builder).await;
    program.call("a", [Timer(name("t"), Duration::from_hours(1_000), vec![Fatal])]).await.unwrap();
    program.journals.retry_waiting(&program.journals.waiting(1).await.unwrap()[0].id).await.unwrap();
    assert_eq!(crash_until_set_aside(&mut program, &clock).await, 5);
}

#[tokio::test(start_paused = true)]
async fn the_runs_of_large_messages_are_recorded_in_small_commits() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.journals.stop().await;
    for number in 0..4 {
        program.send("a", [Append(number), Cancel("x".repeat(600_000))]).await;
    }
    let mut changes = program.node.table::<Vec<Term>>("journals_inbox").unwrap().subscribe().unwrap();
    clock.advance(1);
    program.restart().await.until_stored("a", &[0, 1, 2, 3]).await;
    let commit_of = |event| if let Event::Written { clock, .. } = event { Some(clock) } else { None };
    let commits = Vec::from_iter(std::iter::from_fn(|| changes.try_recv().unwrap()).filter_map(commit_of));
    assert_eq!(Vec::from_iter(commits.chunk_by(u64::eq).map(<[_]>::len)), [2, 2]);
}
