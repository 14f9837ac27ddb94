//! Remote calls to functions and servers between programs that each run their own node.

use std::time::Duration;

use crate::cluster::{cluster, stop};
use crate::directory;
use mnemon::cluster::{DownReason, Error, NodeEvent};
use mnemon::otp::{
    Agent, CallOutcome, ChildSpec, Context, ExitReason, GenServer, Init, ReplyTo, Start, Strategy,
    SupervisorSpec,
};
use mnemon::{Durability, Node, Table};

pub(crate) const LIMIT: Duration = Duration::from_secs(30);

/// Waits until each node can call all others.
pub(crate) async fn all_up(nodes: &[Node]) {
    for node in nodes {
        let mut events = node.cluster().events();
        while node.cluster().nodes().iter().filter(|other| other.down.is_none()).count() < nodes.len() {
            tokio::time::timeout(LIMIT, events.recv()).await.expect("all come up in time");
        }
    }
}

fn names(nodes: &[&str]) -> Vec<String> {
    nodes.iter().map(|node| (*node).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_call_each_other_and_hear_when_one_ends() {
    let mut nodes = cluster("processes", 3).await;
    all_up(&nodes).await;
    for node in &nodes {
        let own = node.name().to_owned();
        node.cluster().register("name", move |(): ()| {
            let own = own.clone();
            async move { own }
        });
    }
    let one = nodes[0].cluster().clone();
    let all = one.multicall::<String>("name", &(), LIMIT).await.unwrap();
    assert_eq!(all.replies.into_iter().map(|(_, name)| name).collect::<Vec<_>>(), names(&["n1", "n2", "n3"]));
    assert!(all.failed.is_empty(), "{:?}", all.failed);
    assert!(one.ping("n3", LIMIT).await.is_ok());
    // A string is copied whole. Unoptimised code takes seconds to decode as many elements of a `Vec`, during
    // which it can delay heartbeats until the connection is closed.
    let large = "7".repeat(5 << 20);
    nodes[1].cluster().register("length", async |text: String| text.len());
    assert_eq!(one.call_within::<usize>("n2", "length", &large, LIMIT).await, Ok(large.len()));

    // Watch a server on n3, then stop n3. The watcher must be notified that the server has exited.
    let mut events = one.events();
    let agent = Agent::begin(|| 1).name("one").start(nodes[2].system()).await.unwrap();
    assert!(agent.is_alive());
    let server = one.server::<()>("n3", "one");
    let mut end = std::pin::pin!(server.watch());
    tokio::select! {
        biased;
        reason = &mut end => panic!("it runs, and has ended with {reason}"),
        // Requests are delivered in order, so the watch is in place once the ping returns.
        answered = one.ping("n3", LIMIT) => drop(answered.unwrap()),
    }
    let last = nodes.pop().unwrap();
    last.shutdown().await;
    let down = tokio::time::timeout(LIMIT, events.recv()).await.unwrap().unwrap();
    assert_eq!(down, NodeEvent::Down { node: "n3".to_owned(), reason: DownReason::Stopped });
    let reason = tokio::time::timeout(LIMIT, end).await.unwrap();
    assert!(matches!(reason, ExitReason::NoConnection | ExitReason::Shutdown), "{reason}");
    assert!(matches!(one.call::<String>("n3", "name", &()).await, Err(Error::NoConnection { .. })));
    stop(nodes).await;
}

/// Keeps a count and saves it on termination.
struct Counter {
    count: u32,
    saved: Table<(u8, u32)>,
}

impl GenServer for Counter {
    type Args = Table<(u8, u32)>;
    type Call = ();
    type Reply = u32;
    type Cast = ();
    type Continue = ();

    async fn init(saved: Table<(u8, u32)>, ctx: &mut Context) -> Init<Self> {
        ctx.trap_exit(true);
        let count = saved.read(&0).await.unwrap().map_or(0, |(_, count)| count);
        Init::Ready(Self { count, saved })
    }

    async fn handle_call(&mut self, (): (), _: &ReplyTo<u32>, _: &mut Context) -> CallOutcome<Self> {
        self.count += 1;
        CallOutcome::reply(self.count)
    }

    async fn terminate(&mut self, _: &ExitReason, _: &mut Context) {
        self.saved.write(&(0, self.count)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_a_program_can_save_their_state_when_their_node_stops() {
    let data = directory("saving_servers");
    for expected in 1..=3 {
        let node = Node::builder().name("n1").data(&data).start().await.unwrap();
        let saved = node.open_or_create::<(u8, u32)>("saved").disc(Durability::Commit).await.unwrap();
        let child =
            ChildSpec::server_with("counter", move || Start::<Counter>::new(saved.clone()).name("counter"));
        SupervisorSpec::new(Strategy::OneForOne).child(child).start(node.system()).await.unwrap();
        node.cluster().expose::<Counter>("counter");
        assert_eq!(node.cluster().server::<Counter>("n1", "counter").call(&()).await, Ok(expected));
        node.shutdown().await;
    }
}
