%% Fragmented tables. In a cluster, such a table has a partition for each fragment. Every access reaches all
%% records, so the table is its own only fragment for programs that visit them by name.
-module(mnemon_fragments).

-export([placement/2, change/2, info/2]).

-define(COUNTS, [{n_ram_copies, ram_copies}, {n_disc_copies, disc_copies}, {n_disc_only_copies, disc_only_copies}]).
-define(PROPERTIES, [n_fragments, node_pool, foreign_key, hash_module, hash_state, base_table]).
-define(MAX_PARTITIONS, 1024).
-define(DEFAULT_COPIES, 3).

%% Returns the options for the node, and the fields of the annotation.
-spec placement(atom(), list()) -> {map(), map()}.
placement(Tab, Given) ->
    #{n_fragments := Fragments, node_pool := Pool} = Properties = properties(Tab, Given, #{}),
    Types = case [Type || {Name, Type} <- ?COUNTS, _ <- lists:seq(1, maps:get(Name, Properties, 0))] of
        [] -> lists:duplicate(?DEFAULT_COPIES, ram_copies);
        Listed -> Listed
    end,
    Type = case lists:usort(Types) of [Same] -> Same; _ -> disc_copies end,
    {Members, Applications} = lists:partition(fun mnemon_cluster:is_member/1, Pool),
    Holders = maps:from_keys(Applications, Type),
    mnemon_holders:admit(Tab, Holders),
    Layout = case mnemon_cluster:is_standalone() of
        true -> #{};
        false -> #{partitions => min(Fragments, ?MAX_PARTITIONS),
                   copies => min(length(Types), length(mnemon_cluster:members(nodes)))}
    end,
    {Layout#{storage => mnemon_options:storage(Type)},
     #{holders => Holders, has_members => Members =/= [], frag_properties => lists:sort(maps:to_list(Properties))}}.

properties(Tab, Given, Defaults) ->
    is_list(Given) orelse mnemon:abort({bad_type, Tab, {frag_properties, Given}}),
    _ = [mnemon:abort({bad_type, Tab, Property}) || Property <- Given, not is_valid(Property)],
    Pool = proplists:get_value(node_pool, Given, lists:uniq([node() | mnemon_nodes:all()])),
    Standard = #{base_table => Tab, foreign_key => undefined, n_fragments => length(Pool), node_pool => Pool},
    maps:merge(maps:merge(Standard, Defaults), maps:from_list(Given)).

is_valid({n_fragments, Count}) -> is_integer(Count) andalso Count > 0;
is_valid({node_pool, Pool}) -> is_list(Pool) andalso Pool =/= [] andalso lists:all(fun is_atom/1, Pool);
is_valid({Name, Count}) ->
    IsCount = lists:keymember(Name, 1, ?COUNTS) andalso is_integer(Count) andalso Count >= 0,
    IsCount orelse lists:member(Name, ?PROPERTIES);
is_valid(_) -> false.

%% Implements change_table_frag, and returns the new properties.
-spec change(mnemon_table:definition(), term()) -> list().
change(#{name := Tab, frag_properties := []}, {activate, Given}) ->
    lists:sort(maps:to_list(properties(Tab, Given, #{n_fragments => 1})));
change(#{name := Tab, frag_properties := []}, _Change) ->
    mnemon:abort({no_exists, Tab, frag_properties, frag_hash});
change(#{name := Tab, frag_properties := Properties} = Def, Change) ->
    #{n_fragments := Count, node_pool := Pool} = maps:from_list(Properties),
    Set = fun({Name, _} = Property) -> lists:keystore(Name, 1, Properties, Property) end,
    case Change of
        {activate, _} -> mnemon:abort({already_exists, Tab, {frag_properties, Properties}});
        deactivate when Count =:= 1 -> [];
        deactivate -> mnemon:abort({combine_error, Tab, "Too many fragments"});
        {add_frag, _} -> Set({n_fragments, repartition(Def, Count + 1)});
        del_frag when Count > 1 -> Set({n_fragments, repartition(Def, Count - 1)});
        del_frag -> mnemon:abort({no_exists, Tab});
        {add_node, Node} when is_atom(Node) -> Set({node_pool, lists:uniq(Pool ++ [Node])});
        {del_node, Node} -> Set({node_pool, lists:delete(Node, Pool)});
        _ -> mnemon:abort({bad_type, Tab, Change})
    end.

repartition(#{name := Tab, wire := Wire, partitions := Partitions}, Count) ->
    Request = {change_table_partitions, Wire, min(Count, ?MAX_PARTITIONS)},
    _ = Partitions =:= 0 orelse mnemon_rpc:value(Tab, mnemon_rpc:call(schema, Request)),
    Count.

%% The items that mnesia_frag adds to table_info.
-spec info(mnemon_table:definition(), atom()) -> {ok, term()} | error.
info(#{frag_properties := []}, _Item) -> error;
info(#{name := Tab}, frag_names) -> {ok, [Tab]};
info(#{name := Tab} = Def, frag_size) -> {ok, [{Tab, mnemon_info:item(Def, size)}]};
info(#{name := Tab} = Def, frag_memory) -> {ok, [{Tab, mnemon_info:item(Def, memory)}]};
info(#{frag_properties := Properties}, frag_dist) ->
    {ok, [{Node, 1} || Node <- proplists:get_value(node_pool, Properties)]};
info(_Def, foreigners) -> {ok, []};
info(#{frag_properties := Properties}, Item) ->
    maps:find(Item, maps:merge(maps:from_list([{Name, 0} || {Name, _} <- ?COUNTS]), maps:from_list(Properties))).
