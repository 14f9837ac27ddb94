//! The servers' tables and alarms, as an operator sees them.

use std::net::SocketAddr;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use mnemon::Node;
use mnemon::backup::{Mode, RestorePlan};
use mnemon::testing::TestCluster;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::journal::Step::{Append, Emit, Fail, Timer};
use crate::journal::{Program, World, name};
use crate::until;

/// Sends a request that ends the connection, and returns the response.
async fn ask(address: Option<SocketAddr>, request: &str) -> String {
    let mut stream = TcpStream::connect(address.expect("it is configured")).await.expect("the node listens");
    stream.write_all(request.as_bytes()).await.expect("the node reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("the node responds");
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_clients_the_console_and_backups_work_on_the_tables_of_servers() {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let cluster = TestCluster::start_with(1, move |node| node.resp(any_port).http(any_port)).await.unwrap();
    let (node, program) =
        (&cluster[0], Program::start(&cluster[0], &World::new(), |builder| builder.attempts(1)).await);
    let redis = async |command: &str| ask(node.resp_addr(), &format!("{command}\r\nQUIT\r\n")).await;
    let console = async |path: &str| {
        ask(node.http_addr(), &format!("GET /api/v1/{path} HTTP/1.0\r\nhost: localhost\r\n\r\n")).await
    };

    redis(r#"T.WRITE journals '{"name":"a","numbers":[1]}'"#).await;
    let later = Timer(name("t"), Duration::from_hours(1), vec![Append(3)]);
    assert_eq!(program.call("a", [Append(2), later]).await, Ok(vec![1, 2]));
    assert!(redis("T.READ journals a").await.contains(r#"{"name":"a","numbers":[1,2]}"#));
    assert!(console("tables/journals/records").await.contains("[1,2]"));
    assert!(redis("T.MATCH journals_inbox {}").await.contains("Append"));

    program.send("a", [Fail]).await;
    until("the alarm is raised", async || console("alarms").await.contains("journals_dead_letters")).await;
    assert!(redis("T.MATCH journals_dead_letters {}").await.contains("it is broken"));
    redis("T.CLEAR journals_dead_letters").await;
    until("it is cleared", async || !program.has_alarm("dead_letters")).await;

    node.backup(Some("before"), None).await.unwrap();
    cluster.advance(Duration::from_hours(1));
    program.until_stored("a", &[1, 2, 3]).await;
    program.call("a", [Append(4)]).await.unwrap();
    node.restore("before", RestorePlan::only(node.table_names(), Mode::Clear)).await.unwrap();
    program.until_stored("a", &[1, 2, 3]).await;

    node.drop_table("journals_outbox").await.unwrap();
    until("the missing table is reported", async || program.has_alarm("stuck_messages")).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_and_the_metrics_show_work_which_an_operator_can_retry_and_discard() {
    let node = Node::builder().http(([127, 0, 0, 1], 0).into()).start().await.unwrap();
    let hour = Duration::from_hours(1);
    let program =
        Program::start(&node, &World::new(), |builder| builder.attempts(1).effect_retries(9, hour, hour))
            .await;
    let request = async |line: &str, body: String| {
        let head = format!(
            "{line} HTTP/1.0\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}",
            body.len()
        );
        let response = ask(node.http_addr(), &format!("{head}\r\n\r\n{body}")).await;
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    };
    let get = async |path: &str| {
        serde_json::from_str::<Value>(&request(&format!("GET /api/v1/{path}"), name("")).await).unwrap()
    };
    let act = async |action: &str, work: &Value, is_dead_letter: bool| {
        let body = json!({ "id": work["id"], "is_dead_letter": is_dead_letter }).to_string();
        request(&format!("POST /api/v1/servers/journals/{action}"), body).await
    };
    program.call("a", [Emit(7), Timer(name("t"), 2 * hour, vec![Append(9)])]).await.unwrap();
    program.send("a", [Append(1), Fail]).await;
    program.send("b", [Fail]).await;
    let lines = [
        r#"mnemon_servers_backlog{servers="journals",kind="effect"} 1"#,
        r#"mnemon_servers_backlog{servers="journals",kind="timer"} 0"#,
        r#"mnemon_servers_dead_letters{servers="journals"} 2"#,
        r#"mnemon_servers_failures_total{servers="journals",kind="message"} 2"#,
        r#"mnemon_servers_failures_total{servers="journals",kind="effect"} 1"#,
        r#"mnemon_servers_latency_seconds_count{servers="journals",kind="call"} 1"#,
    ];
    until("the metrics show it", async || {
        let metrics = request("GET /metrics", name("")).await;
        lines.iter().all(|line| metrics.lines().any(|shown| shown == *line))
    })
    .await;
    assert_eq!(get("servers").await["servers"][0]["backlog"]["dead_letters"], 2);

    let work = get("servers/journals").await;
    let (effect, timer) = (&work["waiting"][0], &work["waiting"][1]);
    assert_eq!(
        (&effect["payload"], &effect["error"], &timer["timer"]),
        (&json!("7"), &json!("it is broken"), &json!("t"))
    );
    program.world.is_repaired.store(true, SeqCst);
    for letter in work["dead_letters"].as_array().unwrap() {
        let action = if letter["key"] == r#""a""# { "retry" } else { "discard" };
        assert_eq!([act(action, letter, true).await, act(action, letter, true).await], ["true", "false"]);
    }
    assert_eq!([act("retry", effect, false).await, act("discard", timer, false).await], ["true", "true"]);
    assert_eq!(act("retry", &json!({ "id": "AQ" }), false).await, "false");
    program.until_stored("a", &[1]).await;
    until("nothing is left", async || {
        get("servers/journals").await == json!({ "waiting": [], "dead_letters": [] })
    })
    .await;
    assert_eq!(get("servers/other").await["error"], "NOTABLE");
    node.shutdown().await;
}
