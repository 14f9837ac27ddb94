%% Application nodes that start, end and pause. Each story runs on new nodes for both databases, and the results are compared.
-module(mnemon_membership).

-export([tests/2]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests(_Apps, Members) ->
    [{membership, fun() ->
         Names = [peer:random_name(), peer:random_name()],
         mnemon_suite:same(membership, story(mnesia, Names, Members), story(mnemon, Names, Members))
     end}].

story(Db, [First, Second], Members) ->
    Boot = fun(Name) -> boot(Db, Name, Members) end,
    {PeerA, A} = Boot(First),
    {PeerB, B} = Boot(Second),
    On = fun(Peer, Function, Arguments) -> peer:call(Peer, Db, Function, Arguments, 30000) end,
    Start = fun(Peer) -> ok = On(Peer, start, []), ok = On(Peer, wait_for_tables, [[pids, saved], 20000]) end,
    Write = fun(Peer) -> [ok = On(Peer, dirty_write, [{Tab, key, value}]) || Tab <- [pids, saved]] end,
    Sizes = fun(Peer) -> [On(Peer, table_info, [Tab, size]) || Tab <- [pids, saved]] end,
    Lists = fun() -> [[N || N <- [A, B], lists:member(N, On(PeerA, system_info, [Item]))] || Item <- [db_nodes, running_db_nodes]] end,
    ok = On(PeerA, create_schema, [[A, B]]),
    [ok = On(Peer, start, []) || Peer <- [PeerA, PeerB]],
    {atomic, ok} = On(PeerA, create_table, [pids, [{ram_copies, [A, B]}]]),
    {atomic, ok} = On(PeerA, create_table, [saved, [{disc_copies, [A, B]}]]),
    Write(PeerA),
    Events = peer:call(PeerA, erlang, spawn, [fun() -> {ok, _} = Db:subscribe(system), collect() end]),
    Paused = while_paused(PeerB, Lists),
    stopped = On(PeerB, stop, []),
    mnemon_suite:eventually(fun() -> Lists() =:= [[A, B], [A]] end),
    Start(PeerB),
    {Rolled, Seen} = {Sizes(PeerB), peer:call(PeerA, gen_server, call, [Events, events])},
    stopped = On(PeerB, stop, []),
    peer:stop(PeerB),
    mnemon_suite:eventually(fun() -> not lists:keymember(Second, 1, element(2, net_adm:names("127.0.0.1"))) end),
    stopped = On(PeerA, stop, []),
    Start(PeerA),
    Alone = Sizes(PeerA),
    peer:stop(PeerA),
    mnemon_suite:eventually(fun() -> not lists:keymember(First, 1, element(2, net_adm:names("127.0.0.1"))) end),
    [Paused, Rolled, Seen, Alone].

boot(Db, Name, Members) ->
    Args = ["-setcookie", atom_to_list(erlang:get_cookie()), "-pa", filename:dirname(code:which(?MODULE)), "-connect_all", "false"],
    {ok, Peer, Node} = peer:start_link(#{name => Name, host => "127.0.0.1", args => Args, connection => standard_io}),
    ok = peer:call(Peer, logger, set_primary_config, [level, error]),
    ok = peer:call(Peer, application, set_env, [mnemon_client, nodes, Members, [{persistent, true}]]),
    {module, Db} = peer:call(Peer, code, ensure_loaded, [Db]),
    {Peer, Node}.

collect() -> collect([]).

collect(Events) ->
    receive
        {mnesia_system_event, Event} -> collect([Event | Events]);
        {'$gen_call', From, events} -> gen_server:reply(From, lists:reverse(Events))
    end.

while_paused(Peer, Run) ->
    OsPid = peer:call(Peer, os, getpid, []),
    "" = os:cmd("kill -STOP " ++ OsPid),
    try Run() after os:cmd("kill -CONT " ++ OsPid) end.
