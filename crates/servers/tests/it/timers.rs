//! Timers and schedules.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use mnemon_servers::Schedule;

use crate::journal::Step::{Append, AppendDue, Cancel, Fail, Timer};
use crate::journal::{Program, name};
use crate::until;

const HOUR_MS: u64 = 3_600_000;

fn timer(timer: &str, hours: u64, number: u32) -> crate::journal::Step {
    Timer(name(timer), Duration::from_hours(hours), vec![Append(number)])
}

#[tokio::test(start_paused = true)]
async fn timers_fire_in_order_unless_they_are_replaced_or_cancelled() {
    let (program, clock) = Program::alone(|builder| builder).await;
    let again = Timer(name("again"), Duration::from_hours(2), vec![Append(2), timer("again", 1, 5)]);
    program.call("a", [timer("z", 1, 1), again, timer("moved", 1, 8), timer("gone", 1, 9)]).await.unwrap();
    program
        .call("a", [timer("moved", 3, 3), Cancel(name("gone")), Timer(name("never"), Duration::MAX, vec![])])
        .await
        .unwrap();
    clock.advance(3 * HOUR_MS);
    program.until_stored("a", &[1, 2, 3]).await;
    clock.advance(HOUR_MS);
    program.until_stored("a", &[1, 2, 3, 5]).await;
    assert_eq!(program.rows("journals_inbox").await, 1);
}

#[tokio::test(start_paused = true)]
async fn idle_keys_with_timers_have_no_process_and_all_fire_once() {
    const KEYS: u64 = 1_500;
    let (program, clock) = Program::alone(|builder| builder).await;
    for key in 0..KEYS {
        program.call(&key.to_string(), [timer("t", 1, 1)]).await.unwrap();
    }
    until("all are idle", async || program.running_servers() == 0).await;
    clock.advance(HOUR_MS);
    until("all have fired", async || program.rows("journals_inbox").await == 0).await;
    let journals = program.journals.table().find().all().await.unwrap();
    assert_eq!(journals.iter().filter(|journal| journal.numbers == [1]).count() as u64, KEYS);
}

#[tokio::test(start_paused = true)]
async fn a_failed_timer_holds_up_no_call_and_can_be_replaced() {
    let (program, clock) = Program::alone(|builder| builder).await;
    program.call("a", [Timer(name("t"), Duration::ZERO, vec![Append(9), Fail])]).await.unwrap();
    let inbox = program.node.table::<Vec<mnemon::Term>>("journals_inbox").unwrap();
    until("it fails", async || inbox.find().all().await.unwrap()[0][3] == mnemon::Term::from(1)).await;
    program.call("a", [timer("t", 1, 1)]).await.unwrap();
    program.world.is_repaired.store(true, SeqCst);
    clock.advance(HOUR_MS);
    program.until_stored("a", &[1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_schedule_keeps_its_times_through_failures_downtime_and_being_set_again() {
    let (program, clock) = Program::alone(|builder| builder.attempts(1)).await;
    let (start, hourly) = (program.node.now(), Schedule::every(Duration::from_hours(1)));
    let set = async || program.journals.schedule("a", "s", &hourly, vec![AppendDue, Fail]).await.unwrap();
    let next_hour = async || {
        let next = program.journals.waiting(1).await.unwrap()[0].time;
        next.duration_since(start).unwrap().as_secs_f64() / 3_600.0
    };
    set().await;
    clock.advance(HOUR_MS + 7);
    until("the run fails", async || program.journals.dead_letters().size() == 1).await;
    program.world.is_repaired.store(true, SeqCst);

    program.journals.stop().await;
    clock.advance(3 * HOUR_MS);
    set().await;
    assert_eq!(next_hour().await, 2.0);
    program.journals.serve(program.clone()).await.unwrap();
    program.until_stored("a", &[120]).await;
    assert_eq!(next_hour().await, 5.0);

    let letter = program.journals.dead_letters().find().first().await.unwrap().unwrap();
    program.journals.retry_dead_letter(&letter.id).await.unwrap();
    program.until_stored("a", &[120, 60]).await;
}

#[tokio::test(start_paused = true)]
async fn timers_fire_at_absolute_times_and_by_cron_until_their_handler_cancels_them() {
    let (program, clock) = Program::alone(|builder| builder).await;
    // The clock starts at 00:16:40 UTC, which is 09:16:40 in Tokyo.
    let cron = Schedule::cron("0 10 * * *", "Asia/Tokyo").unwrap();
    program.journals.schedule("a", "cron", &cron, vec![AppendDue, Cancel(name("cron"))]).await.unwrap();
    for (timer, minutes) in [("past", 0), ("future", 30)] {
        let at = Schedule::at(program.node.now() + Duration::from_mins(minutes) - Duration::from_secs(1));
        program.journals.schedule("a", timer, &at, vec![Append(minutes as u32)]).await.unwrap();
    }
    program.until_stored("a", &[0]).await;
    clock.advance(HOUR_MS);
    program.until_stored("a", &[0, 30, 43]).await;
    assert_eq!(program.rows("journals_inbox").await, 0);
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_timer_cancels_its_dead_letter_and_no_other() {
    let (program, _) = Program::alone(|builder| builder.attempts(1)).await;
    let failing = |timer| Timer(name(timer), Duration::ZERO, vec![Fail]);
    program.call("a", [failing("t"), failing("u")]).await.unwrap();
    program.call("b", [failing("t")]).await.unwrap();
    until("all fail", async || program.journals.dead_letters().size() == 3).await;
    program.call("a", [Cancel(name("t"))]).await.unwrap();
    program.journals.cancel_timer("b", "u").await.unwrap();
    let letters = program.journals.dead_letters().find().all().await.unwrap();
    let left = BTreeSet::from_iter(letters.iter().map(|of| (of.key.as_str(), of.timer.as_deref())));
    assert_eq!(left, BTreeSet::from([(Some("a"), Some("u")), (Some("b"), Some("t"))]));
}
