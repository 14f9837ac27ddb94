%% Table definitions. They are cached briefly, and fetched again before an operation is refused.
%%
%% On the wire a record starts with its table's name. The record name, the user properties and the
%% holders are stored in the table's annotation, as a Base64-encoded map in the external term format.
-module(mnemon_table).

-export([lookup/1, require/3, fetch/1, describe/1, all/0, available/0, forget/1, info/2, annotation/1]).
-export([position/2, attribute/2, fits/2, wild_pattern/1, to_wire/2, from_wire/2, key_id/2]).
-export([copies/1, replicas/1, storage_type/2]).
-export_type([definition/0]).

-type definition() :: #{atom() => term()}.

-define(CACHE_MS, 1000).
-define(ANNOTATED, [record_name, user_properties, holders, has_members, is_dropping]).

-spec lookup(atom()) -> definition().
lookup(Tab) ->
    mnemon_app:check_running(),
    Now = erlang:monotonic_time(millisecond),
    case ets:lookup(mnemon_cache, {table, Tab}) of
        [{_, Expiry, Def}] when Now < Expiry -> Def;
        _ -> fetch(Tab)
    end.

%% Returns the definition if it passes the test, and otherwise aborts with Reason.
-spec require(atom(), fun((definition()) -> boolean()), term()) -> definition().
require(Tab, Test, Reason) ->
    Cached = lookup(Tab),
    case Test(Cached) of
        true ->
            Cached;
        false ->
            Def = fetch(Tab),
            Test(Def) orelse mnemon:abort(Reason),
            Def
    end.

-spec fetch(term()) -> definition().
fetch(Tab) ->
    mnemon_app:check_running(),
    Def = describe(Tab),
    ets:insert(mnemon_cache, {{table, Tab}, erlang:monotonic_time(millisecond) + ?CACHE_MS, Def}),
    Def.

%% Like fetch/1, but also works while the application is stopped.
-spec describe(term()) -> definition().
describe(Tab) when is_atom(Tab) ->
    Info = mnemon_rpc:value(Tab, mnemon_rpc:call(read, {table_info, Tab})),
    #{attributes := Attributes, index := Indexed, annotation := Annotation} = Info,
    Defaults = Info#{
        name => Tab,
        record_name => Tab,
        user_properties => [],
        holders => #{},
        has_members => true,
        is_dropping => false,
        arity => length(Attributes) + 1,
        index := [Pos || {Pos, Name} <- lists:enumerate([Tab | Attributes]), Pos > 2, lists:member(Name, Indexed)]
    },
    maps:merge(Defaults, annotated(Annotation));
describe(Tab) ->
    mnemon:abort({bad_type, Tab}).

%% The definitions of all tables that this client may read.
-spec all() -> [definition()].
all() -> describe_all(fun({Reason, _}) -> Reason =:= no_exists orelse Reason =:= no_permission end).

%% Like all/0, but skips tables that are loading or have no quorum.
-spec available() -> [definition()].
available() -> describe_all(fun(_) -> true end).

describe_all(IsSkipped) ->
    Describe = fun(Tab) ->
        try [describe(Tab)] catch exit:{aborted, Reason} -> IsSkipped(Reason) orelse mnemon:abort(Reason), [] end
    end,
    lists:flatmap(Describe, mnemon_rpc:value(schema, mnemon_rpc:call(read, tables))).

-spec forget(atom()) -> true.
forget(Tab) -> ets:delete(mnemon_cache, {table, Tab}).

-spec annotation(definition()) -> binary().
annotation(Def) -> base64:encode(term_to_binary(maps:with(?ANNOTATED, Def))).

%% Another program may have stored something else in the annotation.
annotated(Text) ->
    try maps:with(?ANNOTATED, binary_to_term(base64:decode(Text))) catch error:_ -> #{} end.

-spec info(atom(), atom()) -> term().
info(schema, Item) ->
    Members = [{mnemon_cluster:to_member(Node), disc} || Node <- mnemon_cluster:members(nodes)],
    Holders = maps:from_keys(mnemon_holders:all(), disc_copies),
    item(#{name => schema, record_name => schema, type => set, attributes => [table, cstruct], arity => 3,
           index => [], access_mode => read_write, load_order => 0, user_properties => [], memory_bytes => 0,
           size => length(mnemon_cluster:info(tables)), replicas => Members, holders => Holders,
           has_members => true}, Item);
info(Tab, Item) ->
    try fetch(Tab) of
        Def -> item(Def, Item)
    catch
        exit:{aborted, {no_exists, _}} when Item =:= size; Item =:= memory -> 0;
        exit:{aborted, {no_exists, _}} -> mnemon:abort({no_exists, Tab, Item})
    end.

item(Def, all) ->
    Items = [access_mode, active_replicas, all_nodes, arity, attributes, checkpoints, disc_copies,
             disc_only_copies, frag_properties, index, load_order, local_content, majority, master_nodes,
             memory, ram_copies, record_name, size, snmp, storage_type, subscribers, type, user_properties,
             where_to_read, where_to_write, wild_pattern],
    [{Item, item(Def, Item)} || Item <- Items];
item(Def, Type) when Type =:= ram_copies; Type =:= disc_copies; Type =:= disc_only_copies ->
    [Node || {Node, Stored} <- copies(Def), Stored =:= Type];
item(Def, all_nodes) -> [Node || {Node, _} <- copies(Def)];
item(#{holders := Holders} = Def, active_replicas) ->
    Running = mnemon_cluster:members(running) ++ mnemon_app:running_on(maps:keys(Holders)),
    [Node || {Node, _} <- copies(Def), lists:member(Node, Running)];
item(Def, where_to_write) -> item(Def, active_replicas);
item(Def, where_to_read) ->
    Running = mnemon_cluster:members(running),
    case [Node || {Node, _} <- replicas(Def), lists:member(Node, Running)] of
        [] -> nowhere;
        [_ | _] when is_map_key(node(), map_get(holders, Def)) -> node();
        [First | _] -> First
    end;
item(Def, storage_type) -> storage_type(Def, node());
item(Def, wild_pattern) -> wild_pattern(Def);
%% The node counts only the keys of a bag.
item(#{name := Tab, type := bag}, size) -> mnemon_cursor:fold(dirty, fun(_, N) -> N + 1 end, 0, Tab, next);
item(#{memory_bytes := Bytes}, memory) -> Bytes div erlang:system_info(wordsize);
item(#{name := Tab}, subscribers) -> mnemon_events:subscribers({table, Tab});
item(_, majority) -> true;
item(_, local_content) -> false;
item(_, Item) when Item =:= checkpoints; Item =:= frag_properties; Item =:= master_nodes; Item =:= snmp -> [];
item(Def, Item) when is_map_key(Item, Def) -> map_get(Item, Def);
item(#{name := Tab}, Item) -> mnemon:abort({no_exists, Tab, Item}).

%% The copies that were asked for. Replicas that exist only for the holders are not among them.
-spec copies(definition()) -> [{node(), mnemon:storage_type()}].
copies(#{holders := Holders, has_members := HasMembers} = Def) ->
    maps:to_list(Holders) ++ [Replica || HasMembers, Replica <- replicas(Def)].

%% The type of an application node's copy. If it has none, the first configured node stands in for it.
-spec storage_type(definition(), node()) -> mnemon:storage_type() | unknown.
storage_type(Def, Node) ->
    Copies = copies(Def),
    proplists:get_value(Node, Copies, proplists:get_value(hd(mnemon_rpc:configured()), Copies, unknown)).

%% The Mnemon nodes that store the table.
-spec replicas(definition()) -> [{node(), mnemon:storage_type()}].
replicas(#{replicas := Replicas}) ->
    Types = #{ram => ram_copies, disc => disc_copies, disc_only => disc_only_copies},
    [{mnemon_cluster:to_node(Name), map_get(Storage, Types)} || {Name, Storage} <- Replicas].

%% The position of an attribute in the record. The key has position 2.
-spec position(definition(), term()) -> integer().
position(_Def, Pos) when is_integer(Pos) ->
    Pos;
position(#{attributes := Attributes}, Name) ->
    case lists:keyfind(Name, 2, lists:enumerate(2, Attributes)) of
        {Pos, _} -> Pos;
        false -> mnemon:abort({bad_type, Name})
    end.

-spec attribute(definition(), pos_integer()) -> atom().
attribute(#{attributes := Attributes}, Pos) -> lists:nth(Pos - 1, Attributes).

-spec fits(definition(), term()) -> boolean().
fits(#{record_name := Name, arity := Arity}, Record) -> is_record(Record, Name, Arity).

-spec wild_pattern(definition()) -> tuple().
wild_pattern(#{record_name := Name, arity := Arity}) -> erlang:make_tuple(Arity, '_', [{1, Name}]).

-spec to_wire(definition(), mnemon_writes:change()) -> mnemon_writes:change().
to_wire(_Def, {delete, Key}) -> {delete, Key};
to_wire(#{name := Tab}, {Verb, Record}) -> {Verb, setelement(1, Record, Tab)}.

-spec from_wire(definition(), [tuple()]) -> [tuple()].
from_wire(#{name := Tab, record_name := Tab}, Records) -> Records;
from_wire(#{record_name := Name}, Records) -> [setelement(1, Record, Name) || Record <- Records].

%% Two keys have the same ID if the table treats them as one, as an ordered_set does with 1 and 1.0.
-spec key_id(definition(), term()) -> term().
key_id(#{type := ordered_set}, Key) -> normalise(Key);
key_id(_Def, Key) -> Key.

normalise(Float) when is_float(Float), Float == trunc(Float) -> trunc(Float);
normalise([Head | Tail]) -> [normalise(Head) | normalise(Tail)];
normalise(Tuple) when is_tuple(Tuple) -> list_to_tuple(normalise(tuple_to_list(Tuple)));
normalise(Map) when is_map(Map) -> maps:map(fun(_, Value) -> normalise(Value) end, Map);
normalise(Other) -> Other.
