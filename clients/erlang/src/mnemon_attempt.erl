%% The reads of the calling process's transaction attempt, and its commit.
%%
%% The node sees no write before the commit, so a read's result stays valid for the whole attempt,
%% even after a nested abort. Each read is sent once while the attempt runs and once with the commit.
-module(mnemon_attempt).

-export([start/0, finish/0, read/2, remember/3, recall/2, commit/1, has_conflict/0]).
-export([record_dirty_write/1, has_changed_own_reads/0]).

-record(attempt, {
    steps = [] :: [{atom(), term(), binary()}],
    results = #{} :: #{{atom(), term()} => [tuple()]},
    open = none :: none | {node(), binary()},
    dirty_tables = #{} :: #{atom() => true},
    %% Recorded because the transaction's function may catch the exit.
    has_conflict = false :: boolean()
}).

-spec start() -> ok.
start() -> store(#attempt{}).

-spec finish() -> ok.
finish() -> close(erase(?MODULE)).

-spec has_conflict() -> boolean().
has_conflict() -> (get(?MODULE))#attempt.has_conflict.

-spec record_dirty_write(atom()) -> ok.
record_dirty_write(Tab) ->
    case get(?MODULE) of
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
                {Open, {ok, Records, Token}} ->
                    store(Attempt#attempt{open = Open, steps = [{Tab, Request, Token} | Steps]}),
                    remember(Tab, Request, Records),
                    {ok, Records};
                {_, Error} ->
                    store(Attempt#attempt{open = none}),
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
    Steps = lists:reverse((get(?MODULE))#attempt.steps, Writes),
    case record_conflict(mnemon_rpc:call(write, {transaction_commit, Steps})) of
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

send(#attempt{open = none, steps = Steps}, Read) ->
    Id = mnemon_rpc:new_id(),
    Request = {transaction_open, Id, lists:reverse(Steps), Read},
    {Node, Reply} = mnemon_rpc:call(mnemon_rpc:configured(), read, Request),
    {{Node, Id}, Reply};
send(#attempt{open = {Node, Id}} = Attempt, Read) ->
    %% If the node fails, the next one replies with not_open.
    Nodes = [Node | lists:delete(Node, mnemon_rpc:configured())],
    case mnemon_rpc:call(Nodes, read, {transaction_next, Id, [], Read}) of
        {_, {error, {not_open, _}}} -> send(Attempt#attempt{open = none}, Read);
        {_, Reply} -> {{Node, Id}, Reply}
    end.

record_conflict({error, {conflict, _}} = Error) ->
    store((get(?MODULE))#attempt{has_conflict = true}),
    Error;
record_conflict(Reply) ->
    Reply.

close(#attempt{open = {Node, Id}}) -> mnemon_rpc:cast(Node, {transaction_close, Id});
close(#attempt{}) -> ok.

store(Attempt) ->
    put(?MODULE, Attempt),
    ok.
