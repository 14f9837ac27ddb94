%% Schema changes, with Mnesia's results and reasons.
-module(mnemon_schema).

-export([change/2, wait/2]).

-define(ATTEMPTS, 5).
-define(WAIT_STEP_MS, 100).

-spec change(atom(), term()) -> mnemon:result(ok).
change(Tab, Change) -> change(Tab, Change, ?ATTEMPTS).

change(Tab, Change, Attempts) ->
    try
        mnemon_app:check_running(),
        mnemon_activity:is_transaction() andalso mnemon:abort(nested_transaction),
        Reply = mnemon_rpc:call(schema, prepare(Tab, Change)),
        mnemon_table:forget(Tab),
        case {Change, Reply} of
            {{create, _}, {error, {already_exists, _}}} -> {aborted, {already_exists, Tab}};
            {_, {error, {conflict, _}}} when Attempts > 1 -> change(Tab, Change, Attempts - 1);
            _ -> {atomic, mnemon_rpc:value(Tab, Reply)}
        end
    catch
        exit:{aborted, _} = Aborted -> Aborted
    end.

prepare(schema, {create, _}) -> mnemon:abort({already_exists, schema});
prepare(schema, {copy_type, Node, disc_copies}) -> mnemon:abort({already_exists, schema, Node, disc_copies});
prepare(Tab, {create, _}) when not is_atom(Tab) -> mnemon:abort({bad_type, Tab, {name, Tab}});
prepare(Tab, {create, Options}) -> {create_table, Tab, mnemon_options:translate(Tab, Options)};
prepare(Tab, Change) -> request(Tab, mnemon_table:fetch(Tab), Change).

request(Tab, _Def, Verb) when Verb =:= delete_table; Verb =:= clear_table ->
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
request(Tab, Def, {add_copy, Node, Type}) ->
    copy_type(Def, Node) =:= undefined orelse mnemon:abort({already_exists, Tab, Node}),
    {add_table_copy, Tab, mnemon_cluster:to_member(Node), mnemon_options:storage(Type)};
request(Tab, #{replicas := Replicas} = Def, {del_copy, Node}) ->
    copy_type(Def, Node) =:= undefined andalso mnemon:abort({badarg, Tab, unknown}),
    case Replicas of
        [_] -> {delete_table, Tab};
        _ -> {del_table_copy, Tab, mnemon_cluster:to_member(Node)}
    end;
request(Tab, Def, {move_copy, From, To}) ->
    copy_type(Def, To) =:= undefined orelse mnemon:abort({already_exists, Tab, To}),
    {move_table_copy, Tab, mnemon_cluster:to_member(From), mnemon_cluster:to_member(To)};
request(Tab, Def, {copy_type, Node, Type}) ->
    copy_type(Def, Node) =:= Type andalso mnemon:abort({already_exists, Tab, Node, Type}),
    {change_table_copy_type, Tab, mnemon_cluster:to_member(Node), mnemon_options:storage(Type)};
request(Tab, #{access_mode := Current}, {access_mode, Mode}) ->
    case Mode of
        Current -> mnemon:abort({already_exists, Tab, Mode});
        _ when Mode =:= read_only; Mode =:= read_write -> {change_table_access_mode, Tab, Mode};
        _ -> mnemon:abort({bad_type, Tab, {access_mode, Mode}})
    end;
request(Tab, _Def, {load_order, Order}) ->
    {change_table_load_order, Tab, Order};
request(Tab, #{user_properties := Properties, annotation := Old} = Def, {property, Key, Added}) ->
    New = lists:sort(Added ++ lists:keydelete(Key, 1, Properties)),
    {change_table_annotation, Tab, Old, mnemon_table:annotation(Def#{user_properties := New})};
request(Tab, #{index := Indexed} = Def, {transform, Fun, #{attributes := Attributes} = Changed}) ->
    Arity = length(Attributes) + 1,
    lists:all(fun(Pos) -> Pos =< Arity end, Indexed) orelse mnemon:abort({bad_type, Tab, {index, Indexed}}),
    New = maps:merge(Def, Changed#{arity => Arity}),
    Pair = fun(Old, Pairs) -> [{values(Old), values(transform(New, Fun, Old))} | Pairs] end,
    {transform_table, Tab, Attributes, mnemon_table:annotation(New), mnemon_cursor:fold(dirty, Pair, [], Tab, next)}.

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

copy_type(Def, Node) -> proplists:get_value(mnemon_cluster:resolve(Node), mnemon_table:copies(Def)).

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
