//! The servers' tables and alarms, as an operator sees them.

use std::net::SocketAddr;
use std::time::Duration;

use mnemon::backup::{Mode, RestorePlan};
use mnemon::testing::TestCluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::journal::Step::{Append, Fail, Timer};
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
