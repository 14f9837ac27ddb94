%% The calls with which Mnesia's libraries and applications start, join, leave and reset. Each sequence runs on erased
%% nodes for both databases, and the results are compared.
-module(mnemon_lifecycles).

-export([tests/2]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests([_ | Apps], _Members) ->
    Sequences = [{reset_between_tests, fun reset/1}, {create_once, fun create_once/1},
                 {join_a_cache, fun join_cache/1}, {join_and_leave, fun join_and_leave/1}],
    [{Name, fun() -> mnemon_suite:same(Name, run(mnesia, Apps, Steps), run(mnemon, Apps, Steps)) end}
     || {Name, Steps} <- Sequences].

%% Erases both nodes first. Mnesia's other node is stopped, because it would not let them go.
run(Db, Apps, Steps) ->
    stopped = mnesia:stop(),
    [stopped = erpc:call(App, Db, stop, []) || App <- Apps],
    ok = erpc:call(hd(Apps), Db, delete_schema, [Apps]),
    [{Call, result(erpc:call(Node, fun() -> mnemon_suite:caught(fun() -> call(Db, Call) end) end))} || {Node, Call} <- Steps(Apps)].

call(Db, {application, Function}) -> application:Function(Db);
call(Db, {lists, Item, Element}) -> lists:member(Element, Db:system_info(Item));
call(Db, Call) -> apply(Db, element(1, Call), tl(tuple_to_list(Call))).

result({'EXIT', {aborted, _}}) -> aborted;
result({error, {already_started, _}}) -> already_started;
result(Result) -> Result.

%% As in Memento's tests.
reset([A, _]) ->
    Round = [{application, stop}, {system_info, is_running}, {delete_schema, [A]}, {application, start},
             {application, start}, {create_table, post, [{attributes, [id, title]}]}, {dirty_read, post, 1},
             {dirty_write, {post, 1, first}}],
    [{A, Call} || Call <- tl(Round) ++ Round].

%% As in Amnesia's tasks, and in ejabberd's start.
create_once([A, _]) ->
    Boot = [{system_info, extra_db_nodes}, {create_schema, [A]}, {lists, db_nodes, A}, {start}, {system_info, use_dir},
            {create_table, account, [{disc_copies, [A]}]}, {wait_for_tables, [schema, account], 20000},
            {lists, local_tables, account}, {table_info, account, storage_type},
            {dirty_update_counter, account, boots, 1}, {stop}],
    [{A, Call} || Call <- Boot ++ Boot ++ [{delete_schema, [A]}, {start}, {lists, tables, account}]].

%% As in Pow. Mnesiac also deletes its schema before each join, even if it is a member.
join_cache([A, B]) ->
    Start = fun(Node) -> [{application, start}, {change_config, extra_db_nodes, [A] -- [Node]},
                          {change_table_copy_type, schema, Node, disc_copies}] end,
    Join = Start(B) ++ [{add_table_copy, cache, B, disc_copies}, {wait_for_tables, [cache], 20000},
                        {dirty_read, cache, [session, 1]}, {lists, running_db_nodes, A}, {system_info, extra_db_nodes}],
    Create = [{create_table, cache, [{disc_copies, [A]}, {type, ordered_set}]}, {dirty_write, {cache, [session, 1], kept}}],
    [{A, Call} || Call <- Start(A) ++ Create] ++ [{B, Call} || Call <- Join ++ [{stop}, {delete_schema, [B]}]] ++
        [{A, {dirty_read, cache, [session, 1]}}].

%% As in ejabberd's cluster commands.
join_and_leave([A, B]) ->
    [{A, {create_schema, [A]}}, {A, {start}}, {A, {create_table, route, [{ram_copies, [A]}]}},
     {B, {application, start}}, {B, {change_config, extra_db_nodes, [A]}},
     {B, {change_table_copy_type, schema, B, disc_copies}}, {B, {lists, tables, route}},
     {B, {add_table_copy, route, B, ram_copies}}, {B, {dirty_write, {route, host, B}}}, {A, {lists, running_db_nodes, B}},
     {B, {application, stop}}, {A, {del_table_copy, schema, B}}, {B, {delete_schema, [B]}},
     {A, {lists, db_nodes, B}}, {A, {table_info, route, ram_copies}}, {A, {dirty_read, route, host}}].
