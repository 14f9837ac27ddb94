%% Transactions on a table that three nodes have as disc_copies or ram_copies, by processes of the first. With
%% {fragments, Count, Replicas}, they are transfers between the accounts of a fragmented table in RAM.
-module(mnemon_bench_mnesia_cluster).
-export([main/4]).

main(PhaseMs, Processes, Schedulers, Copies) ->
    case code:lib_dir(mnesia) of
        {error, _} -> io:format("{\"absent\":\"this runtime comes without Mnesia\"}~n");
        _ -> measure(PhaseMs, Processes, Schedulers, Copies)
    end.

measure(PhaseMs, Processes, Schedulers, Copies) ->
    erlang:system_flag(schedulers_online, Schedulers),
    os:cmd("epmd -daemon"),
    Unique = os:getpid(),
    {ok, _} = net_kernel:start([list_to_atom("mnemon_bench_" ++ Unique), shortnames]),
    {ok, Directory} = file:get_cwd(),
    Dir = fun(Name) -> filename:join(Directory, Name) end,
    Start = fun(Number) ->
        Name = "mnemon_bench_" ++ Unique ++ "_" ++ integer_to_list(Number),
        Arguments = ["+S", integer_to_list(Schedulers), "-mnesia", "dir", "\"" ++ Dir(Name) ++ "\""],
        {ok, _, Node} = peer:start_link(#{name => Name, args => Arguments}),
        Node
    end,
    application:set_env(mnesia, dir, Dir("first")),
    Nodes = [node() | [Start(Number) || Number <- [2, 3]]],
    ok = mnesia:create_schema(Nodes),
    [ok = rpc:call(Node, mnesia, start, []) || Node <- Nodes],
    {atomic, ok} = mnesia:create_table(row, options(Copies, Nodes)),
    ok = mnesia:wait_for_tables([row], 30000),
    Done = counters:new(1, []),
    Value = binary:copy(<<"v">>, 40),
    Work = fun
        (Process) when is_atom(Copies) -> write(Process, Value, Done);
        (_) -> transfer(Done)
    end,
    [spawn_link(fun() -> Work(Process) end) || Process <- lists:seq(1, Processes)],
    timer:sleep(PhaseMs div 10),
    {Before, Began} = {counters:get(Done, 1), erlang:monotonic_time(microsecond)},
    timer:sleep(PhaseMs),
    Seconds = (erlang:monotonic_time(microsecond) - Began) / 1.0e6,
    Rate = (counters:get(Done, 1) - Before) / Seconds,
    {ok, Version} = application:get_key(mnesia, vsn),
    io:format("{\"mnesia\":\"~s\",\"otp\":\"~s\",\"commits\":~.1f}~n",
              [Version, erlang:system_info(otp_release), Rate]).

write(Process, Value, Done) ->
    Key = {Process, rand:uniform(100000)},
    {atomic, ok} = mnesia:transaction(fun() -> mnesia:write({row, Key, Value}) end),
    counters:add(Done, 1, 1),
    write(Process, Value, Done).

-spec options(atom() | {fragments, pos_integer(), pos_integer()}, [node()]) -> [{atom(), term()}].
options({fragments, Count, Replicas}, Nodes) ->
    [{frag_properties, [{n_fragments, Count}, {n_ram_copies, Replicas}, {node_pool, Nodes}]}];
options(Copies, Nodes) ->
    [{Copies, Nodes}].

-spec transfer(counters:counters_ref()) -> no_return().
transfer(Done) ->
    Add = fun(Key, Amount) ->
        Balance = lists:sum([Old || {row, _, Old} <- mnesia:read(row, Key, write)]),
        mnesia:write({row, Key, Balance + Amount})
    end,
    {From, To} = {rand:uniform(100000), rand:uniform(100000)},
    ok = mnesia:activity(transaction, fun() -> Add(From, -1), Add(To, 1) end, [], mnesia_frag),
    counters:add(Done, 1, 1),
    transfer(Done).
