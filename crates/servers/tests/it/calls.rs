//! Calls and sent messages on one node.

use std::pin::pin;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use mnemon::term::from_term;
use mnemon::{Kind, Node};
use mnemon_servers::{Error, Servers};
use tokio::join;

use crate::journal::Step::{Append, Book, Call, Delete, Rename, Send, Wait};
use crate::journal::{Journal, Program, name};
use crate::until;

#[tokio::test(start_paused = true)]
async fn a_call_follows_all_messages_that_were_sent_before_it() {
    let (program, _) = Program::alone(|builder| builder).await;
    for number in 0..300 {
        program.send("a", [Append(number), Send(name("b"), vec![Append(number)])]).await;
    }
    assert_eq!(program.call("a", [Append(300)]).await.unwrap(), Vec::from_iter(0..=300));
    assert_eq!(program.call("b", []).await.unwrap(), Vec::from_iter(0..300));
    assert_eq!(program.rows("journals_inbox").await, 0);
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_share_a_commit_and_other_keys_do_not_wait() {
    let (program, _) = Program::alone(|builder| builder).await;
    let mut changes = program.journals.table().subscribe().unwrap();
    let calls = async {
        until("the first call runs", async || program.world.waiting.load(SeqCst) == 1).await;
        let mut calls = pin!(join_all((1..=20).map(|number| program.call("hot", [Append(number)]))));
        assert!(calls.as_mut().now_or_never().is_none());
        assert_eq!(program.call("other", []).await, Ok(Vec::new()));
        program.world.gate.close();
        calls.await
    };
    let (first, replies) = join!(program.call("hot", [Wait, Append(0)]), calls);
    assert_eq!((first, replies[19].clone()), (Ok(vec![0]), Ok(Vec::from_iter(0..=20))));
    assert_eq!(std::iter::from_fn(|| changes.try_recv().unwrap()).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_call_with_an_idempotency_key_returns_the_first_reply_until_the_retention_ends() {
    let (program, clock) = Program::alone(|builder| builder.retention(Duration::from_hours(1))).await;
    let once = |key, number| program.journals.call_once(key, "request", vec![Append(number)]);
    assert_eq!(join!(once("a", 1), once("a", 1), once("b", 3)), (Ok(vec![1]), Ok(vec![1]), Ok(vec![3])));
    program.call("a", [Delete]).await.unwrap();
    clock.advance(3_599_000);
    assert_eq!(once("a", 1).await, Ok(vec![1]));
    assert_eq!(once("a", 4).await, Err(Error::KeyReused { servers: name("journals") }));
    clock.advance(1_000);
    assert_eq!(once("a", 5).await, Ok(vec![5]));
}

#[tokio::test(start_paused = true)]
async fn plain_calls_keep_only_the_replies_in_flight() {
    let (program, _) = Program::alone(|builder| builder).await;
    for _ in 0..1_000 {
        program.call("a", []).await.unwrap();
    }
    assert_eq!(stored_replies(&program).await, 1);
    assert_eq!(program.rows("journals").await, 0, "an unchanged state is not stored");
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_does_not_keep_the_replies_to_later_ones() {
    let (program, _) = Program::alone(|builder| builder).await;
    program.node.set_access("seats", mnemon::AccessMode::ReadOnly).await.unwrap();
    let later = async {
        for _ in 0..100 {
            program.call("a", []).await.unwrap();
        }
    };
    join!(program.call("a", [Book { holder: 1, seat: 1 }]), later).0.unwrap_err();
    assert_eq!(stored_replies(&program).await, 1);
}

async fn stored_replies(program: &Program) -> usize {
    let table = program.node.table::<Vec<mnemon::Term>>("journals_replies").expect("it exists");
    let count = |row: &Vec<_>| from_term::<Vec<(u64, Vec<u32>)>>(&row[2]).expect("replies").len();
    table.find().all().await.expect("it can be read").iter().map(count).sum()
}

/// A late commit could repeat a call that another node has handled, once that reply has expired.
#[tokio::test(start_paused = true)]
async fn an_attempt_that_outlasts_the_retention_does_not_commit() {
    let (program, clock) = Program::alone(|builder| builder.retention(Duration::from_mins(1))).await;
    let pause = async {
        until("it runs", async || program.world.waiting.load(SeqCst) == 1).await;
        clock.advance(60_000);
        program.world.gate.close();
    };
    assert_eq!(join!(program.journals.call_once("a", "id", vec![Wait, Append(1)]), pause).0, Ok(vec![1]));
    assert_eq!(program.world.waiting.load(SeqCst), 2);

    program.node.table::<Vec<mnemon::Term>>("journals_replies").unwrap().clear().await.unwrap();
    assert_eq!(program.call("a", []).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn an_idle_server_stops_and_sees_changes_to_its_table() {
    let (program, _) = Program::alone(|builder| builder).await;
    program.call("a", [Append(1)]).await.unwrap();
    assert_eq!(program.running_servers(), 1);
    program.journals.table().update("a", |journal| journal.numbers.push(2)).await.unwrap();
    assert_eq!(program.call("a", [Append(3)]).await, Ok(vec![1, 2, 3]));
    until("it stops", async || program.running_servers() == 0).await;
    assert_eq!(program.call("a", [Delete]).await, Ok(vec![1, 2, 3]));
    assert_eq!(program.rows("journals").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_full_mailbox_is_an_error() {
    let (program, _) = Program::alone(|builder| builder.mailbox_limit(3)).await;
    program.send("a", [Wait]).await;
    until("it runs", async || program.world.waiting.load(SeqCst) == 1).await;
    program.send("a", [Append(1)]).await;
    program.send("a", [Append(2)]).await;
    let full = Error::MailboxFull { servers: name("journals") };
    assert_eq!(program.journals.send("a", Vec::new()).await, Err(full.clone()));

    let mut calls = pin!(join_all((3..6).map(|number| program.call("a", [Append(number)]))));
    assert!(calls.as_mut().now_or_never().is_none());
    assert_eq!(program.call("a", []).await, Err(full));
    program.world.gate.close();
    assert_eq!(calls.await[2], Ok(vec![1, 2, 3, 4, 5]));
}

#[tokio::test(start_paused = true)]
async fn a_message_is_sent_only_if_its_transaction_commits() {
    let (program, _) = Program::alone(|builder| builder).await;
    for (number, commits) in [(1, false), (2, true)] {
        let send = async |tx| {
            program.journals.send_in(&tx, "a", vec![Append(number)]).await?;
            program.journals.send_in(&tx, "a", vec![Append(10 * number)]).await?;
            if commits { Ok(()) } else { Err(Error::InsideHandler) }
        };
        assert_eq!(program.node.transaction(send).await.is_ok(), commits);
    }
    program.until_stored("a", &[2, 20]).await;
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_one_transaction_count_towards_the_mailbox_limit() {
    let (program, _) = Program::alone(|builder| builder.mailbox_limit(3)).await;
    let send_all = async |tx| {
        let mut results = Vec::new();
        for number in 0..4 {
            results.push(program.journals.send_in(&tx, "a", vec![Append(number)]).await);
        }
        Ok::<_, Error>(results)
    };
    let full = Err(Error::MailboxFull { servers: name("journals") });
    assert_eq!(program.node.transaction(send_all).await, Ok(vec![Ok(()), Ok(()), Ok(()), full]));
    program.until_stored("a", &[0, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_a_failed_savepoint_do_not_count_towards_the_mailbox_limit() {
    let (program, _) = Program::alone(|builder| builder.mailbox_limit(1)).await;
    let send_twice = async |tx: mnemon::Transaction| {
        let fail = async |tx| {
            program.journals.send_in(&tx, "a", vec![Append(1)]).await?;
            Err::<(), _>(Error::InsideHandler)
        };
        assert_eq!(tx.nested(fail).await, Err(Error::InsideHandler));
        program.journals.send_in(&tx, "a", vec![Append(2)]).await
    };
    assert_eq!(program.node.transaction(send_twice).await, Ok(()));
    program.until_stored("a", &[2]).await;
}

#[tokio::test(start_paused = true)]
async fn the_supervisor_stops_the_process_of_a_key() {
    let (program, _) = Program::alone(|builder| builder.idle_timeout(Duration::from_hours(1))).await;
    program.call("a", []).await.unwrap();
    assert_eq!(program.running_servers(), 1);
    program.journals.stop().await;
    assert_eq!(program.running_servers(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_handler_can_neither_call_nor_change_its_key() {
    let (program, _) = Program::alone(|builder| builder).await;
    for (step, text) in [(Call(name("b")), "use `Context::send`"), (Rename(name("b")), "the server's key")] {
        let refused = program.call("a", [Append(1), Book { holder: 1, seat: 1 }, step]).await;
        assert!(matches!(&refused, Err(Error::Failed { cause, .. }) if cause.contains(text)), "{refused:?}");
    }
    assert_eq!((program.rows("journals").await, program.rows("seats").await), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn calls_fail_without_effect_while_no_node_serves() {
    let (program, _) = Program::alone(|builder| builder).await;
    assert!(matches!(program.journals.serve(program.clone()).await, Err(Error::NotStarted { .. })));
    program.journals.stop().await;
    program.send("a", [Append(1)]).await;
    assert!(matches!(program.call("a", [Append(2)]).await, Err(Error::Unavailable { .. })));
    program.journals.serve(program.clone()).await.unwrap();
    program.until_stored("a", &[1]).await;
}

#[tokio::test]
async fn unusable_settings_are_refused() {
    let node = Node::builder().start().await.unwrap();
    let builder = || Servers::<Journal>::builder(&node, "journals");
    for builder in [
        builder().mailbox_limit(0),
        builder().retention(Duration::from_secs(1)),
        builder().call_timeout(Duration::MAX),
        builder().table(|table| table.kind(Kind::Bag)),
    ] {
        assert!(matches!(builder.open().await, Err(Error::NotStarted { .. })));
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_in_a_full_mailbox_can_send_its_successor() {
    let (program, _) = Program::alone(|builder| builder.mailbox_limit(1).attempts(1)).await;
    program.send("a", [Append(1), Send(name("a"), vec![Append(2)])]).await;
    program.until_stored("a", &[1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_is_not_repeated_once_its_reply_may_have_expired() {
    let (program, clock) = Program::alone(|builder| builder).await;
    let interrupt = async {
        until("it runs", async || program.world.waiting.load(SeqCst) == 1).await;
        clock.advance(3_600_000);
        program.kill("servers::Server");
        program.world.gate.close();
    };
    assert!(join!(program.call("a", [Wait]), interrupt).0.is_err_and(|error| error.is_outcome_unknown()));
}
