%% Schema changes, with Mnesia's results and reasons.
-module(mnemon_schema).

-export([change/2, delete/1, wait/2]).

-define(ATTEMPTS, 5).
-define(WAIT_STEP_MS, 100).

-spec change(atom(), term()) -> mnemon:result(ok).
change(Tab, Change) -> change(Tab, Change, ?ATTEMPTS).

change(Tab, Change, Attempts) ->
    try
        mnemon_app:check_running(),
        mnemon_activity:is_transaction() andalso mnemon:abort(nested_transaction),
        Reply = run(Tab, Change),
        mnemon_table:forget(Tab),
        case {Change, Reply} of
            {{create, _}, {error, {already_exists, _}}} -> {aborted, {already_exists, Tab}};
            {_, {error, {conflict, _}}} when Attempts > 1 -> change(Tab, Change, Attempts - 1);
            _ -> {atomic, mnemon_rpc:value(Tab, Reply)}
        end
    catch
        exit:{aborted, _} = Aborted -> Aborted
    end.

%% Withdraws all copies of application nodes, whose clients must be stopped.
-spec delete(term()) -> ok | {error, term()}.
delete(Nodes) when is_list(Nodes) ->
    _ = application:load(mnemon_client),
    try
        Holders = [Node || Node <- Nodes, not mnemon_cluster:is_member(Node)],
        Unreachable = [Node || Node <- Holders, Node =/= node(), net_adm:ping(Node) =/= pong],
        Unreachable =:= [] orelse mnemon:abort({"All nodes not running", Unreachable}),
        Running = mnemon_app:running_on(Holders),
        Running =:= [] orelse mnemon:abort({"Mnesia is not stopped everywhere", Running}),
        mnemon_holders:withdraw(Holders)
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end;
delete(Other) ->
    {error, {badarg, Other}}.

%% Changes of an application node's copy concern the table's holders. All others are one request.
run(Tab, Change) ->
    case [Node || Node <- nodes_of(Change), not mnemon_cluster:is_member(Node)] of
        [] -> send(prepare(Tab, Change));
        _ -> change_holders(Tab, Change)
    end.

send(none) ->
    ok;
send({transform_table, _, _, {_Old, New}, _} = Request) ->
    case mnemon_rpc:call(schema, Request) of
        %% An older node cannot compare the annotation.
        {error, {bad_request, _}} -> send(setelement(4, Request, New));
        Reply -> Reply
    end;
send(Request) ->
    mnemon_rpc:call(schema, Request).

nodes_of({move_copy, From, To}) -> [From, To];
nodes_of({del_copy, Node}) -> [Node];
nodes_of({Verb, Node, _Type}) when Verb =:= add_copy; Verb =:= copy_type -> [Node];
nodes_of(_) -> [].

change_holders(schema, {del_copy, Node}) ->
    mnemon_app:running_on([Node]) =:= [] orelse mnemon:abort({active, "Mnesia is running", Node}),
    mnemon_holders:withdraw([Node]);
change_holders(schema, {add_copy, Node, _Type}) ->
    mnemon:abort({already_exists, schema, Node});
change_holders(schema, Change) ->
    prepare(schema, Change);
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
    Type = proplists:get_value(From, mnemon_table:copies(Def)),
    Type =:= undefined andalso mnemon:abort({badarg, Tab, unknown}),
    ok = mnemon_rpc:value(Tab, run(Tab, {add_copy, To, Type})),
    %% The holders may need the replica that a Mnemon node has.
    case mnemon_cluster:is_member(From) of
        true -> ok;
        false -> mnemon_holders:remove(Tab, From)
    end.

%% The reason is Mnesia's, although the table exists.
check_writable(#{name := Tab, access_mode := Mode}) -> Mode =:= read_write orelse mnemon:abort({no_exists, Tab}).

prepare(schema, {create, _}) -> mnemon:abort({already_exists, schema});
prepare(schema, {copy_type, Node, disc_copies}) -> mnemon:abort({already_exists, schema, Node, disc_copies});
prepare(Tab, {create, _}) when not is_atom(Tab) -> mnemon:abort({bad_type, Tab, {name, Tab}});
prepare(Tab, {create, Options}) -> {create_table, Tab, mnemon_options:translate(Tab, Options)};
prepare(Tab, Change) -> request(Tab, mnemon_table:fetch(Tab), Change).

request(Tab, Def, Verb) when Verb =:= delete_table; Verb =:= clear_table ->
    Verb =:= clear_table orelse check_writable(Def),
    {Verb, Tab};
request(Tab, #{index := Indexed, arity := Arity} = Def, {add_index, Attribute}) ->
    Pos = mnemon_table:position(Def, Attribute),
    lists:member(Pos, Indexed) andalso mnemon:abort({already_exists, Tab, Pos}),
    Pos > 2 andalso Pos =< Arity orelse mnemon:abort({bad_type, Tab, {index, [Pos]}}),
    {add_table_index, Tab, mnemon_table:attribute(Def, Pos)};
request(Tab, #{index := Indexed} = Def, {del_index, Attribute}) ->
    Pos = mnemon_table:position(Def, Attribute),
    lists:member(Pos, Indexed) orelse mnemon:abort({no_exists, Tab, Pos}),
    {del_table_index, Tab, mnemon_table:attribute(Def, Pos)};
request(Tab, #{has_members := HasMembers} = Def, {add_copy, Node, Type}) ->
    {Member, Storage} = {mnemon_cluster:to_member(Node), mnemon_options:storage(Type)},
    mnemon_holders:add_members(Tab),
    case copy_type(Def, Node) of
        undefined -> {add_table_copy, Tab, Member, Storage};
        _ when HasMembers -> mnemon:abort({already_exists, Tab, Node});
        %% The replica existed only for the holders.
        ram_copies when Storage =/= ram -> {change_table_copy_type, Tab, Member, Storage};
        _ -> none
    end;
request(Tab, #{replicas := Replicas} = Def, {del_copy, Node}) ->
    check_writable(Def),
    copy_type(Def, Node) =:= undefined andalso mnemon:abort({badarg, Tab, unknown}),
    Left = [Replica || {Name, _} = Replica <- Replicas, mnemon_cluster:to_node(Name) =/= Node],
    mnemon_holders:check_replicas(Def, Left),
    case Left of
        [] -> {delete_table, Tab};
        _ -> {del_table_copy, Tab, mnemon_cluster:to_member(Node)}
    end;
request(Tab, Def, {move_copy, From, To}) ->
    copy_type(Def, To) =:= undefined orelse mnemon:abort({already_exists, Tab, To}),
    mnemon_holders:add_members(Tab),
    {move_table_copy, Tab, mnemon_cluster:to_member(From), mnemon_cluster:to_member(To)};
request(Tab, #{replicas := Replicas} = Def, {copy_type, Node, Type}) ->
    copy_type(Def, Node) =:= Type andalso mnemon:abort({already_exists, Tab, Node, Type}),
    Storage = mnemon_options:storage(Type),
    Changed = fun({Name, Own}) -> {Name, case mnemon_cluster:to_node(Name) of Node -> Storage; _ -> Own end} end,
    mnemon_holders:check_replicas(Def, lists:map(Changed, Replicas)),
    mnemon_holders:add_members(Tab),
    {change_table_copy_type, Tab, mnemon_cluster:to_member(Node), Storage};
request(Tab, #{access_mode := Current}, {access_mode, Mode}) ->
    case Mode of
        Current -> mnemon:abort({already_exists, Tab, Mode});
        _ when Mode =:= read_only; Mode =:= read_write -> {change_table_access_mode, Tab, Mode};
        _ -> mnemon:abort({bad_type, Tab, {access_mode, Mode}})
    end;
request(_Tab, _Def, majority) ->
    none;
request(Tab, _Def, {load_order, Order}) ->
    {change_table_load_order, Tab, Order};
request(Tab, #{user_properties := Properties, annotation := Old} = Def, {property, Key, Added}) ->
    New = lists:sort(Added ++ lists:keydelete(Key, 1, Properties)),
    {change_table_annotation, Tab, Old, mnemon_table:annotation(Def#{user_properties := New})};
request(Tab, #{index := Indexed} = Def, {transform, Fun, #{attributes := Attributes} = Changed}) ->
    check_writable(Def),
    Arity = length(Attributes) + 1,
    lists:all(fun(Pos) -> Pos =< Arity end, Indexed) orelse mnemon:abort({bad_type, Tab, {index, Indexed}}),
    New = maps:merge(Def, Changed#{arity => Arity}),
    Pair = fun(Old, Pairs) -> [{values(Old), values(transform(New, Fun, Old))} | Pairs] end,
    Annotations = {map_get(annotation, Def), mnemon_table:annotation(New)},
    {transform_table, Tab, Attributes, Annotations, mnemon_cursor:fold(dirty, Pair, [], Tab, next)}.

transform(#{record_name := Name} = Def, ignore, Old) ->
    transform(Def, fun(Record) -> setelement(1, Record, Name) end, Old);
transform(#{name := Tab} = Def, Fun, Old) ->
    try
        New = Fun(Old),
        mnemon_table:fits(Def, New) andalso element(2, New) =:= element(2, Old) orelse exit({bad_type, New}),
        New
    catch
        _:Reason -> mnemon:abort({"Bad transform function", Tab, Fun, node(), Reason})
    end.

values(Record) -> tl(tuple_to_list(Record)).

copy_type(Def, Node) -> proplists:get_value(Node, mnemon_table:replicas(Def)).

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
    case mnemon_rpc:call(read, {first, Tab}) of
        {ok, _} -> true;
        {error, {no_permission, _} = Reason} -> mnemon:abort(Reason);
        {error, _} -> false
    end.
