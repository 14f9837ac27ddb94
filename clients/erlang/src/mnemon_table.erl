%% Table definitions. They are cached briefly, and fetched again before an operation is refused.
%%
%% `wire' is the name under which the nodes know a table, and with which its records start on the wire. What
%% the nodes do not know about a table is in its annotation, a Base64-encoded map in the external term format.
-module(mnemon_table).

-export([lookup/1, renew/1, require/3, fetch/1, describe/1, defaults/1, forget/1, annotation/1, annotated/1]).
-export([names/0, wire_names/0, all/0, available/0]).
-export([position/2, attribute/2, fits/2, to_wire/2, from_wire/2, key_id/2]).
-export_type([definition/0]).

-type definition() :: #{atom() => term()}.

-define(CACHE_MS, 1000).
-define(ANNOTATED, [record_name, user_properties, holders, has_members, is_dropping, names, cookie, local_content,
                    frag_properties, transformations, foreign_annotation, is_volatile]).

%% The definition for an access to the table's records. The feed of a mirror renews it, so that local reads never wait.
-spec lookup(atom()) -> definition().
lookup(Tab) ->
    case mnemon_mirror:is_current(Tab) andalso ets:lookup(mnemon_cache, {table, Tab}) of
        [{_, _, Def}] when not is_map_key(is_absent, Def) -> Def;
        _ -> renew(Tab)
    end.

%% Like lookup/1, but always fetches a definition that has expired.
-spec renew(atom()) -> definition().
renew(Tab) ->
    mnemon_app:check_running(),
    Now = erlang:monotonic_time(millisecond),
    case ets:lookup(mnemon_cache, {table, Tab}) of
        [{_, Expiry, Def}] when Now < Expiry, not is_map_key(is_absent, Def) -> Def;
        _ ->
            Def = fetch(Tab),
            is_map_key(is_absent, Def) andalso mnemon:abort({no_exists, Tab}),
            Def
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
    mnemon_volatile:await(infinity),
    Def = mnemon_local_content:resolve(describe(Tab)),
    ets:insert(mnemon_cache, {{table, Tab}, erlang:monotonic_time(millisecond) + ?CACHE_MS, Def}),
    mnemon_mirror:follow(Def),
    Def.

%% The definition that all application nodes share. This also works while the client is stopped.
-spec describe(term()) -> definition().
describe(Tab) when is_atom(Tab) ->
    Wire = mnemon_names:table(Tab),
    Info = mnemon_rpc:value(Tab, mnemon_rpc:call(read, {table_info, Wire})),
    #{attributes := Attributes, index := Indexed, annotation := Annotation} = Info,
    #{names := Names} = Def = maps:merge(maps:merge(defaults(Tab), Info), annotated(Annotation)),
    Def#{
        name := mnemon_names:original(Wire, Names),
        wire => Wire,
        attributes := [mnemon_names:original(Name, Names) || Name <- Attributes],
        arity => length(Attributes) + 1,
        index := [Pos || {Pos, Name} <- lists:enumerate(2, Attributes), Pos > 2, lists:member(Name, Indexed)]
    };
describe(Tab) ->
    mnemon:abort({bad_type, Tab}).

%% What applies to a table that this module has not created.
-spec defaults(atom()) -> definition().
defaults(Tab) ->
    #{name => Tab, record_name => Tab, user_properties => [], holders => #{}, has_members => true,
      is_dropping => false, names => #{}, cookie => {{0, 0, 0}, nonode@nohost}, local_content => false,
      frag_properties => []}.

%% The tables that this client may use, except the contents of those with local_content.
-spec names() -> [atom()].
names() ->
    Original = fun(Wire) ->
        case mnemon_names:is_replaced(Wire) of
            true -> [Tab || #{name := Tab} <- describe_all([Wire], fun is_gone/1)];
            false -> [Wire]
        end
    end,
    [Tab || Wire <- wire_names(), not mnemon_local_content:is_content(Wire), Tab <- Original(Wire)].

-spec wire_names() -> [atom()].
wire_names() -> mnemon_rpc:value(schema, mnemon_rpc:call(read, tables)).

%% The definitions of all tables that this client may read.
-spec all() -> [definition()].
all() -> describe_all(names(), fun is_gone/1).

%% Like all/0, but skips tables that are loading or have no quorum.
-spec available() -> [definition()].
available() -> describe_all(names(), fun(_) -> true end).

is_gone({Reason, _}) -> Reason =:= no_exists orelse Reason =:= no_permission.

describe_all(Tabs, IsSkipped) ->
    Describe = fun(Tab) ->
        try [describe(Tab)] catch exit:{aborted, Reason} -> IsSkipped(Reason) orelse mnemon:abort(Reason), [] end
    end,
    lists:flatmap(Describe, Tabs).

-spec forget(atom()) -> ok.
forget(Tab) ->
    try ets:delete(mnemon_cache, {table, Tab}) of true -> ok catch error:badarg -> ok end.

-spec annotation(definition()) -> binary().
annotation(Def) -> base64:encode(term_to_binary(maps:with(?ANNOTATED, Def))).

%% Another program may have stored something else in the annotation, which is then kept inside it.
-spec annotated(binary()) -> definition().
annotated(<<>>) ->
    #{};
annotated(Text) ->
    try maps:with(?ANNOTATED, binary_to_term(base64:decode(Text))) catch error:_ -> #{foreign_annotation => Text} end.

%% The position of an attribute in the record. The key has position 2.
-spec position(definition(), term()) -> integer().
position(_Def, Pos) when is_integer(Pos) ->
    Pos;
position(#{attributes := Attributes}, Name) ->
    case lists:keyfind(Name, 2, lists:enumerate(2, Attributes)) of
        {Pos, _} -> Pos;
        false -> mnemon:abort({bad_type, Name})
    end.

%% The name under which the nodes know the attribute at a position.
-spec attribute(definition(), pos_integer()) -> atom().
attribute(#{attributes := Attributes}, Pos) -> mnemon_names:attribute(lists:nth(Pos - 1, Attributes)).

-spec fits(definition(), term()) -> boolean().
fits(#{record_name := Name, arity := Arity}, Record) -> is_record(Record, Name, Arity).

-spec to_wire(definition(), mnemon_writes:change()) -> mnemon_writes:change().
to_wire(_Def, {delete, Key}) -> {delete, Key};
to_wire(#{wire := Wire}, {Verb, Record}) -> {Verb, setelement(1, Record, Wire)}.

-spec from_wire(definition(), [tuple()]) -> [tuple()].
from_wire(#{wire := Name, record_name := Name}, Records) -> Records;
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
