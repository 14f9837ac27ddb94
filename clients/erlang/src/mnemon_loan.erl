%% Lends a transaction to the processes of its QLC cursors, so that it validates their reads.
%%
%% A cursor runs only while the transaction's process waits for its answers. It takes the state of the attempt from
%% that process, and leaves the result in a table, from which the transaction reclaims it before its next step.
-module(mnemon_loan).

-export([lend/0, borrow/2, reclaim/0, finish/0]).
-export_type([loan/0]).

-opaque loan() :: {pid(), ets:table(), mnemon_writes:savepoint()}.

%% The loan includes the writes that the transaction has made so far.
-spec lend() -> loan().
lend() ->
    _ = get(?MODULE) =:= undefined andalso put(?MODULE, ets:new(?MODULE, [public])),
    reclaim(),
    {self(), get(?MODULE), mnemon_writes:savepoint()}.

%% Runs a read as part of the lender's attempt. Once that has ended, the read is dirty, as in Mnesia.
-spec borrow(loan(), fun((mnemon_activity:mode()) -> Result)) -> Result.
borrow({Lender, Table, Writes}, Read) ->
    try ets:lookup_element(Table, holder, 2) of
        Holder when Holder =:= self() -> run(Table, Writes, Read, state());
        Lender -> adopt(state_of(Lender)), run(Table, Writes, Read, none);
        _ -> adopt(ets:lookup_element(Table, state, 2)), run(Table, Writes, Read, none)
    catch
        error:badarg -> Read(dirty)
    end.

run(Table, Writes, Read, Published) ->
    put(mnemon_writes, Writes),
    try
        Read(transaction)
    after
        state() =:= Published orelse ets:insert(Table, [{holder, self()}, {state, state()}])
    end.

%% Takes over the reads and locks of the calling process's cursors.
-spec reclaim() -> ok.
reclaim() ->
    case get(?MODULE) of
        undefined ->
            ok;
        Table ->
            lists:foreach(fun({state, State}) -> adopt(State) end, ets:take(Table, state)),
            true = ets:insert(Table, {holder, self()}),
            ok
    end.

%% Ends the loans of an attempt.
-spec finish() -> ok.
finish() ->
    reclaim(),
    lists:foreach(fun ets:delete/1, [Table || Table <- [erase(?MODULE)], Table =/= undefined]).

state() -> {mnemon_attempt:without_cache(get(mnemon_attempt)), get(mnemon_locks)}.

state_of(Pid) ->
    {dictionary, Dictionary} = process_info(Pid, dictionary),
    {proplists:get_value(mnemon_attempt, Dictionary), proplists:get_value(mnemon_locks, Dictionary)}.

adopt({Attempt, Locks}) ->
    put(mnemon_locks, Locks),
    mnemon_attempt:continue(Attempt).
