%% Sends the commit of a transaction. If the reply is lost, other nodes report whether the commit was applied.
%%
%% Each commit has an ID, for which its group keeps a receipt. Asking for the receipt also withdraws the commit,
%% so one without a receipt can safely be sent again. A new commit in the same slot replaces the receipt.
-module(mnemon_commit).

-export([choose_client_id/0, send/3]).

%% How often a commit is sent that is known not to be applied.
-define(MAX_SENDS, 8).
%% The nodes keep receipts for 15 seconds.
-define(SETTLE_WITHIN_MS, 13000).
-define(PAUSE_MS, 100).
%% The clocks of two machines may differ this much in rate.
-define(CLOCK_TOLERANCE, 0.85).

-spec choose_client_id() -> true.
choose_client_id() ->
    <<Id:62, _/bits>> = erlang:md5(term_to_binary({make_ref(), os:system_time()})),
    ets:insert(mnemon_cache, [{client_id, Id}, {slots, 0}, {last_withdrawn, 0}]).

%% Commits the steps. If a retry loop is open, it has all steps but the writes, and is tried first.
-spec send([tuple()], [tuple()], mnemon_attempt:open()) -> mnemon_rpc:reply().
send(Steps, Writes, Loop) ->
    Tabs = lists:usort([element(1, Step) || Step <- Steps]),
    %% After a restart of the application, the slot must not return to the new list.
    Free = ets:whereis(?MODULE),
    Slot = take_slot(Free),
    try
        submit(#{steps => Steps, writes => Writes, tables => Tabs, slot => Slot}, Loop, ?MAX_SENDS)
    after
        try ets:insert(Free, {Slot}) catch error:badarg -> stopped end
    end.

submit(#{tables := Tabs, slot := Slot} = Commit, Loop, Sends) ->
    Context = (mnemon_locks:context())#{unlock => true},
    CacheKey = {groups, Tabs, lists:usort([place_of(Lock) || Lock <- maps:get(locks, Context, [])])},
    case groups(CacheKey, Context) of
        {ok, Groups} ->
            Client = ets:lookup_element(mnemon_cache, client_id, 2),
            Id = {Client, erlang:unique_integer([positive, monotonic]), Slot, Groups},
            SentAt = erlang:monotonic_time(millisecond),
            case judge(request(Commit, Loop, Context#{commit => Id}), Id, SentAt, Loop) of
                {again, _} when Sends > 1 ->
                    ets:delete(mnemon_cache, CacheKey),
                    mnemon_attempt:close(Loop),
                    submit(Commit, none, Sends - 1);
                {again, Reply} -> Reply;
                Reply -> Reply
            end;
        Error ->
            Error
    end.

request(#{steps := Steps, writes := Writes}, Loop, #{commit := {_, _, _, Groups}} = Context) ->
    Kind = case Groups of [] -> write; _ -> commit end,
    case Loop of
        none -> mnemon_rpc:call(Kind, {transaction_commit, Steps, Context});
        {Node, Id} -> element(2, mnemon_rpc:call([Node], Kind, {transaction_finish, Id, Writes, Context}))
    end.

%% Returns {again, Reply} if the commit was not applied, and may succeed with a new ID.
judge({ok, _} = Reply, _Id, _SentAt, _Loop) ->
    Reply;
judge({error, {outcome_unknown, _}} = Unknown, {_, Number, _, [_ | _]} = Id, SentAt, _Loop) ->
    Raise = {{last_withdrawn, '$1'}, [{'<', '$1', Number}], [{{last_withdrawn, Number}}]},
    _ = try ets:select_replace(mnemon_cache, [Raise]) catch error:badarg -> stopped end,
    case settle(Id, SentAt, mnemon_rpc:configured()) of
        applied -> {ok, settled};
        not_applied -> {again, {error, {no_quorum, <<"the nodes kept failing during the commit">>}}};
        unknown -> Unknown
    end;
judge({error, {outcome_unknown, _}} = Unknown, _Id, _SentAt, _Loop) ->
    Unknown;
judge({error, {Reason, _}} = Reply, {_, Number, _, _}, _SentAt, Loop) ->
    %% Withdrawing a commit also withdraws the earlier ones of this client.
    IsWithdrawn = Reason =:= no_quorum andalso Number =< ets:lookup_element(mnemon_cache, last_withdrawn, 2),
    HasLostLoop = Loop =/= none andalso (Reason =:= not_open orelse mnemon_rpc:may_succeed_elsewhere(Reply)),
    case Reason =:= moved orelse IsWithdrawn orelse HasLostLoop of true -> {again, Reply}; false -> Reply end.

%% A replica that has just started cannot tell, so each round prefers another node.
settle(Id, SentAt, Nodes) ->
    {Node, Reply} = mnemon_rpc:call(Nodes, read, {transaction_outcome, Id}),
    Elapsed = erlang:monotonic_time(millisecond) - SentAt,
    case Reply of
        {ok, applied} -> applied;
        {ok, {not_applied_within, Period}} when Elapsed < Period * ?CLOCK_TOLERANCE -> not_applied;
        _ when Elapsed > ?SETTLE_WITHIN_MS -> unknown;
        _ ->
            timer:sleep(?PAUSE_MS),
            settle(Id, SentAt, lists:delete(Node, Nodes) ++ [Node])
    end.

place_of({{global, _}, _, _}) -> global;
place_of({Table, _, _}) -> Table.

groups({groups, Tabs, _} = CacheKey, Context) ->
    case ets:lookup(mnemon_cache, CacheKey) of
        [{_, Groups}] ->
            {ok, Groups};
        [] ->
            Reply = mnemon_rpc:call(read, {transaction_groups, Tabs, Context}),
            ets:insert(mnemon_cache, [{CacheKey, Groups} || {ok, Groups} <- [Reply]]),
            Reply
    end.

take_slot(Free) ->
    case ets:first(Free) of
        '$end_of_table' -> ets:update_counter(mnemon_cache, slots, 1);
        Slot -> case ets:take(Free, Slot) of [_] -> Slot; [] -> take_slot(Free) end
    end.
