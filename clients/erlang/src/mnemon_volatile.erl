%% Empties a table that has only ram_copies once all its holders have ended, as Mnesia does. Programs keep pids there.
%%
%% A node checks its tables when its client starts, before it uses any, and a table when it becomes a holder. It has a
%% lock on the reachable application nodes meanwhile, so that two nodes never decide together.
%%
%% Invariant: a table is emptied only with proof about every other holder. That holder has replied that its client is
%% not in use, or it is known neither to the port mapper of its host nor to any Mnemon node. In doubt, the records stay.
-module(mnemon_volatile).
-behaviour(gen_server).

-export([create_flag/0, reset/0, start_link/0, await/1, join/2, is_in_use/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(ASK_MS, 2000).
-define(RETRY_MS, 1000).
%% How long the client's start waits for the check.
-define(START_MS, 10000).

%% The time at which the client's start has returned, at the latest.
-type state() :: integer().

%% The flag outlasts a restart of the client by its supervisor, because the program's processes do.
-spec create_flag() -> ets:table().
create_flag() -> ets:new(?MODULE, [named_table, public, {read_concurrency, true}]).

-spec reset() -> true.
reset() -> ets:delete_all_objects(?MODULE).

%% Whether this node's client has started, and has checked its tables.
-spec is_in_use() -> boolean().
is_in_use() -> try ets:member(?MODULE, is_in_use) catch error:badarg -> false end.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    Started = gen_server:start_link({local, ?MODULE}, ?MODULE, [], []),
    _ = try mnemon_embedded:is_used() orelse await(?START_MS) catch exit:{aborted, _} -> ok end,
    Started.

%% Returns once this node has checked its tables.
-spec await(timeout()) -> ok.
await(Timeout) ->
    Call = fun() ->
        try gen_server:call(?MODULE, check, Timeout) catch exit:_ -> {aborted, {node_not_running, node()}} end
    end,
    case is_in_use() orelse Call() of
        true -> ok;
        Aborted -> exit(Aborted)
    end.

%% A program may configure its nodes later. Its check is then late.
-spec init([]) -> {ok, state(), timeout()}.
init([]) ->
    Allowed = case mnemon_embedded:is_used() of true -> 0; false -> ?START_MS end,
    {ok, erlang:monotonic_time(millisecond) + Allowed, ?RETRY_MS}.

-spec handle_call(check, gen_server:from(), state()) -> {reply, true, state()} | {reply, tuple(), state(), timeout()}.
handle_call(check, _From, StartEnd) ->
    try is_in_use() orelse check_all(StartEnd) of
        true -> {reply, true, StartEnd}
    catch
        exit:{aborted, _} = Aborted -> {reply, Aborted, min(StartEnd, erlang:monotonic_time(millisecond)), ?RETRY_MS}
    end.

-spec handle_cast(term(), state()) -> {noreply, state(), timeout()}.
handle_cast(_Request, State) -> {noreply, State, ?RETRY_MS}.

-spec handle_info(term(), state()) -> {noreply, state()} | {noreply, state(), timeout()}.
handle_info(_Message, StartEnd) ->
    try is_in_use() orelse not mnemon_embedded:is_used() andalso check_all(StartEnd) of
        true -> {noreply, StartEnd};
        false -> {noreply, StartEnd, ?RETRY_MS}
    catch
        exit:{aborted, _} -> {noreply, StartEnd, ?RETRY_MS}
    end.

check_all(StartEnd) ->
    Defs = mnemon_table:available() ++ mnemon_local_content:available(),
    Own = [Def || #{holders := Holders} = Def <- Defs, is_map_key(node(), Holders), is_volatile(Def)],
    exclusively(Own, fun() ->
        %% Once the start has returned, another holder may end and count on this one.
        IsLate = erlang:monotonic_time(millisecond) >= StartEnd,
        empty_abandoned([Def || Def <- current(Own), not IsLate orelse other_holders([Def]) =:= []]),
        ets:insert(?MODULE, {is_in_use})
    end).

%% Runs the function that lists this node as a holder of the table.
-spec join(atom(), fun(() -> Result)) -> Result.
join(Tab, List) ->
    Defs = lists:filter(fun is_volatile/1, [mnemon_table:describe(Tab)]),
    exclusively(Defs, fun() ->
        IsNew = fun(#{holders := Holders}) -> not is_map_key(node(), Holders) end,
        empty_abandoned([Def || Def <- current(Defs), IsNew(Def), not ets:member(mnemon_cache, {table, Tab})]),
        List()
    end).

is_volatile(#{is_volatile := true, has_members := false, holders := Holders, replicas := Replicas}) ->
    lists:usort(maps:values(Holders)) =:= [ram_copies] andalso lists:all(fun({_, Storage}) -> Storage =:= ram end, Replicas);
is_volatile(_Def) ->
    false.

other_holders(Defs) -> lists:usort([Node || #{holders := Holders} <- Defs, Node <- maps:keys(Holders)]) -- [node()].

exclusively([], Run) ->
    Run();
exclusively(Defs, Run) ->
    Others = lists:usort(other_holders(Defs) ++ mnemon_nodes:all()) -- [node()],
    _ = erpc:multicall(Others, erlang, node, [], ?ASK_MS),
    global:trans({?MODULE, self()}, Run, [node() | [Node || Node <- Others, lists:member(Node, nodes(connected))]]).

current(Defs) ->
    Describe = fun(#{wire := Wire}) -> try [mnemon_table:describe(Wire)] catch exit:{aborted, _} -> [] end end,
    lists:filter(fun is_volatile/1, lists:flatmap(Describe, Defs)).

empty_abandoned(Defs) ->
    Ended = ended(other_holders(Defs)),
    lists:foreach(fun clear/1, [Def || Def <- Defs, other_holders([Def]) -- Ended =:= [], not is_used_elsewhere(Def)]).

%% A node can use a table without holding it. Every version of the client then has its definition in this cache.
is_used_elsewhere(#{name := Tab}) ->
    Applications = nodes(connected) -- mnemon_rpc:configured(),
    Replies = erpc:multicall(Applications, ets, member, [mnemon_cache, {table, Tab}], ?ASK_MS),
    lists:member({ok, true}, Replies) orelse lists:member({error, {erpc, timeout}}, Replies).

ended(Nodes) ->
    Replies = lists:zip(Nodes, erpc:multicall(Nodes, ?MODULE, is_in_use, [], ?ASK_MS)),
    Unreachable = [Node || {Node, {error, {erpc, noconnection}}} <- Replies],
    Lookups = [{Node, erpc:send_request(node(), fun() -> is_unknown(Node) end)} || Node <- Unreachable],
    IsConfirmed = fun(Lookup) -> try erpc:receive_response(Lookup, ?ASK_MS) catch _:_ -> false end end,
    [Node || {Node, {ok, false}} <- Replies] ++ [Node || {Node, Lookup} <- Lookups, IsConfirmed(Lookup)].

%% A node that has no port mapper, or another one, is still connected to a Mnemon node. Fails if any does not reply.
is_unknown(Node) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    {ok, Names} = net_adm:names(Host),
    IsConnected = fun(Member) ->
        {_, {ok, #{connected := Connected}}} = mnemon_rpc:call([Member], read, system_info),
        lists:member(atom_to_binary(Node), Connected)
    end,
    not lists:keymember(Name, 1, Names) andalso not lists:any(IsConnected, mnemon_rpc:configured()).

clear(#{access_mode := read_only}) ->
    ok;
clear(#{name := Tab, wire := Wire}) ->
    case mnemon_rpc:call(schema, {clear_table, Wire}) of
        {error, Reason} -> logger:warning("mnemon: table ~p may have records of nodes that have ended: ~0p", [Tab, Reason]);
        _ -> ok
    end.
