%% Tests the embedded node, in VMs without a name. Their directories go into the working directory.
%%
%%   erl -noshell -pa EBIN -run mnemon_standalone main PATH_OF_MNEMON
-module(mnemon_standalone).

-export([main/1]).

-spec main([string()]) -> no_return().
main([Executable]) ->
    ok = logger:set_primary_config(level, none),
    application:set_env(mnemon, executable, Executable),
    Tests = [
        {lifecycle, fun lifecycle/0}, {other_nodes, fun other_nodes/0}, {no_program, fun no_program/0},
        {history, fun history/0}, {crash, fun crash/0}, {killed_vm, fun() -> killed_vm(Executable) end}
    ],
    Run = fun(Name, Test) ->
        [application:set_env(Db, dir, lists:concat([Name, ".", Db])) || Db <- [mnesia, mnemon]],
        try mnemon_suite:passes(Name, Test) after mnemon:stop() end
    end,
    halt(length([Name || {Name, Test} <- Tests, not Run(Name, Test)])).

%% A schema in RAM ends with the application, one on disk does not, and deleting the directory resets both.
lifecycle() ->
    Restart = [{stop, []}, {start, []}],
    Create = fun(Tab, Type) -> [{create_table, [Tab, [{Type, [node()]}]]}, {dirty_write, [{Tab, 1, Tab}]}] end,
    Observe = [{wait_for_tables, [[r, d], 5000]}, {dirty_read, [r, 1]}, {dirty_read, [d, 1]}, {table_info, [d, disc_copies]}],
    Steps = lists:append([
        [{start, []}, {system_info, [db_nodes]}], Create(r, ram_copies), Restart, [{system_info, [tables]}, {stop, []}],
        [{create_schema, [[node()]]}, {start, []}], Create(r, ram_copies), Create(d, disc_copies), Restart, Observe,
        [{stop, []}, {system_info, [use_dir]}, {create_schema, [[node()]]}, {delete_schema, [[node()]]}],
        [{start, []}, {system_info, [tables]}, {stop, []}, {create_schema, [[node()]]}, {start, []}], Create(d, disc_copies),
        [{stop, []}, erase, {system_info, [use_dir]}, {start, []}, {system_info, [tables]}, {stop, []}]
    ]),
    Run = fun
        (Db, erase) -> file:del_dir_r(Db:system_info(directory));
        (Db, {Function, Args}) -> {Function, apply(Db, Function, Args)}
    end,
    mnemon_suite:same(lifecycle, [Run(mnesia, Step) || Step <- Steps], [Run(mnemon, Step) || Step <- Steps]).

%% A cursor outlasts a restart, and a second acknowledgement aborts its transaction.
history() ->
    ok = mnemon:create_schema([node()]),
    ok = mnemon:start(),
    {atomic, ok} = mnemon:create_table(t, [{disc_copies, [node()]}, {record_name, item}]),
    {error, {no_history, _}} = mnemon:feed(t, now),
    {atomic, ok} = mnemon:change_table_history(t, #{keep_ms => 60000}),
    ok = mnemon:dirty_write(t, {item, 1, a}),
    {ok, #{reset := true, cursor := Cursor, changes := [#{new := [{item, 1, a}]}]} = Batch} = mnemon:feed(t, {consumer, c}),
    Apply = fun(Value) -> mnemon:transaction(fun() -> mnemon:write(t, {item, 1, Value}, write), mnemon:ack(c, Batch) end) end,
    {atomic, ok} = Apply(b),
    {aborted, {consumer_moved, t, <<"c">>}} = Apply(c),
    stopped = mnemon:stop(),
    ok = mnemon:start(),
    ok = mnemon:wait_for_tables([t], 30000),
    {ok, #{changes := [#{key := 1, old := [{item, 1, a}], new := [{item, 1, b}]} = Change]}} =
        mnemon:feed(t, Cursor, #{timeout => infinity}),
    {ok, [Change, #{old := []}]} = mnemon:versions(t, 1),
    {error, {bad_cursor, _}} = mnemon:reset_consumer(t, c, <<"nonsense">>),
    ok = mnemon:reset_consumer(t, c, delete).

other_nodes() ->
    Other = 'other@127.0.0.1',
    {error, {bad_config, {extra_db_nodes, [Other], _}}} = mnemon:start([{extra_db_nodes, [Other]}]),
    application:unset_env(mnemon_client, extra_db_nodes),
    ok = mnemon:create_schema([node(), Other]),
    {error, {bad_config, {create_schema, [Other], _}}} = mnemon:start(),
    ok = mnemon:create_schema([node()]),
    ok = mnemon:start(),
    {error, {bad_config, {extra_db_nodes, [Other], _}}} = mnemon:change_config(extra_db_nodes, [node(), Other]),
    {aborted, {bad_config, {t, [Other], _}}} = mnemon:create_table(t, [{ram_copies, [node(), Other]}]),
    {atomic, ok} = mnemon:create_table(t, []),
    [{aborted, {bad_config, {Tab, [Other], _}}} = mnemon:add_table_copy(Tab, Other, ram_copies) || Tab <- [t, schema]].

no_program() ->
    {error, {embedded_node, "absent: no such file or directory"}} = mnemon:start([{executable, "absent"}]),
    application:unset_env(mnemon_client, executable),
    ok = file:write_file(mnemon:system_info(directory), "not a directory"),
    {error, {embedded_node, Text}} = mnemon:start(),
    true = string:find(Text, mnemon:system_info(directory)) =/= nomatch,
    no = mnemon:system_info(is_running).

%% Writers of one record take turns, and their writes outlast the node, although the working directory has changed.
crash() ->
    ok = mnemon:start(),
    {atomic, ok} = mnemon:create_table(t, [{disc_copies, [node()]}]),
    Runs = counters:new(1, []),
    Add = fun() -> counters:add(Runs, 1, 1), mnemon:write({t, 1, 1 + lists:sum([N || {t, 1, N} <- mnemon:wread({t, 1})])}) end,
    Writers = [spawn_monitor(fun() -> exit(mnemon:transaction(Add)) end) || _ <- lists:seq(1, 20)],
    [receive {'DOWN', Ref, _, _, Result} -> {atomic, ok} = Result end || {_, Ref} <- Writers],
    true = counters:get(Runs, 1) =< 3 * 20,
    ok = file:set_cwd(mnemon:system_info(directory)),
    {ok, Port} = mnemon_port:open(),
    Monitor = monitor(port, Port),
    kill(element(2, erlang:port_info(Port, os_pid))),
    receive {'DOWN', Monitor, _, _, _} -> ok end,
    mnemon_suite:eventually(fun() -> mnemon:dirty_read(t, 1) =:= [{t, 1, 20}] end),
    ok = file:set_cwd("..").

%% The next VM has another name, and can start only once the node of the killed one has ended.
killed_vm(Executable) ->
    Args = ["-pa", filename:dirname(code:which(?MODULE)), "-dist_listen", "false", "-start_epmd", "false"],
    {ok, Peer, Name} = peer:start(#{name => first, host => "127.0.0.1", longnames => true, connection => standard_io, args => Args}),
    ok = peer:call(Peer, mnemon, start, [[{executable, Executable}, {dir, mnemon:system_info(directory)}]], 60000),
    {atomic, ok} = peer:call(Peer, mnemon, create_table, [t, [{disc_copies, [Name]}]], 60000),
    ok = peer:call(Peer, mnemon, dirty_write, [{t, 1, kept}], 60000),
    {atomic, ok} = peer:call(Peer, mnemon, create_table, [own, [{disc_copies, [Name]}, {local_content, true}]], 60000),
    ok = peer:call(Peer, mnemon, dirty_write, [{own, 1, kept}], 60000),
    kill(peer:call(Peer, os, getpid, [])),
    ok = mnemon:start(),
    [{own, 1, kept}] = mnemon:dirty_read(own, 1),
    Self = [node()],
    {[{t, 1, kept}], Self, Self} = {mnemon:dirty_read(t, 1), mnemon:table_info(t, disc_copies), mnemon:system_info(db_nodes)}.

kill(OsPid) -> [] = os:cmd(lists:concat(["kill -9 ", OsPid])).
