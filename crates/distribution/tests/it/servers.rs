//! Servers on other nodes: calls and casts in order, links and monitors.

use std::time::Duration;

use mnemon_distribution::{Cluster, Error, RemoteServer};
use mnemon_otp::{
    CallOutcome, Context, ExitReason, GenServer, Init, Message, Next, ReplyTo, ServerRef, Start, System,
};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::net::Net;

/// Records the casts that it receives.
struct Log(Vec<u32>);

#[derive(Serialize, Deserialize)]
enum Ask {
    All,
    Crash,
}

impl GenServer for Log {
    type Args = ();
    type Call = Ask;
    type Reply = Vec<u32>;
    type Cast = u32;
    type Continue = ();

    async fn init((): (), _: &mut Context) -> Init<Self> {
        Init::Ready(Self(Vec::new()))
    }

    async fn handle_call(&mut self, ask: Ask, _: &ReplyTo<Vec<u32>>, _: &mut Context) -> CallOutcome<Self> {
        match ask {
            Ask::All => CallOutcome::reply(self.0.clone()),
            Ask::Crash => panic!("as asked"),
        }
    }

    async fn handle_cast(&mut self, number: u32, _: &mut Context) -> Next<Self> {
        self.0.push(number);
        Next::Wait
    }
}

/// Starts a log on the second node and returns it with a remote handle from the first node.
async fn log(nodes: &[Cluster], system: &System) -> (ServerRef<Log>, RemoteServer<Log>) {
    let server = Start::<Log>::new(()).name("log").start(system).await.unwrap();
    nodes[1].expose::<Log>("log");
    (server, nodes[0].server::<Log>("n2", "log"))
}

fn two_nodes() -> (std::sync::Arc<Net>, Vec<Cluster>, System) {
    let (net, nodes) = Net::of(2);
    let system = nodes[1].system().clone();
    (net, nodes, system)
}

#[tokio::test]
async fn casts_and_calls_of_one_node_arrive_in_order() {
    let (_net, nodes, system) = two_nodes();
    let (_, log) = log(&nodes, &system).await;
    for number in 0..1_000 {
        log.cast(&number).unwrap();
    }
    assert_eq!(log.call(&Ask::All).await.unwrap(), (0..1_000).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_server_that_was_started_again_is_found_and_one_that_is_not_exposed_is_not() {
    let (_net, nodes, system) = two_nodes();
    let (server, log) = log(&nodes, &system).await;
    log.cast(&7).unwrap();
    let Err(Error::Exit { reason: ExitReason::Panic(_), .. }) = log.call(&Ask::Crash).await else {
        panic!("its end is told");
    };
    assert_eq!(system.watch(server.pid()).await, ExitReason::NoProcess);
    assert!(matches!(log.call(&Ask::All).await, Err(Error::NoServer { .. })));
    Start::<Log>::new(()).name("log").start(&system).await.unwrap();
    assert_eq!(log.call(&Ask::All).await.unwrap(), []);

    Start::<Log>::new(()).name("secret").start(&system).await.unwrap();
    let secret = nodes[0].server::<Log>("n2", "secret");
    assert!(matches!(secret.call(&Ask::All).await, Err(Error::NoServer { .. })));
}

#[tokio::test]
async fn a_monitor_reports_why_a_remote_server_exited() {
    let (net, nodes, system) = two_nodes();
    let (server, log) = log(&nodes, &system).await;
    let (sender, receiver) = oneshot::channel();
    let watched = log.clone();
    nodes[0]
        .system()
        .spawn(async move |mut me| {
            let monitor = watched.monitor(&me).unwrap();
            let gone = me.receive_down(monitor).await;
            let again = watched.monitor(&me).unwrap();
            let _ = sender.send((gone, me.receive_down(again).await));
        })
        .unwrap();
    server.stop(ExitReason::shutdown("upgrade"), Duration::from_secs(5)).await.unwrap();
    assert_eq!(receiver.await.unwrap(), (ExitReason::shutdown("upgrade"), ExitReason::NoProcess));

    Start::<Log>::new(()).name("log").start(&system).await.unwrap();
    let end = log.watch();
    let cut = async {
        tokio::task::yield_now().await;
        net.cut(&["n1"]);
    };
    assert_eq!(tokio::join!(end, cut).0, ExitReason::NoConnection);
}

#[tokio::test]
async fn a_link_carries_ends_both_ways() {
    let (net, nodes, system) = two_nodes();
    let (server, log) = log(&nodes, &system).await;
    let linked = |trap| {
        let log = log.clone();
        let (sender, receiver) = oneshot::channel();
        let body = async move |mut me: Context| {
            me.trap_exit(trap);
            let _ = sender.send(log.link(&me).unwrap());
            match me.receive().await {
                Message::Exit { reason, .. } => reason,
                _ => ExitReason::Normal,
            }
        };
        (nodes[0].system().spawn(body).unwrap(), receiver)
    };
    let here = nodes[0].system();

    // The server exits when a linked process on the other node exits.
    let (pid, linked_now) = linked(false);
    linked_now.await.unwrap();
    assert!(here.exit(pid, ExitReason::error("disc full")));
    assert_eq!(system.watch(server.pid()).await, ExitReason::error("disc full"));

    // A linked process exits when the server exits.
    let server = Start::<Log>::new(()).name("log").start(&system).await.unwrap();
    let (pid, linked_now) = linked(false);
    let end = here.watch(pid);
    linked_now.await.unwrap();
    assert!(matches!(log.call(&Ask::Crash).await, Err(Error::Exit { .. })));
    assert!(matches!(end.await, ExitReason::Panic(_)));
    assert!(!server.is_alive());

    // A process that traps exits is notified when the nodes disconnect.
    Start::<Log>::new(()).name("log").start(&system).await.unwrap();
    let (pid, linked_now) = linked(true);
    let end = here.watch(pid);
    linked_now.await.unwrap();
    assert_eq!(log.call(&Ask::All).await.unwrap(), []);
    net.cut(&["n2"]);
    assert_eq!(end.await, ExitReason::NoConnection);
}
