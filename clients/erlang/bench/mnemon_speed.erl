%% Compares mnemon with Mnesia on three application nodes that each have a RAM copy. It needs three empty Mnemon
%% nodes, and takes about a minute.
%%
%%   erl -name speed@127.0.0.1 -setcookie COOKIE -noshell -pa EBIN -run mnemon_speed main NODE...
-module(mnemon_speed).

-export([main/1]).

-define(KEYS, 10000).
-define(PROCESSES, 16).
-define(RUN_MS, 2000).
-define(ROUNDS, 3).

-spec main([string()]) -> no_return().
main(Names) ->
    ok = logger:set_primary_config(level, error),
    Apps = [node(), start_peer(), start_peer()],
    _ = rpc:multicall(Apps, mnesia, start, []),
    {ok, _} = mnesia:change_config(extra_db_nodes, tl(Apps)),
    Nodes = [list_to_atom(Name) || Name <- Names],
    lists:foreach(fun(LocalReads) -> compare(Apps, [{nodes, Nodes}, {local_reads, LocalReads}]) end, [false, true]),
    halt(0).

start_peer() ->
    Args = ["-setcookie", atom_to_list(erlang:get_cookie()), "-pa", filename:dirname(code:which(mnemon))],
    {ok, _, Node} = peer:start_link(#{name => peer:random_name(), host => "127.0.0.1", args => Args}),
    Node.

compare(Apps, Settings) ->
    _ = rpc:multicall(Apps, mnemon, start, [Settings]),
    _ = [fill(Db, Apps) || Db <- [mnemon, mnesia]],
    Workloads = [{dirty_read, 1, fun read/2}, {transaction, ?PROCESSES, fun increment/2}],
    lists:foreach(fun({Name, Processes, Operation}) ->
        Rounds = [[rate(Db, Processes, Operation) || Db <- [mnemon, mnesia]] || _ <- lists:seq(1, ?ROUNDS)],
        [Own, Peer] = [median([lists:nth(N, Round) || Round <- Rounds]) || N <- [1, 2]],
        io:format("~p, ~p: mnemon ~b/s, mnesia ~b/s, ratio ~.3f~n", [Name, lists:last(Settings), Own, Peer, Own / Peer])
    end, Workloads),
    _ = [{atomic, ok} = Db:delete_table(table(Db)) || Db <- [mnemon, mnesia]],
    ok.

%% Both databases name an ETS table after the table.
table(mnemon) -> mnemon_account;
table(mnesia) -> mnesia_account.

fill(Db, Apps) ->
    {atomic, ok} = Db:create_table(table(Db), [{ram_copies, Apps}]),
    {atomic, _} = Db:sync_transaction(fun() -> [Db:write({table(Db), Key, 0}) || Key <- lists:seq(1, ?KEYS)] end).

read(Db, Key) -> [_] = Db:dirty_read(table(Db), Key).

increment(Db, Key) ->
    Tab = table(Db),
    {atomic, ok} = Db:transaction(fun() -> [{_, _, N}] = Db:wread({Tab, Key}), Db:write({Tab, Key, N + 1}) end).

%% Operations per second.
rate(Db, Processes, Operation) ->
    Until = erlang:monotonic_time(millisecond) + ?RUN_MS,
    Run = fun(Number) -> erpc:send_request(node(), fun() -> repeat(Db, Operation, Number * 617, Until, 0) end) end,
    lists:sum([erpc:receive_response(Request) || Request <- lists:map(Run, lists:seq(1, Processes))]) * 1000 div ?RUN_MS.

%% Reading the clock costs as much as a local read, so it is done for every 16th operation.
repeat(Db, Operation, Key, Until, Count) ->
    case Count rem 16 =:= 0 andalso erlang:monotonic_time(millisecond) >= Until of
        true ->
            Count;
        false ->
            _ = Operation(Db, Key rem ?KEYS + 1),
            repeat(Db, Operation, (Key + 7919) rem ?KEYS, Until, Count + 1)
    end.

median(Values) -> lists:nth(length(Values) div 2 + 1, lists:sort(Values)).
