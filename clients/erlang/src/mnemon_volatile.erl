%% Empties a table that has only ram_copies once all its holders have ended, as Mnesia does. Programs keep pids there.
%%
%% A node checks its tables when its client starts, before it uses any, and a table when it becomes a holder. It has a
%% lock on the reachable holders meanwhile, so that two nodes never decide together.
%%
%% Invariant: a table is emptied only with proof about every other holder. That holder has replied that its client is
%% not in use, or the port mapper of its host has replied that no such node is running.
-module(mnemon_volatile).

-export([start_link/0, await/0, join/2, is_in_use/0]).

-define(ASK_MS, 2000).
-define(RETRY_MS, 1000).

-spec start_link() -> {ok, pid()}.
start_link() -> {ok, spawn_link(fun check_when_reachable/0)}.

check_when_reachable() -> try await() catch exit:{aborted, _} -> timer:sleep(?RETRY_MS), check_when_reachable() end.

%% Returns once this node has checked its tables.
-spec await() -> ok.
await() ->
    case is_in_use() of
        true -> ok;
        false -> check_all()
    end.

%% Whether this node's client runs, and has checked its tables.
-spec is_in_use() -> boolean().
is_in_use() -> try ets:member(mnemon_cache, ?MODULE) catch error:badarg -> false end.

check_all() ->
    Cache = ets:whereis(mnemon_cache),
    Defs = mnemon_table:available() ++ mnemon_local_content:available(),
    Own = [Def || #{holders := Holders} = Def <- Defs, is_map_key(node(), Holders), is_volatile(Def)],
    exclusively(Own, fun() ->
        _ = is_in_use() orelse empty_abandoned(Own),
        %% The client may have stopped meanwhile.
        _ = try ets:insert(Cache, {?MODULE}) catch error:badarg -> mnemon:abort({node_not_running, node()}) end,
        ok
    end).

%% Runs the function that lists this node as a holder of the table.
-spec join(atom(), fun(() -> Result)) -> Result.
join(Tab, List) ->
    #{holders := Holders} = Def = mnemon_table:describe(Tab),
    case is_volatile(Def) andalso not is_map_key(node(), Holders) of
        true -> exclusively([Def], fun() -> empty_abandoned([Def]), List() end);
        false -> List()
    end.

is_volatile(#{is_volatile := true, has_members := false, holders := Holders, replicas := Replicas}) ->
    lists:usort(maps:values(Holders)) =:= [ram_copies] andalso lists:all(fun({_, Storage}) -> Storage =:= ram end, Replicas);
is_volatile(_Def) ->
    false.

other_holders(Defs) -> lists:usort([Node || #{holders := Holders} <- Defs, Node <- maps:keys(Holders)]) -- [node()].

%% Nodes that are not holders yet may join at the same time, so the lock is on all connected application nodes.
exclusively(Defs, Run) ->
    Others = lists:usort(other_holders(Defs) ++ [Node || Defs =/= [], Node <- mnemon_nodes:all()]) -- [node()],
    _ = erpc:multicall(Others, erlang, node, [], ?ASK_MS),
    global:trans({?MODULE, self()}, Run, [node() | [Node || Node <- Others, lists:member(Node, nodes(connected))]]).

empty_abandoned(Outdated) ->
    Defs = [Def || #{wire := Wire} <- Outdated, Def <- current(Wire), is_volatile(Def)],
    Ended = ended(other_holders(Defs)),
    lists:foreach(fun clear/1, [Def || Def <- Defs, other_holders([Def]) -- Ended =:= []]).

current(Wire) -> try [mnemon_table:describe(Wire)] catch exit:{aborted, {no_exists, _}} -> [] end.

ended(Nodes) ->
    Replies = lists:zip(Nodes, erpc:multicall(Nodes, ?MODULE, is_in_use, [], ?ASK_MS)),
    Unreachable = [Node || {Node, {error, {erpc, noconnection}}} <- Replies],
    Lookups = [{Node, erpc:send_request(node(), fun() -> is_unregistered(Node) end)} || Node <- Unreachable],
    IsConfirmed = fun(Lookup) -> try erpc:receive_response(Lookup, ?ASK_MS) catch error:_ -> false end end,
    [Node || {Node, {ok, false}} <- Replies] ++ [Node || {Node, Lookup} <- Lookups, IsConfirmed(Lookup)].

is_unregistered(Node) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    case net_adm:names(Host) of
        {ok, Names} -> not lists:keymember(Name, 1, Names);
        {error, _} -> false
    end.

%% A table that this node may not change keeps its records.
clear(#{access_mode := read_only}) ->
    ok;
clear(#{name := Tab, wire := Wire}) ->
    case mnemon_rpc:call(schema, {clear_table, Wire}) of
        {error, {Reason, Text}} when Reason =:= no_permission; Reason =:= refused ->
            logger:warning("mnemon: table ~p keeps the records of nodes that have ended: ~ts", [Tab, Text]);
        Reply ->
            ok = mnemon_rpc:value(Tab, Reply)
    end.
