%% The reads of the calling process's transaction attempt, and its commit.
%%
%% The node sees no write before the commit, so a read's result stays valid for the whole attempt,
%% even after a nested abort. Each read is sent once while the attempt runs and once with the commit.
%%
%% After repeated conflicts, a node runs the retry loop of the transaction, and locks its rows if needed.
%% A step that another transaction's explicit lock excludes takes the corresponding lock, and is sent again.
%%
%% Tables have their wire names here.
-module(mnemon_attempt).

-export([start/1, finish/0, id/0, read/2, remember/3, recall/2, commit/1, has_conflict/0, record_conflict/0]).
-export([record_dirty_write/1, has_changed_own_reads/0, begin_retry/1, abandon/0, close/1]).
-export([forget_results/1, without_cache/1, continue/1]).
-export_type([open/0, attempt/0]).

%% An attempt that a node keeps open.
-type open() :: none | {node(), binary()}.

-record(attempt, {
    id = make_ref() :: reference(),
    steps = [] :: [{atom(), term(), binary()}],
    results = #{} :: #{{atom(), term()} => term()},
    open = none :: open(),
    %% Whether the open attempt belongs to a retry loop.
    is_retried = false :: boolean(),
    dirty_tables = #{} :: #{atom() => true},
    %% Recorded because the transaction's function may catch the exit.
    has_conflict = false :: boolean()
}).
-opaque attempt() :: #attempt{}.

%% Takes the result of begin_retry/1, or none for an attempt without locks.
-spec start(open()) -> ok.
start(Open) -> store(#attempt{open = Open, is_retried = Open =/= none}).

%% Returns the retry loop that continues after a conflict. Returns never if the next attempt must not
%% take locks, because its own dirty writes would wait for them.
-spec finish() -> open() | never.
finish() ->
    case erase(?MODULE) of
        #attempt{open = Open, dirty_tables = Tabs} when map_size(Tabs) > 0 -> close(Open), never;
        #attempt{open = Open, is_retried = true, has_conflict = true} -> Open;
        #attempt{open = Open} -> close(Open), none
    end.

%% Begins the next attempt of a retry loop, or the first of a new one.
-spec begin_retry(open()) -> open().
begin_retry(none) -> begin_on(mnemon_rpc:configured(), mnemon_rpc:new_id());
begin_retry({Node, Id}) -> begin_on([Node], Id).

begin_on(Nodes, Id) ->
    case mnemon_rpc:call(Nodes, read, {transaction_begin, Id}) of
        {Node, ok} -> {Node, Id};
        _ -> none
    end.

-spec without_cache(attempt()) -> attempt().
without_cache(Attempt) -> Attempt#attempt{results = #{}}.

%% Continues an attempt that another process has advanced, and keeps the cached results of this one.
-spec continue(attempt()) -> ok.
continue(Attempt) ->
    case get(?MODULE) of
        #attempt{results = Results} -> store(Attempt#attempt{results = Results});
        undefined -> store(Attempt)
    end.

-spec id() -> reference().
id() -> (get(?MODULE))#attempt.id.

-spec has_conflict() -> boolean().
has_conflict() -> (get(?MODULE))#attempt.has_conflict.

-spec record_dirty_write(atom()) -> ok.
record_dirty_write(Tab) ->
    mnemon_loan:reclaim(),
    case get(?MODULE) of
        #attempt{is_retried = true} ->
            %% The write could wait for the attempt's own locks.
            abandon(),
            record_dirty_write(Tab);
        #attempt{dirty_tables = Tabs} = Attempt -> store(Attempt#attempt{dirty_tables = Tabs#{Tab => true}});
        undefined -> ok
    end.

%% Whether the attempt has made a dirty write to a table that it has read, and may conflict with itself.
-spec has_changed_own_reads() -> boolean().
has_changed_own_reads() ->
    #attempt{steps = Steps, dirty_tables = Tabs} = get(?MODULE),
    lists:any(fun({Tab, _, _}) -> is_map_key(Tab, Tabs) end, Steps).

-spec read(atom(), term()) -> mnemon_rpc:reply().
read(Tab, Request) ->
    case recall(Tab, Request) of
        error ->
            mnemon_locks:acquire_for(Tab, Request),
            fetch(Tab, Request);
        Cached ->
            Cached
    end.

fetch(Tab, Request) ->
    case {send(get(?MODULE), {Tab, Request}), get(?MODULE)} of
        {{ok, Result, Token}, #attempt{steps = Steps} = Attempt} ->
            store(Attempt#attempt{steps = [{Tab, Request, Token} | Steps]}),
            remember(Tab, Request, Result),
            {ok, Result};
        {{error, {locked, Lock}}, _} ->
            mnemon_locks:acquire_missing(Lock),
            fetch(Tab, Request);
        {{error, {Reason, _}} = Error, #attempt{is_retried = IsRetried}} ->
            _ = Reason =:= conflict andalso IsRetried orelse abandon(),
            _ = Reason =:= conflict andalso record_conflict(),
            Error
    end.

%% Caches a result that follows from earlier reads.
-spec remember(atom(), term(), term()) -> ok.
remember(Tab, Request, Result) ->
    #attempt{results = Results} = Attempt = get(?MODULE),
    store(Attempt#attempt{results = Results#{{Tab, Request} => Result}}).

%% Sends the next reads of a table to a node, which notices if an earlier one is outdated.
-spec forget_results(term()) -> ok.
forget_results(Tab) ->
    #attempt{results = Results} = Attempt = get(?MODULE),
    store(Attempt#attempt{results = maps:filter(fun({Of, _}, _) -> Of =/= Tab end, Results)}).

-spec recall(atom(), term()) -> {ok, term()} | error.
recall(Tab, Request) -> maps:find({Tab, Request}, (get(?MODULE))#attempt.results).

%% All reads saw one state, so an attempt without writes only has to check that it still has its locks.
-spec commit([{atom(), mnemon_writes:change()}]) -> mnemon_rpc:reply().
commit([]) ->
    case mnemon_locks:has_locks() of
        true -> after_commit(mnemon_rpc:call(read, {transaction_commit, [], mnemon_locks:context()}), []);
        false -> ok
    end;
commit(Writes) ->
    #attempt{steps = Reads, open = Open, is_retried = IsRetried} = get(?MODULE),
    Loop = case IsRetried of true -> Open; false -> none end,
    after_commit(mnemon_commit:send(lists:reverse(Reads, Writes), Writes, Loop), Writes).

after_commit({error, {locked, Lock}}, Writes) ->
    mnemon_locks:acquire_missing(Lock),
    commit(Writes);
after_commit({error, {Reason, _}} = Error, _Writes) ->
    _ = Reason =:= lock_lost andalso mnemon_locks:lose(),
    _ = Reason =:= conflict andalso record_conflict(),
    Error;
after_commit(Reply, Writes) ->
    %% A node that has failed during the commit may not have released all locks.
    _ = Writes =/= [] andalso Reply =/= {ok, settled} andalso mnemon_locks:forget(),
    Reply.

send(#attempt{open = none, steps = Steps} = Attempt, Read) ->
    Id = mnemon_rpc:new_id(),
    Request = {transaction_open, Id, lists:reverse(Steps), Read, mnemon_locks:context()},
    {Node, Reply} = mnemon_rpc:call(mnemon_rpc:configured(), read, Request),
    store(Attempt#attempt{open = {Node, Id}}),
    Reply;
send(#attempt{open = {Node, Id}}, Read) ->
    %% If the node fails, the next one replies with not_open.
    Nodes = [Node | lists:delete(Node, mnemon_rpc:configured())],
    case mnemon_rpc:call(Nodes, read, {transaction_next, Id, [], Read, mnemon_locks:context()}) of
        {_, {error, {not_open, _}}} ->
            abandon(),
            send(get(?MODULE), Read);
        {_, Reply} ->
            Reply
    end.

-spec record_conflict() -> ok.
record_conflict() -> store((get(?MODULE))#attempt{has_conflict = true}).

%% Releases the open attempt and the locks of its retry loop. The next read opens a new one.
-spec abandon() -> ok.
abandon() ->
    #attempt{open = Open} = Attempt = get(?MODULE),
    close(Open),
    store(Attempt#attempt{open = none, is_retried = false}).

-spec close(open() | never) -> ok.
close({Node, Id}) -> mnemon_rpc:cast(Node, {transaction_close, Id});
close(_) -> ok.

store(Attempt) ->
    put(?MODULE, Attempt),
    ok.
