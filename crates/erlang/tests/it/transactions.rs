//! Client-driven transactions: reads with their tokens, and writes.

use crate::node::{Server, compiled_client};

#[tokio::test]
async fn a_transaction_is_applied_if_what_it_has_read_still_holds() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t, [{attributes, [k, v]}, {index, [v]}]}),
             [ok = Call(t, {write, {t, K, 0}}) || K <- [a, b]],
             Read = fun(Reads, Writes, Request) -> Call(mnemon, {transaction_open, <<1>>, Reads ++ Writes, {t, Request}}) end,
             Commit = fun(Reads, Writes) -> Call(mnemon, {transaction_commit, Reads ++ Writes}) end,
             Requests = [{read, a}, {read, absent}, {match_object, {t, '_', 0}}, {index_read, v, 0}, all_keys,
                         {select, [{{t, '$1', '$2'}, [{'<', '$2', 5}], ['$1']}]}],
             Reads = [begin {ok, _, Token} = Read([], [], Request), {t, Request, Token} end || Request <- Requests],
             {ok, [ok, ok, true, 4]} =
                 Commit(Reads, [{t, {write, {t, a, 9}}}, {t, {delete, b}}, {t, {insert_new, {t, c, 1}}}, {t, {update_counter, c, 3}}]),
             {ok, [{t, a, 9}]} = Call(t, {read, a}), {ok, []} = Call(t, {read, b}), {ok, [{t, c, 4}]} = Call(t, {read, c}),
             %% Each of them but that of the absent key would give something else now.
             [{error, {conflict, _}} = Commit([Before], [{t, {delete, a}}]) || {_, Request, _} = Before <- Reads, Request =/= {read, absent}],
             {ok, [ok]} = Commit([lists:nth(2, Reads)], [{t, {delete, a}}]),
             {error, {conflict, _}} = Read([hd(Reads)], [], {read, c}),
             {ok, []} = Call(t, {read, a})",
        )
        .await;
}

#[tokio::test]
async fn a_transaction_sees_its_own_writes_and_nobody_else_does() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}), ok = Call(t, {write, {t, a, 1}}),
             Writes = [{t, {write, {t, b, 2}}}, {t, {delete, a}}],
             {ok, [{t, b, 2}], Token} = Call(mnemon, {transaction_open, <<1>>, Writes, {t, {match_object, {t, '_', '_'}}}}),
             {ok, [{t, a, 1}]} = Call(t, {match_object, {t, '_', '_'}}),
             {ok, [ok, ok]} = Call(mnemon, {transaction_commit, Writes ++ [{t, {match_object, {t, '_', '_'}}, Token}]}),
             {ok, [{t, b, 2}]} = Call(t, {match_object, {t, '_', '_'}}),
             %% All or nothing.
             {error, {bad_record, _}} = Call(mnemon, {transaction_commit, [{t, {delete, b}}, {t, {write, {t, 1}}}]}),
             {ok, [{t, b, 2}]} = Call(t, {read, b}),
             {error, {bad_request, _}} = Call(mnemon, {transaction_commit, [{t, {read, b}}]})",
        )
        .await;
}

/// Uses the Elixir client, which is compiled first and then runs in a plain Erlang node.
#[tokio::test]
async fn transfers_of_many_processes_lose_nothing() {
    let (Some(server), Some(client)) = (Server::start().await, compiled_client()) else { return };
    let script = "
        true = code:add_path(\"CLIENT\"), non_existing = code:which('Elixir.Enum'),
        M = 'Elixir.Mnemon', Accounts = lists:seq(1, 4),
        ok = M:create_table(Node, accounts, [{attributes, [id, coins]}]),
        [ok = M:write(Node, {accounts, Id, 100}) || Id <- Accounts],
        Sum = fun(Where) -> {ok, All} = M:match_object(Where, {accounts, '_', '_'}), lists:sum([Coins || {accounts, _, Coins} <- All]) end,
        Move = fun(From, To, Coins) ->
            M:transaction(Node, fun(Tx) ->
                {ok, [{accounts, From, Has}]} = M:read(Tx, accounts, From),
                ok = M:write(Tx, {accounts, From, Has - Coins}),
                %% It sees what it has written, also where both are one.
                {ok, [{accounts, To, Gets}]} = M:read(Tx, accounts, To),
                ok = M:write(Tx, {accounts, To, Gets + Coins}),
                400 = Sum(Tx)
            end)
        end,
        Movers = [spawn_monitor(fun() -> [{ok, 400} = Move(rand:uniform(4), rand:uniform(4), K) || K <- lists:seq(1, 15)] end) || _ <- Accounts],
        [receive {'DOWN', Ref, _, _, Reason} -> normal = Reason end || {_, Ref} <- Movers],
        400 = Sum(Node),
        {error, {aborted, enough}} = M:transaction(Node, fun(Tx) -> ok = M:write(Tx, {accounts, 1, 0}), M:abort(Tx, enough) end),
        {error, {no_table, _}} = M:transaction(Node, fun(Tx) -> M:write(Tx, {absent, 1, 0}) end),
        400 = Sum(Node),
        %% Four times the steps send about four times the bytes, also after failover and a failed read.
        Sent = fun() -> {_, {output, Bytes}} = erlang:statistics(io), Bytes end,
        Cost = fun(Count) ->
            Before = Sent(),
            {ok, _} = M:transaction(['absent@127.0.0.1', Node], fun(Tx) ->
                ok = M:write(Tx, {accounts, 0, Count}),
                {error, {no_table, _}} = M:read(Tx, absent, 1),
                [begin {ok, [{accounts, 0, Count}]} = M:read(Tx, accounts, 0), ok = M:write(Tx, {accounts, -K, 0}) end
                 || K <- lists:seq(1, Count)]
            end),
            Sent() - Before
        end,
        true = Cost(200) < 6 * Cost(50)";
    server.run(&script.replace("CLIENT", &client)).await;
}
