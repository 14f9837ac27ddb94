%% Finds, starts and reads the ETS mirrors of the tables of which this node has a copy.
%%
%% The ETS table of this module has a row {Tab, Pid, Mirror, Index, Version} for each of them. Mirror is []
%% while it may be outdated. Any failure to read a mirror sends the read to the cluster. The rows {{Tab, Item}, Value}
%% have its items of table_info, and are deleted when it may be outdated.
-module(mnemon_mirror).

-export([lookup/2, read/2, index_read/3, info/2, is_current/1, refresh/2, catch_up/3, synchronously/1]).
-export([follow/1, forget_info/1, await/2, reload/1, start_all/0]).

-define(RETRY_MS, 1000).

-spec lookup(term(), term()) -> [tuple()] | none.
lookup(Tab, Key) ->
    try
        case mnemon_locks:has_locks() of
            false -> ets:lookup(ets:lookup_element(?MODULE, Tab, 3), Key);
            true -> none
        end
    catch
        error:badarg -> none
    end.

%% Runs a function on a current mirror. The holder of a lock must see the writes of the previous holder, which
%% may not have arrived.
-spec read(term(), fun((ets:table()) -> Result)) -> {ok, Result} | none.
read(Tab, Read) ->
    case not mnemon_locks:has_locks() andalso rows(Tab) of
        [{_, _, Mirror, _, _}] when Mirror =/= [] -> try {ok, Read(Mirror)} catch error:badarg -> none end;
        _ -> none
    end.

-spec is_current(term()) -> boolean().
is_current(Tab) -> try ets:lookup_element(?MODULE, Tab, 3) =/= [] catch error:badarg -> false end.

%% An item of table_info, if the table has a current mirror and that has the item.
-spec info(term(), term()) -> {ok, term()} | none.
info(Tab, Item) ->
    try
        case Item =:= size orelse Item =:= memory of
            true -> not mnemon_locks:has_locks() andalso ets:info(ets:lookup_element(?MODULE, Tab, 3), Item);
            false -> {ok, ets:lookup_element(?MODULE, {Tab, Item}, 2)}
        end
    of
        Count when is_integer(Count) -> {ok, Count};
        {ok, _} = Found -> Found;
        _ -> none
    catch
        error:badarg -> none
    end.

-spec forget_info(atom()) -> true.
forget_info(Tab) -> ets:match_delete(?MODULE, {{Tab, '_'}, '_'}).

%% A superset of the records that have a value at an indexed position.
-spec index_read(atom(), pos_integer(), term()) -> {ok, [tuple()]} | none.
index_read(Tab, Pos, Value) ->
    read(Tab, fun(Mirror) ->
        Keys = mnemon_mirror_rows:keys_with(ets:lookup_element(?MODULE, Tab, 4), Pos, Value),
        [Record || Key <- Keys, Record <- ets:lookup(Mirror, Key)]
    end).

%% Returns once the mirror shows this node's writes of these keys, or is known to be outdated. Inside synchronously/1, that
%% also holds for the mirrors of the other running nodes.
-spec refresh(atom(), [term()]) -> ok.
refresh(Tab, Keys) ->
    Others = [erpc:send_request(Node, ?MODULE, refresh, [Tab, Keys]) || get(?MODULE) =:= sync, Node <- mnemon_members:clients()],
    _ = [call(Pid, {refresh, Keys}, infinity) || {_, Pid, _, _, _} <- rows(Tab)],
    _ = [try erpc:receive_response(Request) catch error:{erpc, noconnection} -> ok end || Request <- Others],
    ok.

%% Call this with the result of a read from the cluster. Returns once the mirror has no older version of those records.
-spec catch_up(mnemon_table:definition(), tuple(), [tuple()]) -> ok.
catch_up(#{name := Tab} = Def, Request, Records) ->
    case rows(Tab) of
        [{_, Pid, Mirror, _, _}] when Pid =/= self() ->
            Found = mnemon_records:by_key(Def, Records),
            Keys = try differing(Mirror, Def, Request, Found) catch error:badarg -> asked(Request) ++ maps:keys(Found) end,
            _ = Keys =/= [] andalso call(Pid, {refresh, Keys}, infinity),
            ok;
        _ ->
            ok
    end.

%% A search may return only some records of a bag's key.
differing(Mirror, Def, Request, Found) ->
    Lacks = [Key || {Key, Row} <- maps:to_list(Found), Row -- ets:lookup(Mirror, Key) =/= []],
    Lacks ++ [Key || Key <- asked(Request), ets:lookup(Mirror, Key) -- maps:get(mnemon_table:key_id(Def, Key), Found, []) =/= []].

asked({read, Key}) -> [Key];
asked({read_many, Keys}) -> Keys;
asked(_Search) -> [].

-spec synchronously(fun(() -> Result)) -> Result.
synchronously(Fun) ->
    Outer = put(?MODULE, sync),
    try Fun() after Outer =:= undefined andalso erase(?MODULE) end.

%% Starts, reloads or stops the mirror of a table, given its current definition.
-spec follow(mnemon_table:definition()) -> ok.
follow(#{name := Tab, holders := Holders} = Def) ->
    IsWanted = mnemon_app:setting(local_reads, false) =:= true andalso
        lists:member(maps:get(node(), Holders, none), [ram_copies, disc_copies]),
    Version = maps:with([cookie, schema_version, wire, attributes, record_name, index], Def),
    _ = case [Row || {_, Pid, _, _, _} = Row <- rows(Tab), is_process_alive(Pid)] of
        [] when IsWanted ->
            Start = {mnemon_mirror_server, start_link, [Def, Version]},
            supervisor:start_child(mnemon_mirrors, #{id => Tab, start => Start, restart => temporary});
        [{_, Pid, _, _, Known}] when Known =/= Version; not IsWanted ->
            ets:update_element(?MODULE, Tab, [{3, []}, {5, Version}]),
            forget_info(Tab),
            gen_server:cast(Pid, case IsWanted of true -> {redefine, Def}; false -> stop end);
        [_] ->
            is_current(Tab) andalso publish_info(Def);
        [] ->
            ok
    end,
    ok.

%% The mirror may become outdated meanwhile.
publish_info(#{name := Tab} = Def) ->
    ets:insert(?MODULE, [{{Tab, Item}, Value} || {Item, Value} <- mnemon_info:fixed(Def)]),
    is_current(Tab) orelse forget_info(Tab).

%% Whether the table has no mirror, or a current one within the time.
-spec await(atom(), timeout()) -> boolean().
await(Tab, Timeout) ->
    lists:all(fun({_, Pid, _, _, _}) -> call(Pid, await, Timeout) =:= current end, rows(Tab)).

%% Brings the cached definition and the mirror up to date after a change of the whole table.
-spec reload(atom()) -> ok.
reload(Tab) ->
    mnemon_table:forget(Tab),
    _ = mnemon_app:setting(local_reads, false) =:= true andalso try_fetch(Tab),
    _ = [gen_server:cast(Pid, reload) || {_, Pid, _, _, _} <- rows(Tab)],
    _ = await(Tab, infinity),
    ok.

%% Starts the mirrors of the existing tables, as soon as a node replies.
-spec start_all() -> {ok, pid()} | ignore.
start_all() ->
    case mnemon_app:setting(local_reads, false) of
        true -> {ok, spawn_link(fun fetch_all/0)};
        _ -> ignore
    end.

%% This must not start an embedded node, because the program may still configure a cluster.
fetch_all() ->
    case try not mnemon_embedded:is_used() andalso mnemon_table:names() catch exit:{aborted, _} -> false end of
        false -> timer:sleep(?RETRY_MS), fetch_all();
        Tabs -> lists:foreach(fun try_fetch/1, Tabs)
    end.

try_fetch(Tab) -> try mnemon_table:fetch(Tab) catch _:_ -> unavailable end.

call(Pid, Request, Timeout) -> try gen_server:call(Pid, Request, Timeout) catch exit:_ -> outdated end.

rows(Tab) -> try ets:lookup(?MODULE, Tab) catch error:badarg -> [] end.
