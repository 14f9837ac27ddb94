%% The calling process's access context: transactions with nesting and retries, and dirty activities.
-module(mnemon_activity).

-export([mode/0, is_transaction/0, transaction/3, dirty/2, run/3, separately/1]).
-export_type([mode/0]).

-type mode() :: transaction | dirty.

%% The conflicts after which a node runs the retry loop.
-define(CONFLICTS_BEFORE_LOOP, 2).
-define(MAX_PAUSE_MS, 128).
%% The conflicts after which a transaction aborts if their cause is dirty writes, which no lock stops.
-define(MAX_DIRTY_CONFLICTS, 10).
%% A transaction whose failed attempt took this long locks what it reads. A retry loop would not wait for it.
-define(SLOW_MS, 1000).
-define(MAX_TURNS, 8).
-define(STATE, [?MODULE, mnemon_attempt, mnemon_locks, mnemon_writes, mnemon_loan]).

-spec mode() -> mode().
mode() ->
    case get(?MODULE) of
        undefined -> mnemon:abort(no_transaction);
        Mode -> mnemon_loan:reclaim(), Mode
    end.

-spec is_transaction() -> boolean().
is_transaction() -> get(?MODULE) =:= transaction.

-spec run(term(), function(), list()) -> term().
run(Kind, Fun, Args) when Kind =:= ets; Kind =:= async_dirty ->
    dirty(Fun, Args);
run(sync_dirty, Fun, Args) ->
    mnemon_mirror:synchronously(fun() -> dirty(Fun, Args) end);
run(Kind, Fun, Args) when Kind =:= transaction; Kind =:= sync_transaction ->
    run({Kind, infinity}, Fun, Args);
run({transaction, Retries}, Fun, Args) ->
    value(transaction(Fun, Args, Retries));
run({sync_transaction, Retries}, Fun, Args) ->
    mnemon_mirror:synchronously(fun() -> value(transaction(Fun, Args, Retries)) end);
run(Kind, _Fun, _Args) ->
    {aborted, {bad_type, Kind}}.

%% A dirty activity inside a transaction is a nested transaction.
-spec dirty(function(), list()) -> term().
dirty(Fun, Args) ->
    case is_transaction() of
        true ->
            case nested(Fun, Args) of
                {atomic, Result} -> Result;
                {aborted, Reason} -> exit(Reason)
            end;
        false ->
            try within(dirty, fun() -> apply(Fun, Args) end)
            catch error:Reason:Stack -> exit({Reason, Stack})
            end
    end.

-spec transaction(term(), term(), term()) -> mnemon:result(term()).
transaction(Fun, Args, Retries) when
    is_function(Fun), is_list(Args), Retries =:= infinity orelse is_integer(Retries) andalso Retries >= 0
->
    case is_transaction() of
        true -> nested(Fun, Args);
        false -> outermost(Fun, Args, Retries, optimistic)
    end;
transaction(Fun, Args, Retries) ->
    {aborted, {badarg, Fun, Args, Retries, mnemon}}.

%% Runs a dirty operation as a transaction, which ignores locks and commits regardless of the enclosing one.
-spec separately(fun(() -> Result)) -> Result.
separately(Fun) -> value(outermost(Fun, [], infinity, dirty)).

value({atomic, Result}) -> Result;
value(Aborted) -> exit(Aborted).

outermost(Fun, Args, Retries, Locking) ->
    within(transaction, fun() ->
        mnemon_locks:start(Locking),
        Outcome = retry(Fun, Args, Retries, 1, none),
        mnemon_locks:finish(),
        mnemon_system:count(case Outcome of {atomic, _} -> transaction_commits; _ -> transaction_failures end),
        Outcome
    end).

retry(Fun, Args, Retries, Number, Open) ->
    Started = erlang:monotonic_time(millisecond),
    case attempt(Fun, Args, Open) of
        {conflict, _, Loop, _} when Retries =< 1 ->
            mnemon_attempt:close(Loop),
            {aborted, nomore};
        {conflict, Limit, Loop, Updated} ->
            mnemon_system:count(transaction_restarts),
            Turns = [Id || Number =:= 1, not mnemon_locks:has_locks(), Id <- Updated],
            %% In a burst, the first attempt is slow only because of the others.
            IsSlow = Turns =:= [] andalso erlang:monotonic_time(millisecond) - Started >= ?SLOW_MS,
            _ = IsSlow andalso mnemon_locks:lock_all_reads(),
            mnemon_turns:take(Turns),
            try retry(Fun, Args, decrement(min(Retries, Limit)), Number + 1, await_turn(Number, Loop))
            after mnemon_turns:release(Turns)
            end;
        Outcome ->
            Outcome
    end.

%% Waits until the next attempt should start. A retry loop has already waited on its node.
await_turn(_Conflicts, {_, _} = Loop) ->
    mnemon_attempt:begin_retry(Loop);
await_turn(Conflicts, Loop) ->
    %% The jitter must not change the caller's state of rand.
    timer:sleep(erlang:phash2(make_ref(), min(1 bsl min(Conflicts - 1, 16), ?MAX_PAUSE_MS))),
    case Loop =:= none andalso Conflicts >= ?CONFLICTS_BEFORE_LOOP of
        true -> mnemon_attempt:begin_retry(none);
        false -> none
    end.

decrement(infinity) -> infinity;
decrement(Count) -> Count - 1.

attempt(Fun, Args, Open) ->
    mnemon_attempt:start(Open),
    mnemon_writes:start(),
    Outcome = outcome(fun() ->
        mnemon_app:check_running(),
        mnemon_locks:begin_attempt(),
        Result = apply(Fun, Args),
        check_conflict(),
        commit(mnemon_writes:keys()),
        Result
    end),
    mnemon_loan:finish(),
    HasConflict = mnemon_attempt:has_conflict(),
    Limit = case HasConflict andalso is_conflict_dirty() of true -> ?MAX_DIRTY_CONFLICTS; false -> infinity end,
    Updated = [Id || HasConflict, Id <- updated()],
    Loop = mnemon_attempt:finish(),
    mnemon_writes:finish(),
    case HasConflict of true -> {conflict, Limit, Loop, Updated}; false -> Outcome end.

%% Some of the records that the attempt has both read and written, in the order in which all take their turns.
updated() ->
    Written = [{Wire, mnemon_writes:key(Change)} || {Wire, Change} <- mnemon_writes:steps()],
    lists:sublist(lists:usort([Id || {Wire, Key} = Id <- Written, mnemon_attempt:recall(Wire, {read, Key}) =/= error]), ?MAX_TURNS).

%% A transaction that has yielded to another one has no locks.
is_conflict_dirty() ->
    mnemon_locks:locks_all_reads() andalso mnemon_locks:has_locks() orelse mnemon_attempt:has_changed_own_reads().

commit([]) ->
    _ = mnemon_rpc:value(schema, mnemon_attempt:commit([])),
    ok;
commit([{First, _} | _] = Written) ->
    case mnemon_attempt:commit(mnemon_writes:steps()) of
        {ok, _} ->
            lists:foreach(fun({Tab, Keys}) -> mnemon_mirror:refresh(Tab, Keys) end, Written),
            Id = {tid, erlang:unique_integer([positive, monotonic]), self()},
            mnemon_events:notify(activity, {mnesia_activity_event, {complete, Id}});
        {error, {Reason, _} = Error} ->
            %% Aborts with the name of a missing table, and renews the outdated definitions.
            _ = [mnemon_table:fetch(Tab) || Reason =:= no_table orelse Reason =:= bad_record, {Tab, _} <- Written],
            mnemon_rpc:fail(First, Error)
    end.

nested(Fun, Args) ->
    Savepoint = mnemon_writes:savepoint(),
    Outcome = outcome(fun() -> apply(Fun, Args) end),
    check_conflict(),
    element(1, Outcome) =:= aborted andalso mnemon_writes:roll_back(Savepoint),
    Outcome.

check_conflict() ->
    mnemon_loan:reclaim(),
    mnemon_attempt:has_conflict() andalso mnemon:abort(conflict).

outcome(Fun) ->
    try
        {atomic, Fun()}
    catch
        exit:{aborted, Reason} -> {aborted, Reason};
        exit:Reason -> {aborted, Reason};
        throw:Value -> {aborted, {throw, Value}};
        error:Reason:Stack -> {aborted, {Reason, Stack}}
    end.

within(Mode, Fun) ->
    Saved = [{Key, get(Key)} || Key <- ?STATE],
    put(?MODULE, Mode),
    erase(mnemon_loan),
    try Fun() after lists:foreach(fun restore/1, Saved) end.

restore({Key, undefined}) -> erase(Key);
restore({Key, Value}) -> put(Key, Value).
