//! Tests of the public API. Tests that depend on time use virtual time: tokio's clock is paused and advances
//! when all tasks are idle. A few tests use two real threads and do not depend on time.

mod agents;
mod applications;
mod backoff;
mod dynamic_model;
mod events;
mod exits;
mod groups;
mod links;
mod load;
mod looking;
mod mailboxes;
mod monitors;
mod registries;
mod semantics;
mod servers;
mod supervisors;
mod supervisors_model;
mod takeovers;
mod tasks;
mod timers;

use std::time::Duration;

use mnemon_otp::{Context, ExitReason, Message, Pid, System};

/// Longer than any wait in a passing test, in virtual time.
const LIMIT: Duration = Duration::from_secs(3600);

fn system() -> System {
    System::new().expect("a test runs in a runtime")
}

/// A test message that makes a process exit with the given reason.
struct End(ExitReason);

/// Spawns a process that waits for an `End` message.
fn idle(system: &System) -> Pid {
    system.spawn(obey).expect("room for a process")
}

async fn obey(mut me: Context) -> ExitReason {
    loop {
        if let Message::User(payload) = me.receive().await
            && let Ok(End(reason)) = payload.downcast()
        {
            return reason;
        }
    }
}

/// Spawns a process that traps exits and forwards every message to a channel.
fn trapping(system: &System) -> (mnemon_otp::Me, tokio::sync::mpsc::UnboundedReceiver<Message>) {
    let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
    let mut given = None;
    system
        .spawn(|mut me: Context| {
            me.trap_exit(true);
            given = Some(me.me());
            async move { while sender.send(me.receive().await).is_ok() {} }
        })
        .expect("room for a process");
    (given.expect("the body was made"), receiver)
}
