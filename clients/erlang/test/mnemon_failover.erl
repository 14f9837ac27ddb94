%% Freezes the first of three nodes, and checks that both clients avoid it. The Elixir module must be
%% in the code path.
%%
%%   erl ... -run mnemon_failover main OS_PID_OF_FIRST_NODE NODE...
-module(mnemon_failover).

-export([main/1]).

-spec main([string()]) -> no_return().
main([OsPid | Names]) ->
    [First | Others] = Nodes = [list_to_atom(Name) || Name <- Names],
    ok = mnemon:start([{nodes, Nodes}]),
    {atomic, ok} = mnemon:create_table(f, [{disc_copies, Others}]),
    {ok, _} = mnemon:subscribe({table, f}),
    1 = mnemon:dirty_update_counter(f, n, 1),
    expect({f, n, 1}),
    {atomic, ok} = mnemon:transaction(fun() -> mnemon:delete({f, committed}) end),
    _ = mnemon_table:fetch(f),
    "" = os:cmd("kill -STOP " ++ OsPid),
    try while_frozen('Elixir.Mnemon', Nodes) after os:cmd("kill -CONT " ++ OsPid) end,
    mnemon_suite:eventually(fun() -> mnemon_rpc:is_usable(First) end),
    %% The first node now runs the commit that it had received, which has been withdrawn.
    {ok, [{f, committed, 2}]} = element(2, mnemon_rpc:call([First], read, {read, f, committed})),
    halt(0).

while_frozen(Elixir, [First | _] = Nodes) ->
    %% Bypasses the table cache, whose refresh would detect the frozen node before the write is sent.
    {_, Writer} = spawn_monitor(fun() -> exit(mnemon_rpc:call(write, {update_counter, f, n, 1})) end),
    {_, Committer} = spawn_monitor(fun() ->
        exit(mnemon:transaction(fun() -> mnemon:write({f, committed, 1}) end))
    end),
    {error, {outcome_unknown, _}} = Elixir:update_counter(Nodes, f, n, 1),
    {error, {outcome_unknown, First}} = receive {'DOWN', Writer, _, _, Reply} -> Reply end,
    {atomic, ok} = receive {'DOWN', Committer, _, _, Outcome} -> Outcome end,
    ok = mnemon:dirty_write({f, committed, 2}),
    %% A write fails if it is sent to the frozen node. The sums show that no write was sent twice.
    {ok, 2} = Elixir:update_counter(Nodes, f, n, 1),
    {atomic, ok} = mnemon:transaction(fun() -> [{f, n, 2}] = mnemon:read(f, n), mnemon:write({f, n, 3}) end),
    lists:foreach(fun expect/1, [{mnesia_overload, {lagged, f}}, {f, n, 3}]).

expect(Event) ->
    receive
        {mnesia_system_event, Event} -> ok;
        {mnesia_table_event, {write, Event, _}} -> ok
    after 20000 -> error({missing, Event})
    end.
