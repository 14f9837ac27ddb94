%% The explicit locks of the calling process's transaction. They last through its attempts.
%%
%% From the first lock on, a keeper process renews the owner's lease, and releases the locks if the transaction's
%% process dies. The ETS table of this module lists the locks that each keeper has to release.
-module(mnemon_locks).

-export([start/1, finish/0, forget/0, request/2, for_read/3, acquire_missing/1, acquire_for/2, begin_attempt/0, lose/0]).
-export([lock_all_reads/0, locks_all_reads/0, has_locks/0, context/0, list/1]).
-export_type([lock/0]).

-type lock() :: {{table | global, term()}, [term()], read | write}.

-define(RENEW_MS, 1000).
-define(PAUSE_MS, 20).
%% A transaction that needs more record locks on a table locks the whole table.
-define(MAX_RECORD_LOCKS, 64).

-record(locks, {
    %% The transaction's process. Its cursors take locks on its behalf.
    process = self() :: pid(),
    %% A transaction keeps its age when it releases its locks, so that it finally is the oldest.
    age :: integer() | undefined,
    owner :: {integer(), binary()} | undefined,
    keeper :: pid() | undefined,
    held = #{} :: #{term() => [lock()]},
    %% The lock for which the transaction has yielded to an older one.
    wanted = [] :: [lock()],
    mode = optimistic :: optimistic | locking | dirty
}).

%% A dirty transaction implements a dirty operation, and ignores all locks.
-spec start(optimistic | dirty) -> ok.
start(Mode) -> store(#locks{mode = Mode}).

-spec finish() -> ok.
finish() -> release(erase(?MODULE)).

%% Call this after a commit that has released the locks.
-spec forget() -> ok.
forget() ->
    Locks = get(?MODULE),
    end_lease(Locks),
    store(Locks#locks{owner = undefined, keeper = undefined, held = #{}}).

%% Takes the lock that a read asks for: on its keys, or on the table. The kind read needs none, because commits are validated.
-spec for_read(atom(), {key | pattern | spec, term()} | table, term()) -> ok.
for_read(_Tab, _Subject, read) -> ok;
for_read(Tab, table, Kind) -> lock_table(Tab, [], Kind);
for_read(Tab, {key, Key}, Kind) -> lock_table(Tab, [Key], Kind);
for_read(Tab, {pattern, Pattern}, Kind) -> for_read(Tab, {spec, [{Pattern, [], ['$_']}]}, Kind);
for_read(Tab, {spec, Spec}, Kind) ->
    case mnemon_search:plan(mnemon_table:lookup(Tab), Spec) of
        {keys, Clauses} -> lists:foreach(fun({Key, _}) -> lock_table(Tab, [Key], Kind) end, Clauses);
        _ -> lock_table(Tab, [], Kind)
    end.

%% Implements lock/2.
-spec request(term(), term()) -> [node() | tuple()].
request({record, Tab, Key}, Kind) when is_atom(Tab) ->
    Holders = request_on_table(Tab, [Key], Kind),
    case Kind of read -> mnemon_records:read(transaction, Tab, Key); _ -> Holders end;
request({table, Tab}, Kind) when is_atom(Tab) ->
    request_on_table(Tab, [], Kind);
request({global, Name, Nodes}, Kind) when is_list(Nodes) ->
    Kind =:= read orelse Kind =:= write orelse mnemon:abort({bad_type, Kind}),
    %% The name may contain terms that the nodes cannot store.
    acquire({{global, erlang:md5(term_to_binary(Name, [deterministic, {minor_version, 2}]))}, [], Kind}),
    [Node || Node <- Nodes, Node =:= node() orelse lists:member(Node, nodes(connected))];
request({global, _Name, Nodes}, _Kind) -> mnemon:abort({bad_type, Nodes});
request({record, Tab, _Key}, _Kind) -> mnemon:abort({bad_type, Tab});
request({table, Tab}, _Kind) -> mnemon:abort({bad_type, Tab});
request(Item, _Kind) -> mnemon:abort({bad_type, Item}).

request_on_table(_Tab, _Keys, none) ->
    [];
request_on_table(Tab, Keys, Kind) ->
    lock_table(Tab, Keys, Kind),
    case Tab of schema -> [node()]; _ -> [Node || {Node, _} <- mnemon_info:copies(mnemon_table:lookup(Tab))] end.

lock_table(Tab, Keys, Kind) when Kind =:= sticky_write; Kind =:= load ->
    lock_table(Tab, Keys, write);
lock_table(Tab, _Keys, Kind) when Kind =/= read, Kind =/= write ->
    mnemon:abort({bad_type, Tab, Kind});
lock_table(schema, _Keys, Kind) ->
    acquire({{global, schema}, [], Kind});
lock_table(Tab, Keys, Kind) ->
    IsAllowed = fun(#{access_mode := Access}) -> Kind =:= read orelse Access =:= read_write end,
    #{wire := Wire} = mnemon_table:require(Tab, IsAllowed, {no_exists, Tab}),
    acquire({{table, Wire}, Keys, Kind}).

%% Waits for a lock. If that could deadlock, releases all locks and ends the attempt.
acquire({Resource, _, Kind} = Lock) ->
    case {is_held(Lock), length(held_on(Resource)) >= ?MAX_RECORD_LOCKS} of
        {true, _} -> ok;
        {false, true} -> enqueue({Resource, [], Kind});
        {false, false} -> enqueue(Lock)
    end.

%% Takes a lock for whose lack a node has refused a step. If the transaction had it, its lease has lapsed.
-spec acquire_missing(lock()) -> ok.
acquire_missing(Lock) ->
    case is_held(Lock) of
        true -> yield(Lock);
        false -> acquire(Lock)
    end.

is_held({Resource, _, _} = Lock) -> lists:any(fun(Own) -> covers(Own, Lock) end, held_on(Resource)).

held_on(Resource) -> maps:get(Resource, (get(?MODULE))#locks.held, []).

%% Releases all locks and ends the attempt. The next one first waits for this lock.
-spec yield(lock()) -> no_return().
yield(Lock) ->
    store((get(?MODULE))#locks{wanted = [Lock]}),
    lose(),
    mnemon:abort({cyclic, Lock}).

covers({_, Keys, Kind}, {_, Wanted, WantedKind}) ->
    (Keys =:= [] orelse Keys =:= Wanted) andalso (Kind =:= write orelse WantedKind =:= read).

%% Locks what a read request covers, if the transaction locks all its reads. A record may be written later.
-spec acquire_for(atom(), term()) -> ok.
acquire_for(Wire, Request) ->
    case locks_all_reads() andalso Request of
        false -> ok;
        {read, Key} -> acquire({{table, Wire}, [Key], write});
        {read_many, Keys} -> lists:foreach(fun(Key) -> acquire_for(Wire, {read, Key}) end, Keys);
        _ -> acquire({{table, Wire}, [], read})
    end.

enqueue({Resource, _, _} = Lock) ->
    %% The open attempt may have other locks, and would not see the writes of the previous holder.
    mnemon_attempt:abandon(),
    mnemon_attempt:forget_results(element(2, Resource)),
    #locks{owner = Owner, held = Held} = Locks = with_keeper(get(?MODULE)),
    store(Locks),
    ets:insert(?MODULE, {Owner, Locks#locks.process, Lock, waiting}),
    %% A transaction without locks waits on this node first, so that a burst costs the cluster no more than one waiter.
    Turns = [Lock || map_size(Held) =:= 0],
    mnemon_turns:take(Turns),
    case try await({lock, Owner, Lock, has_locks()}) after mnemon_turns:release(Turns) end of
        ok ->
            ets:insert(?MODULE, {Owner, Locks#locks.process, Lock, held}),
            ets:delete_object(?MODULE, {Owner, Locks#locks.process, Lock, waiting}),
            store(Locks#locks{held = Held#{Resource => [Lock | maps:get(Resource, Held, [])]}});
        {error, {deadlock, _}} ->
            yield(Lock);
        {error, Reason} ->
            mnemon_rpc:fail(element(2, Resource), Reason)
    end.

await(Request) ->
    case mnemon_rpc:call(read, Request) of
        {error, {locked, _}} ->
            mnemon_app:check_running(),
            await(Request);
        {error, {Reason, _}} when Reason =:= conflict; Reason =:= transforming; Reason =:= outcome_unknown ->
            timer:sleep(?PAUSE_MS),
            await(Request);
        Reply ->
            Reply
    end.

%% Releases all locks, so that the transaction has to run again.
-spec lose() -> ok.
lose() ->
    release(get(?MODULE)),
    forget(),
    mnemon_attempt:record_conflict().

%% Waits for the transaction to which this one has yielded.
-spec begin_attempt() -> ok.
begin_attempt() ->
    #locks{wanted = Wanted} = Locks = get(?MODULE),
    store(Locks#locks{wanted = []}),
    lists:foreach(fun acquire/1, Wanted).

%% From now on, the transaction locks everything that it reads.
-spec lock_all_reads() -> ok.
lock_all_reads() ->
    case get(?MODULE) of
        #locks{mode = optimistic} = Locks -> store(Locks#locks{mode = locking});
        #locks{} -> ok
    end.

-spec locks_all_reads() -> boolean().
locks_all_reads() -> (get(?MODULE))#locks.mode =:= locking.

-spec has_locks() -> boolean().
has_locks() ->
    case get(?MODULE) of
        #locks{held = Held} -> map_size(Held) > 0;
        undefined -> false
    end.

%% The last argument of the transaction's requests.
-spec context() -> map().
context() ->
    case get(?MODULE) of
        #locks{mode = dirty} -> #{dirty => true};
        #locks{owner = Owner, held = Held} when map_size(Held) > 0 ->
            #{owner => Owner, locks => lists:append(maps:values(Held))};
        #locks{} -> #{}
    end.

%% The locks of this Erlang node, in the form of system_info.
-spec list(held | waiting) -> [{term(), read | write, {tid, integer(), pid()}}].
list(State) ->
    [{list_to_tuple([Name | Keys]), Kind, {tid, Age, Pid}}
     || {{Age, _}, Pid, {{_, Name}, Keys, Kind}, _} <- ets:match_object(?MODULE, {'_', '_', '_', State})].

with_keeper(#locks{age = undefined} = Locks) ->
    with_keeper(Locks#locks{age = erlang:system_time(microsecond)});
with_keeper(#locks{age = Age, owner = undefined} = Locks) ->
    {Owner, Pid} = {{Age, mnemon_rpc:new_id()}, Locks#locks.process},
    Locks#locks{owner = Owner, keeper = spawn(fun() -> keep(Owner, monitor(process, Pid)) end)};
with_keeper(Locks) ->
    Locks.

keep(Owner, Monitor) ->
    receive
        {'DOWN', Monitor, _, _, _} -> unlock(Owner)
    after ?RENEW_MS ->
        %% A waiter renews its lease by asking again. A renewal may wait for a quorum, which must not delay the next one.
        _ = lists:keymember(held, 4, listed(Owner)) andalso spawn(fun() -> mnemon_rpc:call(read, {renew_locks, Owner}) end),
        keep(Owner, Monitor)
    end.

release(#locks{owner = undefined}) ->
    ok;
release(#locks{owner = Owner} = Locks) ->
    unlock(Owner),
    end_lease(Locks).

end_lease(#locks{owner = undefined}) ->
    ok;
end_lease(#locks{owner = Owner, keeper = Keeper}) ->
    exit(Keeper, kill),
    unlist(Owner).

%% If this fails, the lease expires.
unlock(Owner) ->
    _ = mnemon_rpc:call(read, {unlock, Owner, [Lock || {_, _, Lock, _} <- listed(Owner)]}),
    unlist(Owner).

listed(Owner) -> try ets:lookup(?MODULE, Owner) catch error:badarg -> [] end.

unlist(Owner) -> try ets:delete(?MODULE, Owner) of true -> ok catch error:badarg -> ok end.

store(Locks) ->
    put(?MODULE, Locks),
    ok.
