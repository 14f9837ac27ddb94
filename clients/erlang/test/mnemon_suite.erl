%% Runs the tests against three empty Mnemon nodes and against Mnesia. The working directory must be
%% empty, because Mnesia's files go there.
%%
%%   erl -name test@127.0.0.1 -setcookie COOKIE -noshell -pa EBIN -run mnemon_suite main SEED PROGRAMS NODE...
-module(mnemon_suite).

-export([main/1, same/3]).

-spec main([string()]) -> no_return().
main([Seed, Programs | Names]) ->
    io:format("seed ~s~n", [Seed]),
    ok = logger:set_primary_config(level, error),
    Nodes = [list_to_atom(Name) || Name <- Names],
    ok = mnemon:start([{nodes, Nodes}]),
    Peers = start_mnesia(),
    Tests = [
        {example, fun() -> example(Peers, Nodes) end},
        {differential, fun() -> mnemon_differential:run(list_to_integer(Seed), list_to_integer(Programs), Nodes) end}
        | mnemon_scenarios:tests(Peers, Nodes) ++ mnemon_joining:tests(Peers, Nodes)
    ],
    halt(length([Name || {Name, Test} <- Tests, not passes(Name, Test)])).

-spec same(term(), term(), term()) -> ok.
same(_What, Same, Same) ->
    ok;
same(What, Expected, Found) when length(Expected) =:= length(Found) ->
    error({What, [{N, {mnesia, A}, {mnemon, B}} || {N, {A, B}} <- lists:enumerate(lists:zip(Expected, Found)), A =/= B]});
same(What, Expected, Found) ->
    error({What, {mnesia, Expected}, {mnemon, Found}}).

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
