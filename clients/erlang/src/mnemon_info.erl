%% table_info, and the copies of a table in Mnesia's terms.
-module(mnemon_info).

-export([table/2, fixed/1, schema/0, item/2, copies/1, replicas/1, storage_type/2]).

-define(ITEMS, [access_mode, active_replicas, all_nodes, arity, attributes, checkpoints, cookie, disc_copies,
                disc_only_copies, external_copies, frag_properties, index, load_node, load_order, load_reason,
                local_content, majority, master_nodes, memory, ram_copies, record_name, size, snmp,
                storage_properties, storage_type, subscribers, type, user_properties, version, where_to_commit,
                where_to_read, where_to_write, wild_pattern]).

-define(FIXED, [access_mode, arity, attributes, cookie, frag_properties, index, load_order, load_reason, local_content,
                majority, master_nodes, record_name, type, user_properties, version, wild_pattern]).

-spec table(term(), term()) -> term().
table(schema, Item) ->
    mnemon_app:is_running() orelse mnemon:abort({no_exists, schema, Item}),
    item(schema(), Item);
table(Tab, Item) when Item =:= where_to_write; Item =:= active_replicas ->
    case mnemon_mirror:info(Tab, all_nodes) of
        {ok, Holders} -> ordsets:intersection(Holders, mnemon_members:running());
        none -> stored(Tab, Item)
    end;
table(Tab, Item) ->
    case mnemon_mirror:info(Tab, Item) of
        {ok, Value} -> Value;
        none -> stored(Tab, Item)
    end.

%% The items that follow from a definition alone, for a node that has a mirror of the table.
-spec fixed(mnemon_table:definition()) -> [{atom(), term()}].
fixed(#{has_members := HasMembers} = Def) ->
    Copies = [all_nodes, disc_copies, disc_only_copies, ram_copies],
    [{where_to_read, node()}, {load_node, node()}, {storage_type, map_get(node(), map_get(holders, Def))}] ++
        [{Item, item(Def, Item)} || Item <- ?FIXED ++ [Item || not HasMembers, Item <- Copies]].

stored(Tab, Item) ->
    IsCached = is_atom(Tab) andalso not lists:member(Item, [all, size, memory]) andalso mnemon_mirror:is_current(Tab),
    try case IsCached of true -> mnemon_table:lookup(Tab); false -> mnemon_table:fetch(Tab) end of
        Def -> item(Def, Item)
    catch
        exit:{aborted, {no_exists, _}} -> missing(Tab, Item);
        exit:{aborted, {node_not_running, Node}} when Node =:= node() -> missing(Tab, Item)
    end.

%% A definition of the table `schema'.
-spec schema() -> mnemon_table:definition().
schema() ->
    Members = [{mnemon_cluster:to_member(Node), disc} || Node <- mnemon_cluster:members(nodes)],
    (mnemon_table:defaults(schema))#{
        type => set, attributes => [table, cstruct], arity => 3, index => [], access_mode => read_write,
        load_order => 0, memory_bytes => 0, size => length(mnemon_table:names()) + 1, schema_version => 0,
        replicas => Members, has_members := false, holders := maps:merge(#{node() => ram_copies}, mnemon_nodes:types())
    }.

missing(_Tab, Item) when Item =:= size; Item =:= memory -> 0;
missing(Tab, Item) -> mnemon:abort({no_exists, Tab, Item}).

-spec item(mnemon_table:definition(), term()) -> term().
item(Def, all) -> [{Item, item(Def, Item)} || Item <- ?ITEMS];
item(Def, Type) when Type =:= ram_copies; Type =:= disc_copies; Type =:= disc_only_copies ->
    [Node || {Node, Stored} <- copies(Def), Stored =:= Type];
item(Def, all_nodes) -> [Node || {Node, _} <- copies(Def)];
item(#{has_members := HasMembers} = Def, where_to_commit) ->
    Running = [Node || HasMembers, Node <- mnemon_cluster:members(running)] ++ mnemon_members:running(),
    [Copy || {Node, _} = Copy <- copies(Def), lists:member(Node, Running)];
item(Def, Item) when Item =:= active_replicas; Item =:= where_to_write ->
    [Node || {Node, _} <- item(Def, where_to_commit)];
item(#{holders := Holders} = Def, Item) when Item =:= where_to_read; Item =:= load_node ->
    Running = mnemon_cluster:members(running),
    case [Node || {Node, _} <- replicas(Def), lists:member(Node, Running)] of
        [] -> nowhere;
        [_ | _] when is_map_key(node(), Holders) -> node();
        Members -> hd([Node || Node <- mnemon_members:running(), is_map_key(Node, Holders)] ++ Members)
    end;
item(Def, storage_type) -> storage_type(Def, node());
item(#{record_name := Name, arity := Arity}, wild_pattern) -> erlang:make_tuple(Arity, '_', [{1, Name}]);
item(#{type := bag, bag_records := Count}, size) when is_integer(Count) -> Count;
%% The nodes count only the keys of a disk-only bag.
item(#{name := Tab, type := bag, size := Keys}, size) when Keys > 0 ->
    mnemon_cursor:fold(dirty, fun(_, N) -> N + 1 end, 0, Tab, next);
item(#{memory_bytes := Bytes}, memory) -> Bytes div erlang:system_info(wordsize);
item(#{name := Tab}, subscribers) -> mnemon_events:subscribers({table, Tab});
item(#{schema_version := Version}, version) -> {{2, Version}, []};
item(_, load_reason) -> initial;
item(_, majority) -> true;
item(#{name := Tab}, checkpoints) -> mnemon_checkpoints:names(Tab);
item(_, Item) when Item =:= commit_work; Item =:= external_copies; Item =:= master_nodes; Item =:= snmp;
                   Item =:= storage_properties -> [];
item(Def, Item) when is_map_key(Item, Def) -> map_get(Item, Def);
item(#{name := Tab} = Def, Item) ->
    case mnemon_fragments:info(Def, Item) of
        {ok, Value} -> Value;
        error -> mnemon:abort({no_exists, Tab, Item})
    end.

%% The copies that were asked for. Replicas that exist only for the holders are not among them.
-spec copies(mnemon_table:definition()) -> [{node(), mnemon:storage_type()}].
copies(#{holders := Holders, has_members := HasMembers} = Def) ->
    lists:sort(maps:to_list(Holders)) ++ [Replica || HasMembers, Replica <- replicas(Def)].

%% The type of an application node's copy. If it has none, the first configured node stands in for it.
-spec storage_type(mnemon_table:definition(), node()) -> mnemon:storage_type() | unknown.
storage_type(Def, Node) ->
    Copies = copies(Def),
    proplists:get_value(Node, Copies, proplists:get_value(hd(mnemon_rpc:configured()), Copies, unknown)).

%% The Mnemon nodes that store the table.
-spec replicas(mnemon_table:definition()) -> [{node(), mnemon:storage_type()}].
replicas(#{replicas := Replicas}) ->
    Types = #{ram => ram_copies, disc => disc_copies, disc_only => disc_only_copies},
    [{mnemon_cluster:to_node(Name), map_get(Storage, Types)} || {Name, Storage} <- Replicas].
