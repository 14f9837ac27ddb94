%% The application nodes of the database, and the calls on the table `schema'.
%%
%% The cluster lists an application node once it has created a schema, joined others or asked for a copy. The
%% storage type of its schema is only recorded, so that start-up code can tell a first start from a later one.
-module(mnemon_nodes).

-export([all/0, types/0, has_schema/0, admit/1, create_schema/1, delete_schema/1, join/1, joined/0, change/1]).
-export([remove/1, put_node/2]).

-spec all() -> [node()].
all() -> lists:sort(maps:keys(types())).

-spec types() -> #{node() => ram_copies | disc_copies}.
types() -> maps:from_list(mnemon_rpc:value(schema, mnemon_rpc:call(read, application_nodes))).

-spec has_schema() -> boolean().
has_schema() ->
    IsListed = fun() -> maps:get(node(), types(), none) =:= disc_copies end,
    mnemon_embedded:with_node(IsListed, fun mnemon_embedded:is_schema_requested/0).

%% Lists nodes that have copies of these types. As in Mnesia, a copy on disk implies a schema on disk.
-spec admit(#{node() => mnemon:storage_type()}) -> ok.
admit(Copies) ->
    Known = types(),
    Admit = fun
        (Node, ram_copies) -> is_map_key(Node, Known) orelse put_node(Node, ram_copies);
        (Node, _) -> maps:get(Node, Known, none) =:= disc_copies orelse put_node(Node, disc_copies)
    end,
    maps:foreach(Admit, Copies).

-spec create_schema(term()) -> ok | {error, term()}.
create_schema([]) ->
    create_schema([node()]);
create_schema(Nodes) ->
    mnemon_app:load(),
    %% Before start/1 has given the nodes of a cluster, a list with other nodes is no error yet.
    case mnemon_embedded:is_used() andalso is_list(Nodes) andalso Nodes =/= [node()] of
        true -> mnemon_embedded:request_schema(Nodes);
        false -> on_applications(Nodes, fun create_on/1, fun() -> mnemon_embedded:request_schema(Nodes) end)
    end.

create_on(Nodes) ->
    Known = types(),
    _ = [mnemon:abort({Node, {already_exists, Node}}) || Node <- Nodes, maps:get(Node, Known, none) =:= disc_copies],
    admit(maps:from_keys(Nodes, disc_copies)).

%% Withdraws all copies of application nodes, whose clients must be stopped.
-spec delete_schema(term()) -> ok | {error, term()}.
delete_schema(Nodes) ->
    mnemon_app:load(),
    Delete = fun(Applications) ->
        Running = mnemon_app:running_on(Applications),
        Running =:= [] orelse mnemon:abort({"Mnesia is not stopped everywhere", Running}),
        remove(Applications)
    end,
    on_applications(Nodes, Delete, fun() -> ok end).

on_applications(Nodes, Run, IfNew) ->
    try
        is_list(Nodes) andalso lists:all(fun is_atom/1, Nodes) orelse mnemon:abort({badarg, Nodes}),
        mnemon_embedded:check_alone(schema, Nodes),
        %% This call replaces an earlier one that has not reached the embedded node.
        mnemon_embedded:cancel_schema(),
        mnemon_embedded:with_node(fun() -> Run(applications(Nodes)) end, IfNew)
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end.

applications(Nodes) ->
    Applications = [Node || Node <- Nodes, not mnemon_cluster:is_member(Node)],
    Unreachable = [Node || Node <- Applications, Node =/= node(), net_adm:ping(Node) =/= pong],
    Unreachable =:= [] orelse mnemon:abort({"All nodes not running", Unreachable}),
    Applications.

-spec remove([node()]) -> ok.
remove(Nodes) ->
    mnemon_holders:withdraw(Nodes),
    lists:foreach(fun(Node) -> put_node(Node, nil) end, maps:keys(maps:with(Nodes, types()))).

%% All application nodes share the cluster's schema, so joining some only lists both sides.
-spec join([node()]) -> {ok, [node()]} | {error, term()}.
join(Nodes) ->
    try
        mnemon_app:check_running(),
        mnemon_embedded:check_alone(extra_db_nodes, Nodes),
        Running = mnemon_app:running_on(Nodes),
        admit(maps:from_keys([node() | Running], ram_copies)),
        ets:insert(mnemon_cache, {joined, lists:uniq(joined() ++ Running -- [node()])}),
        {ok, [Node || Node <- Nodes, lists:member(Node, Running) orelse mnemon_rpc:is_usable(Node)]}
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end.

%% The nodes that this one has joined since it started.
-spec joined() -> [node()].
joined() -> try ets:lookup_element(mnemon_cache, joined, 2) catch error:badarg -> [] end.

%% Runs a schema change whose table is `schema'.
-spec change(term()) -> ok.
change({create, _}) ->
    mnemon:abort({already_exists, schema});
change({Verb, _Node, Type}) when
    Verb =:= add_copy orelse Verb =:= copy_type, Type =/= ram_copies, Type =/= disc_copies
->
    mnemon:abort({bad_type, schema, Type});
change({add_copy, Node, Type}) ->
    mnemon_embedded:check_alone(schema, [Node]),
    (mnemon_cluster:is_member(Node) orelse Node =:= node() orelse is_map_key(Node, types())) andalso
        mnemon:abort({already_exists, schema, Node}),
    put_node(Node, Type);
change({copy_type, Node, Type}) ->
    case mnemon_cluster:is_member(Node) of
        true when Type =:= disc_copies -> mnemon:abort({already_exists, schema, Node, Type});
        true -> mnemon:abort({active, schema, Node});
        false -> change_type(Node, maps:get(Node, types(), ram_copies), Type)
    end;
change({del_copy, Node}) ->
    (mnemon_cluster:is_member(Node) orelse mnemon_app:running_on([Node]) =/= []) andalso
        mnemon:abort({active, "Mnesia is running", Node}),
    remove([Node]);
change(Change) when Change =:= majority; element(1, Change) =:= load_order ->
    ok;
change(_Change) ->
    mnemon:abort({bad_type, schema}).

change_type(Node, Type, Type) ->
    mnemon:abort({already_exists, schema, Node, Type});
change_type(Node, _Old, ram_copies) ->
    OnDisk = [Tab || #{name := Tab, holders := #{Node := Type}} <- mnemon_table:all(), Type =/= ram_copies],
    OnDisk =:= [] orelse mnemon:abort({"Disc resident tables", OnDisk, Node}),
    put_node(Node, ram_copies);
change_type(Node, _Old, Type) ->
    mnemon_holders:admit(schema, #{Node => Type}).

-spec put_node(node(), ram_copies | disc_copies | nil) -> ok.
put_node(Node, Type) ->
    ok = mnemon_rpc:value(schema, mnemon_rpc:call(read, {put_application_node, Node, Type})),
    mnemon_members:announce().
