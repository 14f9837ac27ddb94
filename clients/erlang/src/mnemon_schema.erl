%% Schema changes, with Mnesia's results and reasons.
-module(mnemon_schema).

-export([change/2, wait/2, announce/1]).

-define(ATTEMPTS, 5).
-define(WAIT_STEP_MS, 100).
-define(ANNOUNCE_MS, 2000).

-spec change(atom(), term()) -> mnemon:result(ok).
change(Tab, Change) -> change(Tab, Change, ?ATTEMPTS).

change(Tab, Change, Attempts) ->
    try
        mnemon_app:check_running(),
        mnemon_activity:is_transaction() andalso mnemon:abort(nested_transaction),
        mnemon_volatile:await(infinity),
        case {Change, run(Tab, Change)} of
            {{create, Options}, {error, {already_exists, _}}} ->
                hold(Tab, mnemon_options:own_copy(Options)),
                {aborted, {already_exists, Tab}};
            {_, {error, {Reason, _}}} when Attempts > 1, Reason =:= conflict orelse Reason =:= transforming ->
                timer:sleep(erlang:phash2(make_ref(), ?WAIT_STEP_MS)),
                change(Tab, Change, Attempts - 1);
            {_, Reply} ->
                mnemon_table:forget(Tab),
                ok = mnemon_rpc:value(Tab, Reply),
                announce(Tab),
                {atomic, ok}
        end
    catch
        exit:{aborted, _} = Aborted -> Aborted
    end.

%% In Mnesia, a node that has not joined the table's creator would now have a copy of its own.
hold(_Tab, none) ->
    ok;
hold(Tab, Type) ->
    try
        is_map_key(node(), map_get(holders, mnemon_table:describe(Tab))) orelse
            begin mnemon_holders:add(Tab, node(), Type), announce(Tab) end
    catch
        exit:{aborted, {already_exists, Tab, _}} -> ok
    end.

%% The connected application nodes would otherwise use their cached definitions and mirrors for another second.
-spec announce(atom()) -> ok.
announce(Tab) ->
    Others = [Node || Node <- nodes(), not lists:member(Node, mnemon_app:setting(nodes, []))],
    Listed = try [Node || Others =/= [], Node <- mnemon_nodes:all()] catch exit:{aborted, _} -> [] end,
    _ = erpc:multicall([N || N <- Listed, lists:member(N, Others)], mnemon_mirror, reload, [Tab], ?ANNOUNCE_MS),
    mnemon_mirror:reload(Tab).

%% Changes of an application node's copy concern the table's holders.
run(schema, Change) ->
    mnemon_nodes:change(Change);
run(Tab, {create, _}) when not is_atom(Tab) ->
    mnemon:abort({bad_type, Tab, {name, Tab}});
run(Tab, {create, Options}) ->
    mnemon_rpc:call(schema, {create_table, mnemon_names:table(Tab), mnemon_options:translate(Tab, Options)});
run(Tab, clear_table) ->
    _ = mnemon_table:fetch(Tab),
    #{wire := Wire} = Def = mnemon_table:lookup(Tab),
    check_writable(Def),
    mnemon_rpc:call(schema, {clear_table, Wire});
run(Tab, dump) ->
    #{wire := Wire, replicas := Replicas} = mnemon_table:describe(map_get(wire, mnemon_table:fetch(Tab))),
    Move = fun(Name) -> mnemon_rpc:value(Tab, mnemon_rpc:call(schema, {change_table_copy_type, Wire, Name, disc})) end,
    lists:foreach(Move, [Name || {Name, ram} <- Replicas]);
run(Tab, {fragments, Change}) ->
    Properties = mnemon_fragments:change(mnemon_table:describe(Tab), Change),
    mnemon_holders:update(Tab, fun(Def) -> Def#{frag_properties := Properties} end);
run(Tab, Change) ->
    _ = [mnemon:abort({badarg, Tab, Node}) || Node <- nodes_of(Change), not is_atom(Node)],
    case [Node || Node <- nodes_of(Change), not mnemon_cluster:is_member(Node)] of
        [] -> change_table(mnemon_table:describe(Tab), Change);
        _ -> change_holders(Tab, Change)
    end.

%% The table itself changes last, so that a repeated call skips the contents that an interrupted one has changed.
change_table(#{name := Tab} = Def, Change) ->
    Shape = fun(Of) -> maps:with([attributes, record_name, index, access_mode, transformations], Of) end,
    Contents = [mnemon_table:describe(Name) || concerns_content(Change), Name <- mnemon_local_content:tables(Def)],
    _ = [ok = mnemon_rpc:value(Tab, send(Content, Change)) || Content <- Contents, Shape(Content) =:= Shape(Def)],
    Reply = send(Def, Change),
    _ = Change =:= delete_table andalso Reply =:= ok andalso mnemon_local_content:drop(Def, all),
    Reply.

concerns_content(Change) ->
    is_tuple(Change) andalso lists:member(element(1, Change), [add_index, del_index, access_mode, transform]).

send(Def, {transform, Fun, Changed}) ->
    check_writable(Def),
    mnemon_transform:run(Def, Fun, Changed);
send(#{name := Tab, wire := Wire} = Def, Change) ->
    case request(Tab, Def, Change) of
        none -> ok;
        Request -> mnemon_rpc:call(schema, erlang:insert_element(2, Request, Wire))
    end.

nodes_of({move_copy, From, To}) -> [From, To];
nodes_of({del_copy, Node}) -> [Node];
nodes_of({Verb, Node, _Type}) when Verb =:= add_copy; Verb =:= copy_type -> [Node];
nodes_of(_) -> [].

change_holders(Tab, {add_copy, Node, Type}) ->
    mnemon_holders:add(Tab, Node, Type);
change_holders(Tab, {copy_type, Node, Type}) ->
    mnemon_holders:change_type(Tab, Node, Type);
change_holders(Tab, {del_copy, Node}) ->
    check_writable(mnemon_table:fetch(Tab)),
    mnemon_holders:remove(Tab, Node);
change_holders(Tab, {move_copy, From, To}) ->
    Def = mnemon_table:fetch(Tab),
    check_writable(Def),
    map_get(local_content, Def) andalso mnemon:abort({"Cannot move table with local content", Tab}),
    Type = proplists:get_value(From, mnemon_info:copies(Def)),
    Type =:= undefined andalso mnemon:abort({badarg, Tab, unknown}),
    ok = mnemon_rpc:value(Tab, run(Tab, {add_copy, To, Type})),
    %% The holders may need the replica that a Mnemon node has.
    case mnemon_cluster:is_member(From) of
        true -> ok;
        false -> mnemon_holders:remove(Tab, From)
    end.

%% The reason is Mnesia's, although the table exists.
check_writable(#{name := Tab, access_mode := Mode}) -> Mode =:= read_write orelse mnemon:abort({no_exists, Tab}).

%% The request for a change, without the table's name.
request(_Tab, Def, delete_table) ->
    check_writable(Def),
    {delete_table};
request(Tab, #{index := Indexed, arity := Arity} = Def, {add_index, Attribute}) ->
    Pos = mnemon_table:position(Def, Attribute),
    lists:member(Pos, Indexed) andalso mnemon:abort({already_exists, Tab, Pos}),
    Pos > 2 andalso Pos =< Arity orelse mnemon:abort({bad_type, Tab, {index, [Pos]}}),
    {add_table_index, mnemon_table:attribute(Def, Pos)};
request(Tab, #{index := Indexed} = Def, {del_index, Attribute}) ->
    Pos = mnemon_table:position(Def, Attribute),
    lists:member(Pos, Indexed) orelse mnemon:abort({no_exists, Tab, Pos}),
    {del_table_index, mnemon_table:attribute(Def, Pos)};
request(Tab, #{has_members := HasMembers} = Def, {add_copy, Node, Type}) ->
    {Member, Storage} = {mnemon_cluster:to_member(Node), mnemon_options:storage(Type)},
    mnemon_holders:add_members(Tab),
    case copy_type(Def, Node) of
        undefined -> {add_table_copy, Member, Storage};
        _ when HasMembers -> mnemon:abort({already_exists, Tab, Node});
        %% The replica existed only for the holders.
        ram_copies when Storage =/= ram -> {change_table_copy_type, Member, Storage};
        _ -> none
    end;
request(Tab, #{replicas := Replicas} = Def, {del_copy, Node}) ->
    check_writable(Def),
    copy_type(Def, Node) =:= undefined andalso mnemon:abort({badarg, Tab, unknown}),
    Left = [Replica || {Name, _} = Replica <- Replicas, mnemon_cluster:to_node(Name) =/= Node],
    mnemon_holders:check_replicas(Def, Left),
    case Left of
        [] -> {delete_table};
        _ -> {del_table_copy, mnemon_cluster:to_member(Node)}
    end;
request(Tab, Def, {move_copy, From, To}) ->
    copy_type(Def, To) =:= undefined orelse mnemon:abort({already_exists, Tab, To}),
    mnemon_holders:add_members(Tab),
    {move_table_copy, mnemon_cluster:to_member(From), mnemon_cluster:to_member(To)};
request(Tab, #{replicas := Replicas} = Def, {copy_type, Node, Type}) ->
    copy_type(Def, Node) =:= Type andalso mnemon:abort({already_exists, Tab, Node, Type}),
    Storage = mnemon_options:storage(Type),
    Changed = fun({Name, Own}) -> {Name, case mnemon_cluster:to_node(Name) of Node -> Storage; _ -> Own end} end,
    mnemon_holders:check_replicas(Def, lists:map(Changed, Replicas)),
    mnemon_holders:add_members(Tab),
    {change_table_copy_type, mnemon_cluster:to_member(Node), Storage};
request(Tab, #{access_mode := Current}, {access_mode, Mode}) ->
    case Mode of
        Current -> mnemon:abort({already_exists, Tab, Mode});
        _ when Mode =:= read_only; Mode =:= read_write -> {change_table_access_mode, Mode};
        _ -> mnemon:abort({bad_type, Tab, {access_mode, Mode}})
    end;
request(_Tab, _Def, majority) ->
    none;
request(Tab, _Def, {load_order, Order}) ->
    mnemon_options:check(Tab, {load_order, Order}),
    {change_table_load_order, Order};
request(_Tab, #{user_properties := Properties, annotation := Old} = Def, {property, Key, Added}) ->
    New = lists:sort(Added ++ lists:keydelete(Key, 1, Properties)),
    {change_table_annotation, Old, mnemon_table:annotation(Def#{user_properties := New})}.

copy_type(Def, Node) -> proplists:get_value(Node, mnemon_info:replicas(Def)).

-spec wait([atom()], timeout()) -> ok | {timeout, [atom()]} | {error, term()}.
wait(Tabs, Timeout) when is_list(Tabs), Timeout =:= infinity orelse is_integer(Timeout) andalso Timeout >= 0 ->
    try
        mnemon_app:check_running(),
        wait(Tabs -- [schema], erlang:monotonic_time(millisecond), Timeout)
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end;
wait(Tabs, Timeout) ->
    {error, {badarg, Tabs, Timeout}}.

wait(Tabs, Started, Timeout) ->
    Missing = [Tab || Tab <- Tabs, not is_available(Tab)],
    Elapsed = erlang:monotonic_time(millisecond) - Started,
    if
        Missing =:= [] ->
            ok;
        Elapsed >= Timeout ->
            {timeout, Missing};
        true ->
            timer:sleep(min(Timeout, Elapsed + ?WAIT_STEP_MS) - Elapsed),
            wait(Missing, Started, Timeout)
    end.

is_available(Tab) ->
    is_atom(Tab) orelse mnemon:abort({bad_type, Tab}),
    case mnemon_rpc:call(read, {first, mnemon_names:table(Tab)}) of
        {ok, _} ->
            IsChecked = try mnemon_volatile:await(?WAIT_STEP_MS) =:= ok catch exit:{aborted, _} -> false end,
            _ = IsChecked andalso try mnemon_table:lookup(Tab) catch exit:{aborted, _} -> unavailable end,
            IsChecked andalso mnemon_mirror:await(Tab, ?WAIT_STEP_MS);
        {error, {Code, _} = Reason} when Code =:= no_permission; Code =:= embedded_node; Code =:= bad_config ->
            mnemon:abort(Reason);
        {error, _} -> false
    end.
