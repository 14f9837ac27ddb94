//! Global names: each has a single server on any node, and a standby takes over when that server is gone.

use std::time::Duration;

use mnemon_distribution::{Cluster, Error};
use mnemon_otp::{
    CallOutcome, Context, Error as OtpError, ExitReason, GenServer, Init, ReplyTo, Start, Strategy,
    Supervisor, SupervisorSpec,
};
use tokio::time::{Instant, timeout};

use crate::net::{LEASE, Net};

/// Replies with the name of its node. Fails to start if it is given no node name.
struct Where(String);

impl GenServer for Where {
    type Args = Option<String>;
    type Call = ();
    type Reply = String;
    type Cast = ();
    type Continue = ();

    async fn init(node: Option<String>, _: &mut Context) -> Init<Self> {
        match node {
            Some(node) => Init::Ready(Self(node)),
            None => Init::Stop(ExitReason::error("not here")),
        }
    }

    async fn handle_call(&mut self, (): (), _: &ReplyTo<String>, _: &mut Context) -> CallOutcome<Self> {
        CallOutcome::reply(self.0.clone())
    }
}

fn start(node: &Cluster) -> Start<Where> {
    Start::new(Some(node.name().to_owned()))
}

/// Starts a supervisor with the singleton server as its child. Only one node runs the server at a time.
async fn stand_by(node: &Cluster) -> Supervisor {
    let this = node.clone();
    let child = node.global_child("where", move || start(&this));
    SupervisorSpec::new(Strategy::OneForOne).child(child).start(node.system()).await.unwrap()
}

async fn ask(node: &Cluster) -> Result<String, Error> {
    node.global::<Where>("where").call(&()).await
}

#[tokio::test(start_paused = true)]
async fn a_global_name_has_one_server_and_is_free_when_that_has_ended() {
    let (_net, nodes) = Net::of(3);
    let server = nodes[1].start_global("where", start(&nodes[1])).await.unwrap();
    for node in &nodes {
        assert_eq!(ask(node).await.as_deref(), Ok("n2"));
        assert_eq!(node.whereis("where").as_deref(), Some("n2"));
        let taken = Error::NameTaken { name: "where".to_owned(), node: "n2".to_owned() };
        assert_eq!(node.start_global("where", start(node)).await.err(), Some(taken));
    }
    let remote = nodes[0].global::<Where>("where").find().unwrap();
    let end = tokio::spawn(async move { remote.watch().await });
    server.stop(ExitReason::Shutdown, Duration::from_secs(1)).await.unwrap();
    assert_eq!(end.await.unwrap(), ExitReason::Shutdown);
    let began = Instant::now();
    let Err(Error::NoName { .. }) = ask(&nodes[0]).await else { panic!("nobody has it") };
    assert!(began.elapsed() >= Duration::from_secs(4), "another node may have taken it over");
    nodes[2].start_global("where", start(&nodes[2])).await.unwrap();
    assert_eq!(ask(&nodes[0]).await.as_deref(), Ok("n3"));
}

#[tokio::test(start_paused = true)]
async fn a_name_whose_server_does_not_start_is_free() {
    let (_net, nodes) = Net::of(2);
    let failed = nodes[0].start_global("where", Start::<Where>::new(None)).await;
    let cause = OtpError::Start(ExitReason::error("not here"));
    assert_eq!(failed.err(), Some(Error::NotStarted { name: "where".to_owned(), cause }));
    nodes[1].start_global("where", start(&nodes[1])).await.unwrap();
    for name in [String::new(), "x".repeat(256)] {
        let refused = nodes[0].start_global(&name, start(&nodes[0])).await;
        assert_eq!(refused.err(), Some(Error::BadName { bytes: name.len(), limit: 255 }));
    }
}

#[tokio::test(start_paused = true)]
async fn of_supervised_servers_one_runs_and_another_takes_over() {
    let (_net, nodes) = Net::of(3);
    let first = stand_by(&nodes[0]).await;
    assert_eq!(ask(&nodes[2]).await.as_deref(), Ok("n1"));
    let _others = [stand_by(&nodes[1]).await, stand_by(&nodes[2]).await];
    assert_eq!(ask(&nodes[2]).await.as_deref(), Ok("n1"));
    first.stop(Duration::from_secs(1)).await.unwrap();
    let second = ask(&nodes[0]).await.unwrap();
    assert_ne!(second, "n1");
    // A crashed server is restarted, on the same node or on the other standby.
    let at = nodes.iter().find(|node| node.name() == second).unwrap();
    let server = at.system().whereis("global:where").unwrap();
    at.system().exit(server, ExitReason::Kill);
    at.system().watch(server).await;
    assert_ne!(ask(&nodes[0]).await.unwrap(), "n1");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_ends_its_server_before_another_one_starts() {
    let (net, nodes) = Net::of(3);
    let _first = stand_by(&nodes[0]).await;
    assert_eq!(ask(&nodes[0]).await.as_deref(), Ok("n1"));
    let _second = stand_by(&nodes[1]).await;
    let system = nodes[0].system();
    let end = system.watch(system.whereis("global:where").unwrap());
    let began = Instant::now();
    net.cut(&["n1"]);
    assert_eq!(end.await, ExitReason::NoConnection);
    assert!(began.elapsed() <= LEASE, "it ends before another node can have the name: {:?}", began.elapsed());
    assert!(began.elapsed() >= LEASE / 2, "a short split ends nothing");
    net.free_names_of("n1");
    assert_eq!(ask(&nodes[2]).await.as_deref(), Ok("n2"));
    net.cut(&[]);
    // The first node is now a standby like the others.
    assert_eq!(ask(&nodes[0]).await.as_deref(), Ok("n2"));
    assert_eq!(system.whereis("global:where"), None);
}

#[tokio::test(start_paused = true)]
async fn a_name_that_others_have_freed_is_lost_at_once() {
    let (net, nodes) = Net::of(2);
    let server = nodes[0].start_global("where", start(&nodes[0])).await.unwrap();
    let end = nodes[0].system().watch(server.pid());
    net.free_names_of("n1");
    let ended = timeout(Duration::from_secs(1), end).await;
    assert_eq!(ended, Ok(ExitReason::NoConnection));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_suspended_for_longer_than_its_lease_stops_its_server() {
    let (net, nodes) = Net::of(3);
    let server = nodes[0].start_global("where", start(&nodes[0])).await.unwrap();
    let mut end = std::pin::pin!(nodes[0].system().watch(server.pid()));
    net.cut(&["n1"]);
    assert!(timeout(Duration::from_secs(1), &mut end).await.is_err(), "the lease still holds");
    *net.suspended.lock() += LEASE;
    assert_eq!(timeout(Duration::from_millis(200), end).await, Ok(ExitReason::NoConnection));
}
