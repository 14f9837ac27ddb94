%% Three application nodes that join and leave tables. These tests stop the client, so they run last.
-module(mnemon_joining).

-export([tests/2]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests(Apps, Members) ->
    [{holders, fun() -> mnemon_suite:same(holders, holders(mnesia, Apps), holders(mnemon, Apps)) end},
     {local_content, fun() -> mnemon_suite:same(local, local_content(mnesia, Apps), local_content(mnemon, Apps)) end},
     {second_creator, fun() -> second_creator(Apps) end},
     {kept_tables, fun() -> kept_tables(Apps) end},
     {late_drop, fun late_drop/0},
     {concurrent_joins, fun() -> concurrent_joins(Apps) end},
     {join_during_transformation, fun() -> join_during_transformation(Apps) end},
     {named_members, fun() -> named_members(Members) end},
     {delete_schema, fun() -> delete_schema(Apps, Members) end}].

%% Each call runs on one of the nodes, and is followed by the table as the first node sees it.
holders(Db, [A, B, C]) ->
    Items = [ram_copies, disc_copies, all_nodes, active_replicas],
    Step = fun({Node, Function, Arguments}) ->
        Result = rpc:call(Node, Db, Function, [h | Arguments]),
        Observe = fun() -> {Db:dirty_read(h, 1), [lists:sort(Db:table_info(h, Item)) || Item <- Items]} end,
        {Function, Result, mnemon_suite:caught(Observe)}
    end,
    lists:map(Step, [
        {A, create_table, [[{disc_copies, [A]}]]}, {A, dirty_write, [{h, 1, kept}]},
        {B, table_info, [storage_type]}, {B, del_table_copy, [B]},
        {B, add_table_copy, [B, ram_copies]}, {B, add_table_copy, [B, ram_copies]}, {B, table_info, [storage_type]},
        {B, table_info, [where_to_read]}, {B, change_table_copy_type, [B, disc_copies]},
        {A, move_table_copy, [B, C]}, {C, del_table_copy, [C]}, {C, add_table_copy, [C, ram_copies]},
        {A, del_table_copy, [A]}, {C, del_table_copy, [C]}
    ]).

stored(Tab) -> [Storage || {_, Storage} <- map_get(replicas, mnemon_table:describe(Tab))].

concurrent_joins([A, B, C]) ->
    {atomic, ok} = mnemon:create_table(j, []),
    [ram, ram, ram] = stored(j),
    Joins = [erpc:send_request(Node, mnemon, add_table_copy, [j, Node, Type])
             || {Node, Type} <- [{B, disc_copies}, {C, ram_copies}]],
    [{atomic, ok}, {atomic, ok}] = [erpc:receive_response(Join) || Join <- Joins],
    [disc, disc, disc] = stored(j),
    {atomic, ok} = mnemon:del_table_copy(j, B),
    [disc, disc, disc] = stored(j),
    [] = [A, C] -- mnemon:table_info(j, ram_copies),
    {aborted, {not_active, j, _}} = mnemon:add_table_copy(j, 'misspelt@127.0.0.1', ram_copies).

join_during_transformation([A, B, _]) ->
    {atomic, ok} = mnemon:create_table(x, []),
    ok = mnemon:dirty_write({x, 1, 1}),
    Join = fun(Record) ->
        get(join) =:= undefined andalso put(join, erpc:send_request(B, mnemon, add_table_copy, [x, B, ram_copies])),
        Record
    end,
    {atomic, ok} = mnemon:transform_table(x, Join, [key, renamed]),
    {atomic, ok} = erpc:receive_response(erase(join)),
    [] = [A, B] -- mnemon:table_info(x, ram_copies).

second_creator([A, B, _]) ->
    {atomic, ok} = mnemon:create_table(twice, []),
    ok = mnemon:dirty_write({twice, 1, kept}),
    {aborted, {already_exists, twice}} = erpc:call(B, mnemon, create_table, [twice, []]),
    {atomic, ok} = mnemon:del_table_copy(twice, A),
    [{twice, 1, kept}] = mnemon:dirty_read(twice, 1).

%% A restart empties a table only with proof that its other holders have ended, that no node uses it, and that this
%% version has created it.
kept_tables([_, B, _]) ->
    Changes = [{ended, fun(#{holders := Holders} = Def) -> Def#{holders := Holders#{'gone@127.0.0.1' => ram_copies}} end},
               {silent, fun(#{holders := Holders} = Def) -> Def#{holders := Holders#{'silent@127.0.0.2' => ram_copies}} end},
               {used, fun(Def) -> [_] = mnemon:dirty_read(used, 1), Def end},
               {earlier, fun(Def) -> maps:remove(is_volatile, Def) end},
               {placed, fun(Def) -> Def#{has_members := true} end}],
    _ = [begin
         {atomic, ok} = mnemon:create_table(Tab, [{ram_copies, [B]}]),
         ok = erpc:call(B, mnemon, dirty_write, [{Tab, 1, 1}]),
         mnemon_table:forget(Tab),
         mnemon_holders:update(Tab, Change)
     end || {Tab, Change} <- Changes],
    {atomic, ok} = mnemon:create_table(own_on_disk, [{ram_copies, [B]}, {local_content, true}]),
    ok = erpc:call(B, mnemon, dirty_write, [{own_on_disk, 1, 1}]),
    {atomic, ok} = mnemon:change_table_copy_type(own_on_disk, B, disc_copies),
    Tabs = [Tab || {Tab, _} <- Changes] ++ [own_on_disk],
    Sizes = fun() -> [erpc:call(B, mnemon, table_info, [Tab, size]) || Tab <- Tabs] end,
    ok = erpc:call(B, supervisor, terminate_child, [mnemon_root, client]),
    {ok, _} = erpc:call(B, supervisor, restart_child, [mnemon_root, client]),
    [1, 1, 1, 1, 1, 1] = Sizes(),
    stopped = erpc:call(B, mnemon, stop, []),
    ok = erpc:call(B, mnemon, start, []),
    [0, 1, 1, 1, 1, 1] = Sizes(),
    [{atomic, ok} = mnemon:delete_table(Tab) || Tab <- Tabs].

%% A drop that was delayed must not hit the next table of that name.
late_drop() ->
    {atomic, ok} = mnemon:create_table(d, []),
    #{annotation := Old} = mnemon_table:describe(d),
    {atomic, ok} = mnemon:del_table_copy(d, node()),
    {atomic, ok} = mnemon:create_table(d, []),
    {error, {conflict, _}} = mnemon_rpc:call(schema, {delete_table, d, Old}),
    [] = mnemon:dirty_read(d, 1).

local_content(Db, [A, B, C]) ->
    On = fun(Node, Function, Arguments) -> rpc:call(Node, Db, Function, Arguments) end,
    {atomic, ok} = Db:create_table(own_rows, [{local_content, true}, {ram_copies, [A, B]}]),
    [ok = On(Node, dirty_write, [{own_rows, key, Node}]) || Node <- [A, B]],
    {atomic, ok} = Db:add_table_index(own_rows, val),
    Read = fun() -> [On(Node, dirty_index_read, [own_rows, Node, val]) || Node <- [A, B]] end,
    [Read(), On(C, dirty_read, [own_rows, key]), Db:move_table_copy(own_rows, A, C), Read(),
     Db:transform_table(own_rows, fun(Record) -> Record end, [key, val]), Read(),
     Db:clear_table(own_rows), Read(), Db:del_table_copy(own_rows, B),
     Db:add_table_copy(own_rows, B, ram_copies), Read(), Db:delete_table(own_rows)].

%% The first member keeps the last replica for this node's copy.
named_members([First | Others]) ->
    {atomic, ok} = mnemon:create_table(n, [{disc_copies, [node()]}]),
    [ok = mnemon_rpc:call(schema, {del_table_copy, n, mnemon_cluster:to_member(Other)}) || Other <- Others],
    {aborted, {active, n, _}} = mnemon:change_table_copy_type(n, First, ram_copies),
    {aborted, {active, n, _}} = mnemon:del_table_copy(n, First),
    {atomic, ok} = mnemon:move_table_copy(n, node(), First),
    [First] = mnemon:table_info(n, disc_copies).

delete_schema([A, B, _], [Member | _]) ->
    Tabs = [{alone, [A]}, {shared, [A, B]}, {named, [A, Member]}],
    [{atomic, ok} = mnemon:create_table(Tab, [{ram_copies, Nodes}]) || {Tab, Nodes} <- Tabs],
    {atomic, ok} = mnemon:create_table(foreign, [{copies, all}]),
    {atomic, ok} = mnemon:add_table_copy(foreign, A, ram_copies),
    {error, {_, [A]}} = mnemon:delete_schema([A]),
    [stopped = rpc:call(Node, mnemon, stop, []) || Node <- [A, B]],
    Left = fun() -> [Tab || Tab <- [alone, shared, named, foreign], lists:member(Tab, mnemon:system_info(tables))] end,
    ok = mnemon:delete_schema([A]),
    [shared, named, foreign] = Left(),
    ok = mnemon:delete_schema([B]),
    [named, foreign] = Left().
