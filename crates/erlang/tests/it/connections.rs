//! Authentication, node discovery, and notification when a table or node goes away.

use std::sync::Arc;
use std::time::Duration;

use mnemon_erlang::{ErlangConfig, Everything, Nothing};
use mnemon_table::schema::Schema;

use crate::node::{Epmd, Server};

#[tokio::test]
async fn an_erlang_node_connects_to_a_hidden_one() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "pang = net_adm:ping('nobody@127.0.0.1'),
             pong = net_adm:ping(Node),
             [Node] = nodes(hidden), [] = nodes(),
             true = erlang:disconnect_node(Node),
             pong = net_adm:ping(Node)",
        )
        .await;
}

#[tokio::test]
async fn a_node_with_another_cookie_does_not_get_in() {
    let Some(server) = Server::start().await else { return };
    server.run_as("wrong", "pang = net_adm:ping(Node)").await;
}

#[tokio::test]
async fn nodes_without_rights_see_that_the_node_is_there_and_no_more() {
    let Some(server) = Server::start_with(Arc::new(Nothing), |config| config).await else { return };
    server.catalog.admin().create(Schema::builder("users").build().unwrap()).await.unwrap();
    server
        .run(
            "pong = net_adm:ping(Node),
             {ok, []} = Call(mnemon, tables),
             {error, {no_permission, _}} = Call(mnemon, {create_table, t}),
             [{error, {no_permission, _}} = Call(Name, Request)
              || Name <- [users, absent], Request <- [{read, 1}, {write, {Name, 1, 2}}, clear_table, table_info]],
             {error, {no_permission, _}} = rpc:call(Node, mnemon, delete_table, [users])",
        )
        .await;
}

#[tokio::test]
async fn a_name_is_registered_again_after_a_restart_of_epmd() {
    let Some(mut server) = Server::start().await else { return };
    let port = server.epmd.address.port();
    let taken = std::mem::replace(&mut server.epmd, Epmd::start().await.unwrap());
    drop(taken);
    server.epmd = Epmd::start_at(port).await.unwrap();
    server.wait_until_registered().await;
    server.run("pong = net_adm:ping(Node)").await;
}

#[tokio::test]
async fn the_server_connects_to_configured_nodes() {
    let Some(server) = Server::start_with(Arc::new(Everything), |config| {
        let app = format!("t{}@127.0.0.1", config.epmd.port());
        ErlangConfig { connect: vec![app.parse().unwrap()], ..config }
    })
    .await
    else {
        return;
    };
    server
        .run(
            "ok = net_kernel:monitor_nodes(true, [{node_type, hidden}]),
             Up = fun() -> receive {nodeup, Node, _} -> ok after 20000 -> never end end,
             ok = case nodes(hidden) of [Node] -> ok; [] -> Up() end,
             {ok, []} = Call(mnemon, tables),
             true = erlang:disconnect_node(Node),
             receive {nodedown, Node, _} -> ok end,
             ok = Up(),
             pong = net_adm:ping(Node)",
        )
        .await;
}

/// An unnamed node gets a dynamic name from the first node that it connects to.
#[tokio::test]
async fn a_node_without_a_name_gets_one() {
    let Some(server) = Server::start().await else { return };
    server
        .run_named(
            "undefined@127.0.0.1",
            "secret",
            "true = net_kernel:connect_node(Node), true = is_alive(), pong = net_adm:ping(Node)",
        )
        .await;
}

#[tokio::test]
async fn dropping_a_table_fires_its_monitors() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "Down = fun(Ref) -> receive {'DOWN', Ref, process, _, Reason} -> Reason after 20000 -> none end end,
             noproc = Down(monitor(process, {users, Node})),
             ok = Call(mnemon, {create_table, users}),
             Gone = monitor(process, {users, Node}), Other = monitor(process, {mnemon, Node}),
             ok = Call(mnemon, {delete_table, users}),
             shutdown = Down(Gone),
             {noproc, _} = (catch element(2, {'EXIT', _} = (catch Call(users, first)))),
             true = erlang:disconnect_node(Node),
             noconnection = Down(Other)",
        )
        .await;
}

/// The connection stays idle for several tick intervals, which is longer than the server's read timeout.
#[tokio::test]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_connection_without_requests_stays_open() {
    let short = |config| ErlangConfig { tick_time: Duration::from_secs(4), ..config };
    let Some(server) = Server::start_with(Arc::new(Everything), short).await else { return };
    server
        .run(
            "change_initiated = net_kernel:set_net_ticktime(4, 0),
             pong = net_adm:ping(Node),
             monitor_node(Node, true),
             ok = receive {nodedown, Node} -> lost after 9000 -> ok end",
        )
        .await;
}

#[tokio::test]
async fn a_message_beyond_the_limit_is_refused_and_the_connection_goes_on() {
    let small = |config| ErlangConfig { max_message_bytes: 100_000, max_answer_bytes: 50_000, ..config };
    let Some(server) = Server::start_with(Arc::new(Everything), small).await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, blobs}),
             monitor_node(Node, true),
             Blob = fun(Size) -> {write, {blobs, Size, binary:copy(<<0>>, Size)}} end,
             {error, {too_large, _}} = Call(blobs, Blob(1000000)),
             {error, {too_large, _}} = rpc:call(Node, mnemon, write, [blobs, element(2, Blob(1000000))]),
             ok = Call(blobs, Blob(90000)),
             {error, {too_large, _}} = Call(blobs, {read, 90000}),
             {ok, [90000]} = Call(blobs, all_keys),
             ok = receive {nodedown, Node} -> lost after 0 -> ok end",
        )
        .await;
}
