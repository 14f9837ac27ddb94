//! Functions that are called by name, and callers that must not wait for each other.

use std::sync::Arc;

use mnemon_erlang::{ErlangConfig, Everything, Functions};
use mnemon_term::Term;
use tokio::sync::Notify;

use crate::node::Server;

#[tokio::test]
async fn functions_are_called_by_rpc_and_erpc() {
    let functions =
        Functions::default().add("shop", "total", async |arguments: Vec<Term>| match *arguments {
            [Term::Int(price), Term::Int(count)] => Ok(Term::Int(price * count)),
            _ => Err(Term::atom("badarg")),
        });
    let with_functions = |config| ErlangConfig { functions, ..config };
    let Some(server) = Server::start_with(Arc::new(Everything), with_functions).await else { return };
    server
        .run(
            "6 = rpc:call(Node, shop, total, [2, 3]), 6 = erpc:call(Node, shop, total, [2, 3]),
             6 = rpc:block_call(Node, shop, total, [2, 3]),
             {[6], []} = rpc:multicall([Node], shop, total, [2, 3]),
             Request = erpc:send_request(Node, shop, total, [2, 3]), 6 = erpc:receive_response(Request, 20000),
             {badrpc, {'EXIT', {badarg, [{shop, total, [x], []}]}}} = rpc:call(Node, shop, total, [x]),
             {badrpc, {'EXIT', {undef, [{shop, absent, [], []}]}}} = rpc:call(Node, shop, absent, []),
             {badrpc, {'EXIT', {undef, _}}} = rpc:block_call(Node, shop, absent, []),
             {badrpc, {'EXIT', {badarg, _}}} = rpc:call(Node, shop, total, [self(), 1]),
             {badrpc, {'EXIT', {undef, _}}} = rpc:call(Node, erlang, node, []),
             ok = rpc:call(Node, mnemon, create_table, [t]),
             true = rpc:cast(Node, mnemon, write, [t, {t, 1, 2}]),
             Written = fun Written() -> case rpc:call(Node, mnemon, read, [t, 1]) of {ok, []} -> Written(); Found -> Found end end,
             {ok, [{t, 1, 2}]} = Written(),
             ok = rpc:call(Node, mnemon, write, [t, {t, 1, self()}])",
        )
        .await;
}

#[tokio::test]
async fn a_slow_call_delays_no_other_process() {
    let open = Arc::new(Notify::new());
    let gate = open.clone();
    let functions = Functions::default()
        .add("gate", "wait", move |_| {
            let gate = gate.clone();
            async move {
                gate.notified().await;
                Ok(Term::atom("opened"))
            }
        })
        .add("gate", "open", move |_| {
            open.notify_one();
            async { Ok(Term::atom("ok")) }
        });
    let with_functions = |config| ErlangConfig { functions, ..config };
    let Some(server) = Server::start_with(Arc::new(Everything), with_functions).await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}),
             Slow = erpc:send_request(Node, gate, wait, []),
             [ok = Call(t, {write, {t, K, K}}) || K <- lists:seq(1, 100)],
             no_response = erpc:wait_response(Slow, 0),
             ok = rpc:call(Node, gate, open, []),
             {response, opened} = erpc:wait_response(Slow, 20000)",
        )
        .await;
}

/// The limit is 10,000 requests per node.
#[tokio::test]
async fn a_stuck_queue_rejects_calls_and_a_busy_one_does_not() {
    let functions = Functions::default().add("gate", "wait", |_| std::future::pending());
    let with_functions = |config| ErlangConfig { functions, ..config };
    let Some(server) = Server::start_with(Arc::new(Everything), with_functions).await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}),
             [gen_server:cast({t, Node}, {update_counter, sum, 1}) || _ <- lists:seq(1, 30000)],
             Requests = [gen_server:send_request({t, Node}, {read, sum}) || _ <- lists:seq(1, 15000)],
             [{reply, {ok, [{t, sum, 30000}]}} = gen_server:receive_response(Request, 60000) || Request <- Requests],
             [erpc:send_request(Node, gate, wait, []) || _ <- lists:seq(1, 10000)],
             {error, {overloaded, _}} = Call(t, {read, sum}),
             {error, {overloaded, _}} = rpc:call(Node, mnemon, read, [t, sum]),
             true = erlang:disconnect_node(Node),
             {ok, [_]} = Call(t, {read, sum})",
        )
        .await;
}

#[tokio::test]
async fn requests_of_one_process_are_done_in_their_order() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}),
             Count = 2000,
             %% Some look at all records, and run on threads of their own.
             [case K rem 100 of
                  0 -> gen_server:cast({t, Node}, {select, [{{t, '_', '_'}, [], ['$_']}]});
                  _ -> gen_server:cast({t, Node}, {write, {t, last, K}})
              end || K <- lists:seq(1, Count + 1)],
             {ok, [{t, last, Last}]} = Call(t, {read, last}),
             Last = Count + 1,
             Callers = [spawn_monitor(fun() -> [{ok, _} = Call(t, {update_counter, sum, 1}) || _ <- lists:seq(1, 50)] end)
                        || _ <- lists:seq(1, 50)],
             [receive {'DOWN', Ref, _, _, normal} -> ok end || {_, Ref} <- Callers],
             {ok, [{t, sum, 2500}]} = Call(t, {read, sum})",
        )
        .await;
}
