%% The cluster's members, and the mapping between their Erlang names and their Mnemon names.
-module(mnemon_cluster).

-export([members/1, candidates/0, is_member/1, is_standalone/0, copies/0, to_member/1, to_node/1]).

%% All Mnemon nodes, or those that run.
-spec members(nodes | running) -> [node()].
members(Item) ->
    case view() of
        #{name := nil} -> [to_node(nil)];
        #{nodes := All} when Item =:= nodes -> [to_node(Name) || Name <- All];
        #{nodes := All, running := Seen} -> [to_node(Name) || Name <- All, lists:member(Name, Seen) orelse runs(Name)]
    end.

%% A node that is being cut off loses its peers one by one, so a member that it misses is asked directly.
runs(Name) ->
    Node = to_node(Name),
    lists:member(Node, mnemon_rpc:configured()) andalso not mnemon_rpc:is_suspected(Node) andalso
        mnemon_rpc:check(Node).

%% The names of the members that run, in the order in which requests go to them.
-spec candidates() -> [binary() | nil].
candidates() ->
    case view() of
        #{name := nil} ->
            [nil];
        #{running := Running} ->
            Preferred = [to_member(Node) || Node <- mnemon_rpc:configured()],
            [Name || Name <- lists:uniq(Preferred ++ Running), lists:member(Name, Running)]
    end.

%% Whether this is a Mnemon node. Any other node is an application node.
-spec is_member(node()) -> boolean().
is_member(Node) when Node =:= node() ->
    false;
is_member(Node) ->
    lists:member(Node, mnemon_rpc:configured()) orelse
        lists:member(to_member(Node), map_get(nodes, view())) andalso mnemon_app:running_on([Node]) =:= []
        andalso not lists:member(Node, mnemon_nodes:all()).

-spec is_standalone() -> boolean().
is_standalone() -> map_get(name, view()) =:= nil.

%% The option of create_table that replicates a table if the cluster's default does not. A node that is starting does
%% not know its default, and refuses to create such a table.
-spec copies() -> #{copies => all | pos_integer()}.
copies() ->
    case view() of
        #{name := Name, default_copies := <<"local">>, nodes := All} when Name =/= nil, length(All) > 3 -> #{copies => 3};
        #{name := Name, default_copies := <<"local">>} when Name =/= nil -> #{copies => all};
        _ -> #{}
    end.

%% Asks the node for its name. If it is unreachable, assumes the part before the `@'.
-spec to_member(node()) -> binary().
to_member(Node) ->
    case mnemon_app:is_running() andalso ets:lookup(mnemon_cache, {member, Node}) of
        [{_, Name}] -> Name;
        _ -> fetch_name(Node, string:split(atom_to_binary(Node), "@"))
    end.

%% A member that is not configured keeps its Mnemon name. A node without a cluster has the name `nil'.
-spec to_node(binary() | nil) -> node().
to_node(nil) ->
    hd(mnemon_rpc:configured());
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

%% The cluster as one of its nodes sees it. A node that is cut off takes all others for stopped, so its view is used
%% only if no node reaches a majority.
view() ->
    Nodes = mnemon_rpc:configured(),
    {Node, Reply} = mnemon_rpc:call(Nodes, read, system_info),
    first_majority(Node, mnemon_rpc:value(schema, Reply), lists:delete(Node, Nodes)).

first_majority(Node, View, Others) ->
    case mnemon_rpc:has_majority(View) orelse Others =:= [] orelse mnemon_rpc:call(Others, read, system_info) of
        {Next, {ok, Other}} ->
            mnemon_rpc:suspect(Node),
            first_majority(Next, Other, lists:delete(Next, Others));
        _ ->
            View
    end.
