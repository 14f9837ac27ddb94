//! Groups of servers on all nodes.

use std::time::Duration;

use mnemon_distribution::{Cluster, RemoteServer};
use mnemon_otp::{Agent, AgentServer, CallOutcome, Context, ExitReason, GenServer, Init, ReplyTo, ServerRef};
use tokio::time::timeout;

use crate::net::Net;

struct Echo;

impl GenServer for Echo {
    type Args = ();
    type Call = u32;
    type Reply = u32;
    type Cast = ();
    type Continue = ();

    async fn init((): (), _: &mut Context) -> Init<Self> {
        Init::Ready(Self)
    }

    async fn handle_call(&mut self, call: u32, _: &ReplyTo<u32>, _: &mut Context) -> CallOutcome<Self> {
        CallOutcome::reply(call)
    }
}

async fn echo(node: &Cluster) -> ServerRef<Echo> {
    let server = ServerRef::<Echo>::start(node.system(), ()).await.unwrap();
    node.join::<Echo>("echoes", server.pid()).unwrap();
    server
}

/// Waits until `node` sees `count` members.
async fn see(node: &Cluster, count: usize) -> Vec<RemoteServer<Echo>> {
    let seen = async {
        loop {
            let members = node.members("echoes");
            if members.len() == count {
                return members;
            }
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(60), seen).await.expect("members are told")
}

#[tokio::test(start_paused = true)]
async fn members_are_called_from_all_nodes_and_leave_when_they_end() {
    let (_net, nodes) = Net::of(3);
    let servers = [echo(&nodes[0]).await, echo(&nodes[1]).await, echo(&nodes[1]).await];
    for node in &nodes {
        let members = see(node, 3).await;
        for member in &members {
            assert_eq!(member.call(&7).await, Ok(7), "{member:?}");
        }
    }
    let own = see(&nodes[1], 3).await;
    assert_eq!(
        own.iter().map(RemoteServer::node).collect::<Vec<_>>(),
        ["n2", "n2", "n1"],
        "own ones are first"
    );
    nodes[1].system().exit(servers[1].pid(), ExitReason::Kill);
    assert!(nodes[0].leave("echoes", servers[0].pid()));
    assert!(!nodes[0].leave("echoes", servers[0].pid()));
    for node in &nodes {
        let [last] = &see(node, 1).await[..] else { panic!("one is left") };
        assert_eq!((last.node(), last.call(&8).await), ("n2", Ok(8)));
    }
    assert_eq!(nodes[1].join::<Echo>("echoes", servers[1].pid()), Err(mnemon_otp::Error::NoProcess));
    let [group] = &nodes[2].groups()[..] else { panic!("one group on one node") };
    assert_eq!((group.group.as_str(), group.node.as_str(), group.members), ("echoes", "n2", 1));
}

#[tokio::test(start_paused = true)]
async fn members_of_a_node_that_is_gone_are_gone_until_it_is_back() {
    let (net, nodes) = Net::of(3);
    let first = echo(&nodes[0]).await;
    see(&nodes[2], 1).await;
    net.cut(&["n1"]);
    see(&nodes[2], 0).await;
    // Changes made during the partition are announced after it heals.
    nodes[0].system().exit(first.pid(), ExitReason::Kill);
    nodes[0].system().watch(first.pid()).await;
    let (_second, _third) = (echo(&nodes[0]).await, echo(&nodes[2]).await);
    see(&nodes[0], 1).await;
    net.cut(&[]);
    for node in &nodes {
        for member in see(node, 2).await {
            assert_eq!(member.call(&9).await, Ok(9));
        }
    }
}

#[tokio::test]
async fn a_process_that_is_in_no_group_is_not_called_by_its_pid() {
    let (_net, nodes) = Net::of(2);
    let agent = Agent::start(nodes[1].system(), || 1).await.unwrap();
    let remote = nodes[0].server::<AgentServer<i32>>("n2", agent.pid().to_string());
    assert_eq!(remote.watch().await, ExitReason::NoProcess);
}
