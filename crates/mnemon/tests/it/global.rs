//! Cluster-wide singleton servers on real nodes.

use std::path::PathBuf;
use std::time::Duration;

use mnemon::Node;
use mnemon::cluster::Error;
use mnemon::otp::{
    CallOutcome, Context, Error as OtpError, ExitReason, GenServer, Init, ReplyTo, Start, Strategy,
    Supervisor, SupervisorSpec,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::cluster::{cluster, cluster_with, stop};
use crate::processes::{LIMIT, all_up};

/// Replies with the name of its node.
struct Where(String);

impl GenServer for Where {
    type Args = String;
    type Call = ();
    type Reply = String;
    type Cast = ();
    type Continue = ();

    async fn init(node: String, _: &mut Context) -> Init<Self> {
        Init::Ready(Self(node))
    }

    async fn handle_call(&mut self, (): (), _: &ReplyTo<String>, _: &mut Context) -> CallOutcome<Self> {
        CallOutcome::reply(self.0.clone())
    }
}

async fn supervise(node: &Node) -> Result<Supervisor, OtpError> {
    let name = node.name().to_owned();
    let child = node.cluster().global_child("where", move || Start::<Where>::new(name.clone()));
    SupervisorSpec::new(Strategy::OneForOne).child(child).start(node.system()).await
}

/// Returns the name of the node that runs the server, waiting until the server is running.
async fn ask(node: &Node) -> String {
    node.cluster().global::<Where>("where").call_within(&(), LIMIT).await.expect("one of them runs it")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_global_server_fails_over_when_its_node_stops_or_is_lost() {
    let mut nodes = cluster("global", 3).await;
    all_up(&nodes).await;
    for node in &nodes {
        supervise(node).await.unwrap();
        assert_eq!(ask(&nodes[2]).await, "n1");
    }
    let refused = nodes[1].cluster().start_global("where", Start::<Where>::new(String::new())).await;
    assert!(matches!(refused, Err(Error::NameTaken { .. })), "{refused:?}");

    // A node that stops releases its names.
    let began = Instant::now();
    nodes.remove(0).shutdown().await;
    let second = ask(&nodes[0]).await;
    assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());

    // A node that is cut off stops its server, and the remaining nodes release the server's name. Only two of
    // the three members are still running, so restart the stopped one before cutting a node off.
    let address = nodes[0].cluster_addr().map(|address| address.to_string());
    let place = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("global");
    let back = Node::builder().name("n1").data(place.join("n1")).secret("of these tests");
    let back = back.cluster(([127, 0, 0, 1], 0).into()).join(address).start().await.unwrap();
    supervise(&back).await.unwrap();
    nodes.push(back);
    all_up(&nodes).await;
    let (lost, others): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| node.name() == second);
    let [lost] = &lost[..] else { panic!("it runs on one") };
    let names: Vec<&str> = others.iter().map(Node::name).collect();
    let end = lost.system().watch(lost.system().whereis("global:where").unwrap());
    lost.cluster().disconnect(&names);
    assert_eq!(timeout(LIMIT, end).await, Ok(ExitReason::NoConnection));
    let third = ask(&others[0]).await;
    assert!(names.contains(&third.as_str()), "{third}");
    lost.cluster().reconnect();
    stop(others).await;
    lost.shutdown().await;
}

pub(crate) async fn http_get(node: &Node, route: &str) -> String {
    let mut stream = TcpStream::connect(node.http_addr().unwrap()).await.unwrap();
    stream
        .write_all(format!("GET /api/v1/{route} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_of_each_node_lists_global_names_and_groups() {
    let nodes = cluster_with("global-listed", 2, |node| node.http(([127, 0, 0, 1], 0).into())).await;
    all_up(&nodes).await;
    supervise(&nodes[1]).await.unwrap();
    assert_eq!(ask(&nodes[0]).await, "n2");
    let server = nodes[1].system().whereis("global:where").unwrap();
    nodes[1].cluster().join::<Where>("places", server).unwrap();
    let listed =
        [r#""global_names":[{"name":"where","node":"n2"}]"#, r#"{"group":"places","node":"n2","members":1}"#];
    let until = Instant::now() + LIMIT;
    for node in &nodes {
        loop {
            let tree = http_get(node, "tree").await;
            if listed.iter().all(|part| tree.contains(part)) {
                break;
            }
            assert!(Instant::now() < until, "{tree}");
        }
    }
    stop(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_global_server_outlasts_more_failures_than_the_restart_limit() {
    let node = crate::node().await;
    supervise(&node).await.unwrap();
    for _ in 0..6 {
        assert_eq!(ask(&node).await, node.name());
        let server = node.system().whereis("global:where").unwrap();
        node.system().exit(server, ExitReason::Kill);
        node.system().watch(server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supervisor_that_gives_up_and_a_locked_out_handle_raise_alarms() {
    let node = Node::builder().http(([127, 0, 0, 1], 0).into()).start().await.unwrap();
    let child = mnemon::otp::ChildSpec::process("mailer", "test", |_| async { ExitReason::error("refused") });
    SupervisorSpec::new(Strategy::OneForOne).child(child).start(node.system()).await.unwrap();
    let prices = || node.open_or_create::<(u32, u32)>("prices");
    let old = prices().await.unwrap();
    prices().migration("cents", |price: (u32, u32)| price).await.unwrap();
    assert!(old.write(&(1, 1)).await.is_err());
    let (until, mut polls) = (Instant::now() + LIMIT, tokio::time::interval(Duration::from_millis(100)));
    for name in ["supervisor_stopped", "locked_out"] {
        while !http_get(&node, "alarms").await.contains(name) {
            assert!(polls.tick().await < until, "{name}");
        }
    }
    node.shutdown().await;
}
