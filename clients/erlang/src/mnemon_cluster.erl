%% The cluster's members, and the mapping between their Erlang names and their Mnemon names.
-module(mnemon_cluster).

-export([info/1, is_standalone/0, resolve/1, to_member/1, to_node/1]).

-spec info(atom()) -> term().
info(is_running) ->
    case mnemon_app:is_running() of true -> yes; false -> no end;
info(db_nodes) -> members(nodes);
info(running_db_nodes) -> members(running);
info(extra_db_nodes) -> mnemon_rpc:configured();
info(tables) -> [schema | ask(tables)];
info(local_tables) -> info(tables);
info(subscribers) -> mnemon_events:subscribers(system);
info(use_dir) -> false;
info(all) ->
    [{Item, info(Item)} || Item <- [db_nodes, extra_db_nodes, is_running, local_tables, running_db_nodes,
                                    subscribers, tables, use_dir]];
info(Item) -> mnemon:abort({badarg, Item}).

-spec is_standalone() -> boolean().
is_standalone() -> map_get(name, ask(system_info)) =:= nil.

%% The calling node stores no tables, so it stands for the first configured node.
-spec resolve(node()) -> node().
resolve(Node) when Node =:= node() -> hd(mnemon_rpc:configured());
resolve(Node) -> Node.

%% Asks the node for its name. If it is unreachable, assumes the part before the `@'.
-spec to_member(node()) -> binary().
to_member(Given) ->
    Node = resolve(Given),
    case mnemon_app:is_running() andalso ets:lookup(mnemon_cache, {member, Node}) of
        [{_, Name}] -> Name;
        _ -> fetch_name(Node, string:split(atom_to_binary(Node), "@"))
    end.

%% A member that is not configured keeps its Mnemon name. A node without a cluster has the name `nil'.
-spec to_node(binary() | nil) -> node().
to_node(nil) ->
    resolve(node());
to_node(Name) ->
    case lists:search(fun(Node) -> to_member(Node) =:= Name end, mnemon_rpc:configured()) of
        {value, Node} -> Node;
        false -> binary_to_atom(Name)
    end.

fetch_name(Node, [Short | _]) ->
    MayAsk = lists:member(Node, mnemon_rpc:configured()) andalso not mnemon_rpc:is_suspected(Node),
    case MayAsk andalso rpc:call(Node, mnemon, system_info, [], 2000) of
        {ok, #{name := Name}} when is_binary(Name) ->
            _ = mnemon_app:is_running() andalso ets:insert(mnemon_cache, {{member, Node}, Name}),
            Name;
        {badrpc, _} ->
            mnemon_rpc:suspect(Node),
            Short;
        _ ->
            Short
    end.

members(Item) ->
    case ask(system_info) of
        #{name := nil} -> [to_node(nil)];
        #{Item := Names} -> [to_node(Name) || Name <- Names]
    end.

ask(Request) -> mnemon_rpc:value(schema, mnemon_rpc:call(read, Request)).
