%% Sends each request to the first configured node that can serve it.
%%
%% A change that may have reached a node is not sent again. A node that fails to reply, or has no
%% quorum, is tried last until a background probe finds it in a majority.
-module(mnemon_rpc).

-export([configured/0, call/2, call/3, cast/2, value/2, new_id/0, suspect/1, is_suspected/1]).
-export([may_succeed_elsewhere/1, has_majority/1, is_usable/1, check/1, fail/2]).
-export_type([reply/0]).

%% OTP's call protocol marks an alias with the improper list `[alias | Ref]'.
-dialyzer({no_improper_lists, call_node/4}).

%% A read is safe to repeat. A commit is a write whose outcome other nodes can report.
-type kind() :: read | write | commit | schema.
-type reply() :: ok | {ok, term()} | {ok, term(), binary()} | {error, {atom(), term()}}.

%% The name of the embedded node, which is not a distributed one.
-define(EMBEDDED, embedded).
%% Longer than a node waits for a quorum.
-define(TIMEOUT_MS, 20000).
-define(PROBE_MS, 1000).
%% A remote monitor costs two more messages, so only a slow request gets one.
-define(MONITOR_AFTER_MS, 20).

-spec configured() -> [node(), ...].
configured() ->
    case mnemon_app:setting(nodes, []) of
        [] -> [?EMBEDDED];
        [_ | _] = Nodes -> Nodes;
        Other -> mnemon:abort({bad_config, nodes, Other})
    end.

-spec call(kind(), term()) -> reply().
call(Kind, Request) -> element(2, call(configured(), Kind, Request)).

%% Also returns the node that replied.
-spec call([node(), ...], kind(), term()) -> {node(), reply()}.
call(Nodes, Kind, Request) ->
    {Suspected, Rest} = lists:splitwith(fun is_suspected/1, Nodes),
    call_first(Rest ++ Suspected, Kind, Request).

%% Never blocks, so the request may be lost.
-spec cast(node(), term()) -> ok.
cast(?EMBEDDED, Request) ->
    case mnemon_port:open() of {ok, Port} -> mnemon_port:send(Port, {'$gen_cast', Request}); {error, _} -> ok end;
cast(Node, Request) ->
    _ = erlang:send({mnemon, Node}, {'$gen_cast', Request}, [noconnect, nosuspend]),
    ok.

%% Unwraps a reply about a table, or exits as Mnesia does.
-spec value(term(), reply()) -> term().
value(_Tab, ok) -> ok;
value(_Tab, {ok, Value}) -> Value;
value(Tab, {error, Reason}) -> fail(Tab, Reason).

-spec fail(term(), {atom(), term()}) -> no_return().
fail(Tab, {no_table, _}) -> mnemon:abort({no_exists, Tab});
fail(Tab, {no_quorum, _}) -> mnemon:abort({no_majority, Tab});
fail(_Tab, Reason) -> mnemon:abort(Reason).

%% An ID for state that a node keeps between requests.
-spec new_id() -> binary().
new_id() -> term_to_binary(make_ref()).

-spec is_suspected(node()) -> boolean().
is_suspected(Node) -> whereis(probe_name(Node)) =/= undefined.

call_first([Node | Others], Kind, Request) ->
    Reply = call_node(Node, Kind, Request, Others =/= []),
    _ = Others =/= [] andalso lacks_quorum(Reply) andalso check(Node),
    case Others =/= [] andalso may_succeed_elsewhere(Reply) of
        true -> more_specific({Node, Reply}, call(Others, Kind, Request));
        false -> {Node, Reply}
    end.

lacks_quorum({error, {no_quorum, _}}) -> true;
lacks_quorum(_) -> false.

%% Whether the node that has sent this reply to system_info reaches most members.
-spec has_majority(map()) -> boolean().
has_majority(#{name := Name, nodes := All, running := Running}) -> Name =:= nil orelse 2 * length(Running) > length(All).

more_specific(Earlier, {_, {error, {node_not_running, _}}}) -> Earlier;
more_specific(_Earlier, Later) -> Later.

%% Whether the request had no effect, and another node may be able to serve it.
-spec may_succeed_elsewhere(reply()) -> boolean().
may_succeed_elsewhere({error, {Reason, _}}) ->
    lists:member(Reason, [node_not_running, no_copy, loading, no_quorum, overloaded]);
may_succeed_elsewhere(_) ->
    false.

%% The embedded node cannot be cut off, so it has no time limit.
call_node(?EMBEDDED, Kind, Request, _HasOthers) ->
    case mnemon_port:open() of
        {ok, Port} ->
            Ref = monitor(port, Port, [{alias, reply_demonitor}]),
            mnemon_port:send(Port, {'$gen_call', {self(), [alias | Ref]}, Request}),
            receive
                {[alias | Ref], Reply} -> Reply;
                {'DOWN', Ref, _, _, _} -> lost(?EMBEDDED, Kind)
            end;
        Error ->
            Error
    end;
call_node(Node, Kind, Request, HasOthers) ->
    case lists:member(Node, nodes(connected)) orelse net_kernel:connect_node(Node) of
        true ->
            %% With a new reference, the compiler lets `receive' skip the older messages in the mailbox.
            Ref = alias([reply]),
            _ = erlang:send({mnemon, Node}, {'$gen_call', {self(), [alias | Ref]}, Request}, [noconnect]),
            receive
                {[alias | Ref], Reply} -> Reply
            after ?MONITOR_AFTER_MS ->
                Monitor = monitor(process, {mnemon, Node}, [{tag, Ref}]),
                await(Ref, Monitor, {Node, Kind, HasOthers}, deadline())
            end;
        _ ->
            lost(Node, read)
    end.

await(Ref, Monitor, {Node, Kind, _} = Call, Deadline) ->
    receive
        {[alias | Ref], Reply} ->
            demonitor(Monitor, [flush]),
            Reply;
        {Ref, _, process, _, _} ->
            give_up(Ref, Node, Kind)
    after ?PROBE_MS ->
        case next_deadline(Call, Deadline) of
            none ->
                demonitor(Monitor, [flush]),
                give_up(Ref, Node, Kind);
            Next ->
                await(Ref, Monitor, Call, Next)
        end
    end.

give_up(Ref, Node, Kind) ->
    unalias(Ref),
    receive {[alias | Ref], Late} -> Late after 0 -> lost(Node, Kind) end.

%% Probes distinguish a slow request from a frozen node. A schema change may take any time.
next_deadline({Node, Kind, HasOthers}, Deadline) ->
    IsLate = erlang:monotonic_time(millisecond) >= Deadline,
    IsAlive = responds(Node),
    _ = IsAlive orelse suspect(Node),
    if
        IsAlive, Kind =:= schema -> deadline();
        IsLate; not IsAlive, Kind =:= commit; not IsAlive, Kind =:= read, HasOthers -> none;
        true -> Deadline
    end.

deadline() -> erlang:monotonic_time(millisecond) + ?TIMEOUT_MS.

lost(Node, Kind) ->
    suspect(Node),
    case Kind of
        read -> {error, {node_not_running, Node}};
        _ -> {error, {outcome_unknown, Node}}
    end.

%% Unlike a call, a remote function does not queue behind the caller's running request.
responds(Node) -> element(1, rpc:call(Node, mnemon, tables, [], ?PROBE_MS)) =/= badrpc.

%% A node is suspected while its probe is registered.
-spec suspect(node()) -> true.
suspect(?EMBEDDED) ->
    true;
suspect(Node) ->
    Probe = spawn(fun() -> probe(Node) end),
    try register(probe_name(Node), Probe) catch error:badarg -> exit(Probe, kill) end.

probe(Node) ->
    timer:sleep(?PROBE_MS),
    not mnemon_app:is_running() orelse is_usable(Node) orelse probe(Node).

%% Like is_usable/1, and suspects a node that is not.
-spec check(node()) -> boolean().
check(Node) ->
    IsUsable = is_usable(Node),
    _ = IsUsable orelse suspect(Node),
    IsUsable.

%% Whether a Mnemon node replies and is in a majority.
-spec is_usable(node()) -> boolean().
is_usable(Node) ->
    %% On an application node, system_info/0 would print a report.
    case (lists:member(Node, configured()) orelse responds(Node)) andalso rpc:call(Node, mnemon, system_info, [], ?PROBE_MS) of
        {ok, View} -> has_majority(View);
        {error, {no_permission, _}} -> true;
        _ -> false
    end.

probe_name(Node) -> binary_to_atom(<<"mnemon_probe_", (atom_to_binary(Node))/binary>>).
