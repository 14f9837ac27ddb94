%% Validates the options of create_table, and translates them for the node.
-module(mnemon_options).

-export([translate/2, own_copy/1, check/2, storage/1]).

-define(TYPES, [ram_copies, disc_copies, disc_only_copies]).
-define(FORWARDED, [type, access_mode, load_order, copies, storage, durability, consistency, ttl_ms, max_entries,
                    max_bytes, unique]).

-spec translate(atom(), list()) -> map().
translate(Tab, Options) when is_list(Options) ->
    lists:foreach(fun(Option) -> check(Tab, Option) end, Options),
    Cookie = {{os:system_time(), erlang:unique_integer(), 1}, node()},
    Defaults = #{attributes => [key, val], index => [], record_name => Tab, user_properties => [], cookie => Cookie},
    #{attributes := Attributes, user_properties := Properties} = Def = maps:merge(Defaults, maps:from_list(Options)),
    Indexed = [index(Tab, Def, Attribute) || Attribute <- map_get(index, Def)],
    {Placement, Annotated} = copies(Tab, Def),
    {Sorted, Names} = {lists:sort(Properties), mnemon_names:replaced(Tab, Attributes)},
    maps:merge(maps:with(?FORWARDED, Def), Placement#{
        attributes => lists:map(fun mnemon_names:attribute/1, Attributes),
        index => lists:usort(Indexed),
        annotation => mnemon_table:annotation(maps:merge(Def, Annotated#{user_properties => Sorted, names => Names}))
    });
translate(Tab, Options) ->
    mnemon:abort({badarg, Tab, Options}).

%% The type of the copy that valid options ask for on this node.
-spec own_copy(list()) -> mnemon:storage_type() | none.
own_copy(Options) ->
    case maps:from_list(Options) of
        #{frag_properties := [_ | _]} -> none;
        Def -> hd([Type || {Type, Node} <- wanted_copies(Def), Node =:= node()] ++ [none])
    end.

-spec storage(term()) -> ram | disc | disc_only.
storage(ram_copies) -> ram;
storage(disc_copies) -> disc;
storage(disc_only_copies) -> disc_only;
storage(Other) -> mnemon:abort({badarg, Other}).

-spec check(atom(), term()) -> ok.
check(Tab, {Name, Value} = Option) ->
    case is_valid(Name, Value) of
        true -> ok;
        false when Name =:= snmp -> exit(mnemon:snmp_open_table(Tab, []));
        false -> mnemon:abort({bad_type, Tab, Option});
        unknown -> mnemon:abort({badarg, Tab, Name})
    end;
check(Tab, Option) ->
    mnemon:abort({badarg, Tab, Option}).

is_valid(type, Type) -> lists:member(Type, [set, ordered_set, bag]);
is_valid(attributes, Names) ->
    is_list_of(fun is_atom/1, Names) andalso length(Names) >= 2 andalso lists:uniq(Names) =:= Names;
is_valid(record_name, Name) -> is_atom(Name);
is_valid(access_mode, Mode) -> Mode =:= read_only orelse Mode =:= read_write;
is_valid(user_properties, Properties) -> is_list_of(fun(Of) -> is_tuple(Of) andalso Of =/= {} end, Properties);
is_valid(Name, Flag) when Name =:= majority; Name =:= local_content -> is_boolean(Flag);
is_valid(load_order, Order) -> is_integer(Order);
is_valid(Name, List) when Name =:= index; Name =:= storage_properties; Name =:= frag_properties -> is_list(List);
is_valid(snmp, List) -> List =:= [];
is_valid(Name, Value) ->
    case lists:member(Name, ?TYPES) of
        true -> is_list_of(fun is_atom/1, Value);
        false -> lists:member(Name, ?FORWARDED) orelse unknown
    end.

is_list_of(Test, List) -> is_list(List) andalso lists:all(Test, List).

index(Tab, Def, {Attribute, Kind}) when Kind =:= ordered; Kind =:= bag ->
    index(Tab, Def, Attribute);
index(Tab, #{attributes := Attributes} = Def, Attribute) ->
    Pos = mnemon_table:position(Def, Attribute),
    Pos > 2 andalso Pos =< length(Attributes) + 1 orelse mnemon:abort({bad_type, Tab, {index, [Pos]}}),
    mnemon_table:attribute(Def, Pos).

%% Returns the options for the node, and the fields of the annotation that describe the copies.
copies(Tab, #{frag_properties := [_ | _] = Properties}) ->
    mnemon_fragments:placement(Tab, Properties);
copies(Tab, Def) ->
    case wanted_copies(Def) of
        [] -> {#{}, #{}};
        Copies when is_map_key(copies, Def) ->
            {Options, Holders} = placement(Tab, Copies),
            {maps:remove(copies, Options), Holders#{has_members := true}};
        Copies -> placement(Tab, Copies)
    end.

wanted_copies(Def) ->
    case [{Type, Node} || Type <- ?TYPES, Node <- maps:get(Type, Def, [])] of
        [] when not is_map_key(copies, Def), not is_map_key(storage, Def) -> [{ram_copies, node()}];
        Copies -> Copies
    end.

placement(Tab, Copies) ->
    {OnMembers, Held} = lists:partition(fun({_, Node}) -> mnemon_cluster:is_member(Node) end, lists:uniq(Copies)),
    Named = lists:uniq([{mnemon_cluster:to_member(Node), storage(Type)} || {Type, Node} <- OnMembers]),
    Holders = maps:from_list([{Node, Type} || {Type, Node} <- Held]),
    length(lists:ukeysort(1, Named)) + map_size(Holders) =:= length(Named) + length(Held) orelse
        mnemon:abort({combine_error, Tab, [Node || {_, Node} <- Copies]}),
    Options = case Named of
        [] ->
            mnemon_holders:admit(Tab, Holders),
            (mnemon_cluster:copies())#{storage => mnemon_holders:storage(Holders)};
        _ ->
            by_name(mnemon_holders:place(Tab, Holders, Named), Named)
    end,
    {Options, #{holders => Holders, has_members => Named =/= [], is_volatile => true}}.

-spec by_name([mnemon_holders:replica()], [mnemon_holders:replica()]) -> map().
by_name(Replicas, Named) ->
    Types = #{ram => ram_copies, disc => disc_copies, disc_only => disc_only_copies},
    case mnemon_cluster:is_standalone() andalso Replicas of
        [{_, Storage} | _] when length(Named) =< 1 -> #{storage => Storage};
        _ -> maps:groups_from_list(fun({_, Own}) -> map_get(Own, Types) end, fun({Name, _}) -> Name end, Replicas)
    end.
