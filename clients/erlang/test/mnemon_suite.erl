%% Runs the tests against three empty Mnemon nodes and against Mnesia. The working directory must be
%% empty, because Mnesia's files go there.
%%
%%   erl -name test@127.0.0.1 -setcookie COOKIE -noshell -pa EBIN -run mnemon_suite main SEED PROGRAMS NODE...
-module(mnemon_suite).

-export([main/1, same/3, eventually/1, caught/1, passes/2]).

-define(MODULES, [mnemon_scenarios, mnemon_locking, mnemon_bulk, mnemon_files, mnemon_mirroring, mnemon_joining,
                  mnemon_lifecycles, mnemon_membership]).

-spec main([string()]) -> no_return().
main([Seed, Programs | Names]) ->
    io:format("seed ~s~n", [Seed]),
    ok = logger:set_primary_config(level, error),
    Nodes = [list_to_atom(Name) || Name <- Names],
    Peers = start_mnesia(),
    {[ok, ok, ok], []} = rpc:multicall(Peers, mnemon, start, [[{nodes, Nodes}]]),
    Tests = [
        {example, fun() -> example(Peers, Nodes) end},
        {differential, fun() -> mnemon_differential:run(list_to_integer(Seed), list_to_integer(Programs), Peers, Nodes) end}
    ] ++ [Test || Module <- ?MODULES, Test <- Module:tests(Peers, Nodes)],
    halt(length([Name || {Name, Test} <- Tests, not passes(Name, Test)])).

-spec same(term(), term(), term()) -> ok.
same(_What, Same, Same) ->
    ok;
same(What, Expected, Found) when length(Expected) =:= length(Found) ->
    error({What, [{N, {mnesia, A}, {mnemon, B}} || {N, {A, B}} <- lists:enumerate(lists:zip(Expected, Found)), A =/= B]});
same(What, Expected, Found) ->
    error({What, {mnesia, Expected}, {mnemon, Found}}).

%% Waits until a function returns true.
-spec eventually(fun(() -> term())) -> ok.
eventually(Test) -> eventually(Test, 2000).

eventually(Test, Checks) ->
    case caught(Test) of
        true -> ok;
        Other when Checks =:= 0 -> error({never, Other});
        _ -> receive after 10 -> eventually(Test, Checks - 1) end
    end.

%% The result of a function, or its exception as a term.
-spec caught(fun(() -> term())) -> term().
caught(Fun) ->
    try Fun() catch throw:Value -> Value; exit:Reason -> {'EXIT', Reason}; error:Reason:Stack -> {'EXIT', {Reason, Stack}} end.

-spec passes(atom(), fun(() -> term())) -> boolean().
passes(Name, Test) ->
    try timer:tc(Test) of
        {Micros, _} ->
            io:format("~s passed in ~b ms~n", [Name, Micros div 1000]),
            true
    catch
        Class:Reason:Stack ->
            io:format("~s FAILED~n~160p~n", [Name, {Class, Reason, lists:sublist(Stack, 3)}]),
            false
    end.

start_mnesia() ->
    Nodes = [node(), start_peer(), start_peer()],
    ok = mnesia:create_schema(Nodes),
    {[ok, ok, ok], []} = rpc:multicall(Nodes, mnesia, start, []),
    Nodes.

start_peer() ->
    Args = ["-setcookie", atom_to_list(erlang:get_cookie()), "-pa", filename:dirname(code:which(?MODULE))],
    {ok, _, Node} = peer:start_link(#{name => peer:random_name(), host => "127.0.0.1", args => Args}),
    ok = rpc:call(Node, logger, set_primary_config, [level, error]),
    Node.

%% The example runs on Mnesia after nothing but its module name is replaced.
example(Peers, Nodes) ->
    Expected = [{calls, [{atomic, 450}, {aborted, no_credit}, {atomic, 0}]}, {basic, [1001, 1003]},
                {closed, [1003]}, {minutes_left, [{"Ada", 45}, {"Joe", 50}]}],
    Expected = subscribers:run(Nodes),
    {ok, Source} = file:read_file(proplists:get_value(source, subscribers:module_info(compile))),
    ok = file:write_file("subscribers.erl", string:replace(Source, "mnemon:", "mnesia:", all)),
    {ok, subscribers, Code} = compile:file("subscribers.erl", [binary]),
    {module, _} = code:load_binary(subscribers, "subscribers.erl", Code),
    Expected = subscribers:run(Peers).
