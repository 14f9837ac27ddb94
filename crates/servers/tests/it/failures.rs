//! Handlers and effects that fail.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon::Term;
use mnemon::otp::ExitReason;
use mnemon_servers::Error;

use crate::journal::Step::{
    Append, Book, Cancel, Contend, Emit, Fail, Panic, Send, Timer, Unavailable, Wait,
};
use crate::journal::{Program, SLOW_EFFECT, START_MS, Seat, name};
use crate::until;

#[tokio::test(start_paused = true)]
async fn a_failure_discards_only_its_own_message_of_a_batch() {
    let (program, _) = Program::alone(|builder| builder).await;
    let effects = |number| {
        [Append(number), Book { holder: number, seat: number }, Send(name("b"), vec![Append(number)])]
    };
    let steps = |(number, last): (u32, Option<_>)| Vec::from_iter(effects(number).into_iter().chain(last));
    let taken = Book { holder: 9, seat: 1 };
    let messages = (1..).zip([None, Some(Panic), Some(Fail), Some(taken), None]).map(steps);
    let replies = join_all(messages.map(|steps| program.call("a", steps))).await;
    let is_right = matches!(
        &replies[..],
        [Ok(_), Err(Error::Panicked { .. }), Err(Error::Failed { .. }), Err(Error::Failed { .. }), Ok(last)] if *last == [1, 5]
    );
    assert!(is_right, "{replies:?}");
    assert_eq!((program.call("b", []).await, program.rows("seats").await), (Ok(vec![1, 5]), 2));
}

#[tokio::test(start_paused = true)]
async fn a_panic_ends_the_process_and_its_successor_has_the_committed_state() {
    let (program, _) = Program::alone(|builder| builder).await;
    program.call("a", [Append(1)]).await.unwrap();
    let system = program.node.system();
    let exit = system.watch(*system.processes().last().unwrap());
    assert!(matches!(program.call("a", [Append(2), Panic]).await, Err(Error::Panicked { .. })));
    assert!(matches!(exit.await, ExitReason::Panic(report) if report.message == "as requested"));
    for _ in 0..100 {
        program.call("a", [Panic]).await.unwrap_err();
    }
    assert_eq!(program.call("a", []).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_call_survives_the_kill_of_its_process() {
    let (program, _) = Program::alone(|builder| builder).await;
    let kill = async {
        until("it runs", async || program.world.waiting.load(SeqCst) == 1).await;
        program.kill("servers::Server");
        until("it runs again", async || program.world.waiting.load(SeqCst) == 2).await;
        program.world.gate.close();
    };
    assert_eq!(tokio::join!(program.call("a", [Append(1), Wait]), kill).0, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_effect_runs_again_with_the_same_id() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.world.is_repaired.store(true, SeqCst);
    program.call("a", [Emit(SLOW_EFFECT)]).await.unwrap();
    until("it runs", async || program.world.effects.lock().len() == 1).await;
    program.kill("servers::Effect");
    program.world.gate.close();
    clock.advance(35_000);
    until("it is done", async || program.rows("journals_outbox").await == 0).await;
    let effects = program.world.effects.lock().clone();
    assert_eq!(effects, vec![effects[0].clone(); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_panics_is_retried_with_backoff_and_then_set_aside() {
    let second = Duration::from_secs(1);
    let (program, clock) = Program::alone(|builder| builder.attempts(5).backoff(second, 5 * second)).await;
    program.send("a", [Append(1), Panic]).await;
    program.send("a", [Append(2)]).await;
    let (inbox, mut due_ms) = (program.node.table::<Vec<Term>>("journals_inbox").unwrap(), START_MS);
    let first = async || inbox.find().first().await.unwrap().unwrap();
    for (failures, delay_ms) in (1..).zip([1_000, 2_000, 4_000, 5_000]) {
        until("it fails", async || first().await[3] == Term::from(failures)).await;
        due_ms += delay_ms;
        assert_eq!(first().await[1], Term::from(due_ms.cast_signed()));
        clock.advance(delay_ms);
    }
    program.until_stored("a", &[2]).await;
    let letters = program.journals.dead_letters().find().all().await.unwrap();
    assert!(matches!(&letters[..], [letter] if letter.error.contains("as requested")), "{letters:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_message_is_retried_before_the_later_ones() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.send("a", [Append(1), Fail]).await;
    program.send("a", [Append(2)]).await;
    let blocked = program.call("a", [Append(3)]).await;
    assert!(
        matches!(&blocked, Err(Error::Unavailable { cause, .. }) if cause.contains("it is broken")),
        "{blocked:?}"
    );
    program.world.is_repaired.store(true, SeqCst);
    clock.advance(100);
    program.until_stored("a", &[1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn messages_timers_and_effects_that_keep_failing_become_dead_letters() {
    let second = Duration::from_secs(1);
    let (program, clock) = Program::alone(|builder| builder.attempts(3).backoff(second, 60 * second)).await;
    program.call("b", [Timer(name("t"), Duration::ZERO, vec![Append(3), Fail]), Emit(4)]).await.unwrap();
    program.send("a", [Append(1), Fail]).await;
    program.send("a", [Append(2)]).await;
    let (inbox, letters) =
        (program.node.table::<Vec<Term>>("journals_inbox").unwrap(), program.journals.dead_letters());
    for (failures, delay_ms) in [(1, 1_000), (2, 2_000)] {
        let has_failed = |row: &&Vec<Term>| row[3] == Term::from(failures);
        until("both fail", async || inbox.find().all().await.unwrap().iter().filter(has_failed).count() == 2)
            .await;
        until("the effect fails", async || program.world.effects.lock().len() == failures as usize).await;
        assert!(!program.has_alarm("dead_letters"));
        clock.advance(delay_ms);
    }
    program.until_stored("a", &[2]).await;
    until("the alarm is raised", async || letters.size() == 3 && program.has_alarm("dead_letters")).await;

    program.world.is_repaired.store(true, SeqCst);
    for letter in letters.find().all().await.unwrap() {
        assert_eq!(letter.error, "it is broken");
        assert_eq!(program.journals.retry_dead_letter(&letter.id).await, Ok(true));
        assert_eq!(program.journals.retry_dead_letter(&letter.id).await, Ok(false));
    }
    program.until_stored("a", &[2, 1]).await;
    program.until_stored("b", &[3]).await;
    until("all is done", async || {
        !program.has_alarm("dead_letters") && program.rows("journals_outbox").await == 0
    })
    .await;
    let effects = program.world.effects.lock().clone();
    assert_eq!(effects, vec![effects[0].clone(); 4], "the ID is stable");
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_commit_is_refused_does_not_block_its_mailbox() {
    let (program, _) =
        Program::alone(|builder| builder.attempts(1).handler_timeout(Duration::from_secs(1))).await;
    for (holder, seat) in [(1, 1), (2, 1), (3, 3)] {
        program.send("a", [Append(holder), Book { holder, seat }]).await;
    }
    program.send("a", [Append(4), Wait]).await;
    until("both are dead", async || program.journals.dead_letters().size() == 2).await;
    assert_eq!(program.call("a", []).await, Ok(vec![1, 3]));
}

#[tokio::test(start_paused = true)]
async fn messages_wait_without_failing_while_a_table_is_read_only() {
    let (program, _) = Program::alone(|builder| builder.attempts(1)).await;
    program.node.set_access("seats", mnemon::AccessMode::ReadOnly).await.unwrap();
    program.send("a", [Append(1), Book { holder: 1, seat: 1 }]).await;
    assert!(matches!(program.call("a", []).await, Err(Error::Unavailable { .. })));
    assert!(program.has_alarm("stuck_messages"));
    let calls = [program.call("b", [Book { holder: 2, seat: 2 }]), program.call("b", [Append(2)])];
    assert!(matches!(&join_all(calls).await[..], [Err(Error::Unavailable { .. }), Ok(_)]));
    program.node.set_access("seats", mnemon::AccessMode::ReadWrite).await.unwrap();
    program.until_stored("a", &[1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_timer_whose_table_is_unavailable_can_be_cancelled() {
    let (program, _) = Program::alone(|builder| builder).await;
    program.call("a", [Timer(name("t"), Duration::ZERO, vec![Unavailable])]).await.unwrap();
    until("it fires", async || program.world.waiting.load(SeqCst) == 1).await;
    program.call("a", [Cancel(name("t"))]).await.unwrap();
    assert_eq!(program.rows("journals_inbox").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_handler_wins_against_frequent_writers() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.send("a", [Contend, Append(1)]).await;
    for run in 1..12 {
        until("it has read", async || program.world.waiting.load(SeqCst) == run as usize).await;
        let seat = Seat { holder: 0, seat: run };
        let write = program.node.transaction(async |tx| tx.write(&program.seats, &seat).await);
        let is_blocked = tokio::time::timeout(Duration::from_secs(1), write).await.is_err();
        clock.advance(2_000);
        program.world.gate.add_permits(1);
        if is_blocked {
            return program.until_stored("a", &[1]).await;
        }
    }
    panic!("the handler never gets its turn");
}
