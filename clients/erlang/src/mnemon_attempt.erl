%% The reads of the calling process's transaction attempt, and its commit.
%%
%% The node sees no write before the commit, so a read's result stays valid for the whole attempt,
%% even after a nested abort. Each read is sent once while the attempt runs and once with the commit.
%%
%% After repeated conflicts, a node runs the retry loop of the transaction, and locks its rows if needed.
-module(mnemon_attempt).

-export([start/1, finish/0, read/2, remember/3, recall/2, commit/1, has_conflict/0]).
-export([record_dirty_write/1, has_changed_own_reads/0, begin_retry/1, close/1]).
-export_type([open/0]).

%% An attempt that a node keeps open.
-type open() :: none | {node(), binary()}.

-record(attempt, {
    steps = [] :: [{atom(), term(), binary()}],
    results = #{} :: #{{atom(), term()} => [tuple()]},
    open = none :: open(),
    %% Whether the open attempt belongs to a retry loop.
    is_retried = false :: boolean(),
    dirty_tables = #{} :: #{atom() => true},
    %% Recorded because the transaction's function may catch the exit.
    has_conflict = false :: boolean()
}).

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

-spec has_conflict() -> boolean().
has_conflict() -> (get(?MODULE))#attempt.has_conflict.

-spec record_dirty_write(atom()) -> ok.
record_dirty_write(Tab) ->
    case get(?MODULE) of
        #attempt{is_retried = true} = Attempt ->
            %% The write could wait for the attempt's own locks.
            store(abandon(Attempt)),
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
    case get(?MODULE) of
        #attempt{results = #{{Tab, Request} := Records}} ->
            {ok, Records};
        #attempt{steps = Steps} = Attempt ->
            case send(Attempt, {Tab, Request}) of
                {Sent, {ok, Records, Token}} ->
                    store(Sent#attempt{steps = [{Tab, Request, Token} | Steps]}),
                    remember(Tab, Request, Records),
                    {ok, Records};
                {#attempt{is_retried = true} = Sent, {error, {conflict, _}} = Error} ->
                    store(Sent),
                    record_conflict(Error);
                {_, Error} ->
                    store(abandon(Attempt)),
                    record_conflict(Error)
            end
    end.

%% Caches a result that follows from an earlier read.
-spec remember(atom(), term(), [tuple()]) -> ok.
remember(Tab, Request, Records) ->
    #attempt{results = Results} = Attempt = get(?MODULE),
    store(Attempt#attempt{results = Results#{{Tab, Request} => Records}}).

-spec recall(atom(), term()) -> {ok, [tuple()]} | error.
recall(Tab, Request) -> maps:find({Tab, Request}, (get(?MODULE))#attempt.results).

%% All reads saw one state, so an attempt without writes needs no validation.
-spec commit([{atom(), mnemon_writes:change()}]) -> ok.
commit([]) ->
    ok;
commit([{First, _} | _] = Writes) ->
    Attempt = get(?MODULE),
    Steps = lists:reverse(Attempt#attempt.steps, Writes),
    case record_conflict(send_commit(Attempt, Steps, Writes)) of
        {ok, _} ->
            mnemon_events:notify(activity, {mnesia_activity_event, {complete, transaction_id()}});
        {error, {no_table, _}} ->
            %% Aborts with the name of the missing table.
            lists:foreach(fun mnemon_table:fetch/1, lists:usort([element(1, Step) || Step <- Steps])),
            mnemon:abort({no_exists, First});
        Error ->
            mnemon_rpc:value(First, Error)
    end.

transaction_id() -> {tid, erlang:unique_integer([positive, monotonic]), self()}.

send_commit(#attempt{is_retried = true, open = {Node, Id}} = Attempt, Steps, Writes) ->
    {_, Reply} = mnemon_rpc:call([Node], write, {transaction_finish, Id, Writes}),
    case mnemon_rpc:may_succeed_elsewhere(Reply) orelse is_not_open(Reply) of
        true -> store(abandon(Attempt)), send_commit(get(?MODULE), Steps, Writes);
        false -> Reply
    end;
send_commit(#attempt{}, Steps, _Writes) ->
    mnemon_rpc:call(write, {transaction_commit, Steps}).

is_not_open({error, {not_open, _}}) -> true;
is_not_open(_) -> false.

send(#attempt{open = none, steps = Steps} = Attempt, Read) ->
    Id = mnemon_rpc:new_id(),
    Request = {transaction_open, Id, lists:reverse(Steps), Read},
    {Node, Reply} = mnemon_rpc:call(mnemon_rpc:configured(), read, Request),
    {Attempt#attempt{open = {Node, Id}}, Reply};
send(#attempt{open = {Node, Id}} = Attempt, Read) ->
    %% If the node fails, the next one replies with not_open.
    Nodes = [Node | lists:delete(Node, mnemon_rpc:configured())],
    {_, Reply} = mnemon_rpc:call(Nodes, read, {transaction_next, Id, [], Read}),
    case is_not_open(Reply) of
        true -> send(abandon(Attempt), Read);
        false -> {Attempt, Reply}
    end.

record_conflict({error, {conflict, _}} = Error) ->
    store((get(?MODULE))#attempt{has_conflict = true}),
    Error;
record_conflict(Reply) ->
    Reply.

%% Releases the open attempt and its locks. The next read opens a new one.
abandon(#attempt{open = Open} = Attempt) ->
    close(Open),
    Attempt#attempt{open = none, is_retried = false}.

-spec close(open() | never) -> ok.
close({Node, Id}) -> mnemon_rpc:cast(Node, {transaction_close, Id});
close(_) -> ok.

store(Attempt) ->
    put(?MODULE, Attempt),
    ok.
