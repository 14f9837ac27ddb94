//! Timers.

use std::time::Duration;

use crate::journal::Step::{Append, Cancel, Fail, Timer};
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
    program.world.is_repaired.store(true, std::sync::atomic::Ordering::SeqCst);
    clock.advance(HOUR_MS);
    program.until_stored("a", &[1]).await;
}
