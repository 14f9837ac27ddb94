//! Tests of calling registered functions on other nodes.

use std::time::Duration;

use mnemon_distribution::Error;
use mnemon_otp::ExitReason;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::net::Net;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    article: String,
    pieces: u32,
    price: Option<f64>,
}

#[tokio::test]
async fn a_function_runs_on_the_node_that_is_named() {
    let (_net, nodes) = Net::of(3);
    for node in &nodes {
        let own = node.name().to_owned();
        node.register("describe", move |order: Order| {
            let own = own.clone();
            async move { (own, order.pieces, order.price.ok_or("no price")) }
        });
    }
    let order = Order { article: "nuts".to_owned(), pieces: 3, price: None };
    for name in ["n1", "n2", "n3"] {
        let (on, pieces, price): (String, u32, Result<f64, String>) =
            nodes[0].call(name, "describe", &order).await.unwrap();
        assert_eq!((on.as_str(), pieces, price), (name, 3, Err("no price".to_owned())));
    }
}

#[tokio::test(start_paused = true)]
async fn each_failure_has_its_own_error() {
    let (net, nodes) = Net::of(2);
    let (one, two) = (&nodes[0], &nodes[1]);
    two.register("double", async |number: u32| number * 2);
    two.register("fail", async |(): ()| -> u32 { panic!("no luck") });
    two.register("wait", async |(): ()| std::future::pending::<()>().await);

    let missing = one.call::<u32>("n9", "double", &2).await.unwrap_err();
    assert_eq!(missing, Error::NoNode { node: "n9".to_owned(), nodes: "n1, n2".to_owned() });
    let missing = one.call::<u32>("n2", "triple", &2).await.unwrap_err();
    assert_eq!(missing, Error::NoFunction { node: "n2".to_owned(), function: "triple".to_owned() });
    for mismatch in [
        one.call::<u32>("n2", "double", "two").await.unwrap_err(),
        one.call::<String>("n2", "double", &2).await.unwrap_err(),
    ] {
        assert!(matches!(mismatch, Error::Mismatch { .. }), "{mismatch:?}");
        assert!(!mismatch.is_retryable());
    }

    let Error::Exit { node, name, reason: ExitReason::Panic(panic) } =
        one.call::<u32>("n2", "fail", &()).await.unwrap_err()
    else {
        panic!("the panic is reported");
    };
    assert_eq!((node.as_str(), name.as_str(), panic.message.as_str()), ("n2", "fail", "no luck"));
    assert!(panic.location.as_ref().unwrap().contains("calls.rs"));

    let late = one.call_within::<()>("n2", "wait", &(), SECOND).await.unwrap_err();
    assert_eq!(late, Error::Timeout { node: "n2".to_owned(), within: SECOND });
    assert!(late.is_outcome_unknown());

    net.cut(&["n2"]);
    let away = one.call::<u32>("n2", "double", &2).await.unwrap_err();
    assert!(away.is_retryable() && !away.is_outcome_unknown(), "{away:?}");
    net.cut(&[]);
    assert_eq!(one.call::<u32>("n2", "double", &2).await, Ok(4));
    assert!(two.unregister("double") && !two.unregister("double"));
    assert!(matches!(one.call::<u32>("n2", "double", &2).await, Err(Error::NoFunction { .. })));
}

#[tokio::test(start_paused = true)]
async fn one_deadline_holds_over_all_hops_and_ends_what_runs() {
    let (_net, nodes) = Net::of(3);
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let third = nodes[2].clone();
    // The nested call asks for a minute, but is capped by its caller's deadline.
    nodes[1].register("ask_third", move |(): ()| {
        let (third, sender) = (third.clone(), sender.clone());
        async move {
            let began = Instant::now();
            let asked = third.call_within::<()>("n3", "wait", &(), Duration::from_secs(60)).await;
            sender.send((asked.is_err(), began.elapsed())).expect("the test listens");
        }
    });
    struct Ends(mpsc::UnboundedSender<()>);
    impl Drop for Ends {
        fn drop(&mut self) {
            let _ = self.0.send(());
        }
    }
    let (ends, mut ended) = mpsc::unbounded_channel();
    nodes[2].register("wait", move |(): ()| {
        let ends = Ends(ends.clone());
        async move {
            std::future::pending::<()>().await;
            drop(ends);
        }
    });
    let began = Instant::now();
    let late = nodes[0].call_within::<()>("n2", "ask_third", &(), 2 * SECOND).await;
    assert!(matches!(late, Err(Error::Timeout { .. })), "{late:?}");
    ended.recv().await.expect("the last function is ended, too");
    assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
    if let Ok((is_refused, after)) = receiver.try_recv() {
        assert!(is_refused && after < 3 * SECOND, "{after:?}");
    }
}

#[tokio::test]
async fn a_multicall_gives_the_replies_and_the_nodes_that_failed() {
    let (net, nodes) = Net::of(4);
    for node in &nodes[..3] {
        let length = node.name().len();
        node.register("length", move |more: usize| async move { length + more });
    }
    net.cut(&["n2"]);
    let all = nodes[0].multicall::<usize>("length", &10, SECOND).await.unwrap();
    assert_eq!(all.replies, [("n1".to_owned(), 12), ("n3".to_owned(), 12)]);
    let [(two, away), (four, missing)] = &all.failed[..] else { panic!("{:?}", all.failed) };
    assert!(two == "n2" && matches!(away, Error::NoConnection { .. }), "{away}");
    assert!(four == "n4" && matches!(missing, Error::NoFunction { .. }), "{missing}");
}

#[tokio::test]
async fn a_cast_runs_without_an_answer_and_a_ping_has_one() {
    let (net, nodes) = Net::of(2);
    let (sender, mut receiver) = mpsc::unbounded_channel();
    nodes[1].register("log", move |text: String| {
        let sender = sender.clone();
        async move { sender.send(text).expect("the test listens") }
    });
    nodes[0].cast("n2", "log", "hello").unwrap();
    assert_eq!(receiver.recv().await.as_deref(), Some("hello"));
    assert!(nodes[0].ping("n2", SECOND).await.is_ok() && nodes[0].ping("n1", SECOND).await.is_ok());

    nodes[0].disconnect(&["n2"]);
    assert!(matches!(nodes[0].cast("n2", "log", "hello"), Err(Error::NoConnection { .. })));
    assert!(matches!(nodes[0].ping("n2", SECOND).await, Err(Error::NoConnection { .. })));
    nodes[0].reconnect();
    assert!(nodes[0].ping("n2", SECOND).await.is_ok());
    drop(net);
}
