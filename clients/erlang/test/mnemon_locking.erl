%% Explicit locks between transactions on three application nodes. Most scenarios are compared with Mnesia.
-module(mnemon_locking).

-export([tests/2]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests(Apps, Members) ->
    [{atomic, ok} = Db:create_table(Tab, [{ram_copies, Apps}]) || Db <- [mnesia, mnemon], Tab <- [seat, door]],
    Compared = [{limit_under_a_lock, fun limit/2}, {exclusion, fun exclusion/2}, {deadlock, fun deadlock/2},
                {burst_under_write_locks, fun burst/2}],
    [{Name, fun() -> mnemon_suite:same(Name, Run(mnesia, Apps), Run(mnemon, Apps)) end} || {Name, Run} <- Compared] ++
        [{read_under_a_lost_lock, fun() -> lost_lock(Apps) end},
         {locks_on_each_placement, fun() -> placements(Apps, Members) end},
         {reads_of_a_cursor, fun() -> [cursor(Type, Apps) || Type <- [set, ordered_set, bag]] end}].

%% A cursor reads only the pages that it needs, and a change to one of them makes its transaction run again.
cursor(Type, [_, Other, _]) ->
    {atomic, ok} = mnemon:create_table(q, [{type, Type}, {index, [val]}]),
    {atomic, _} = mnemon:transaction(fun() -> [mnemon:write({q, K, old}) || K <- lists:seq(1, 600)] end),
    Runs = counters:new(1, []),
    Open = fun() -> qlc:cursor(mnemon:table(q, [{n_objects, 5}])) end,
    {atomic, ok} = mnemon:transaction(fun() ->
        counters:add(Runs, 1, 1),
        Cursor = Open(),
        [{q, Key, _} | _] = qlc:next_answers(Cursor, 3),
        {memory, Bytes} = process_info(element(1, element(2, Cursor)), memory),
        true = Bytes < 40000,
        counters:get(Runs, 1) =:= 1 andalso erpc:call(Other, mnemon, dirty_delete, [q, Key]),
        qlc:delete_cursor(Cursor),
        mnemon:write({q, 0, old})
    end),
    2 = counters:get(Runs, 1),
    Rest = fun Read('$end_of_table') -> []; Read({Records, Next}) -> Records ++ Read(mnemon:select(Next)) end,
    {atomic, Outlives} = mnemon:transaction(fun() ->
        ok = mnemon:write({q, 1000, old}),
        [One, Two] = [Open(), Open()],
        Heads = [qlc:next_answers(Cursor, 7) || Cursor <- [One, Two]],
        ok = mnemon:write_lock_table(q),
        All = lists:sort(mnemon:match_object({q, '_', old})),
        All = lists:sort(hd(Heads) ++ qlc:next_answers(One, all_remaining)),
        All = lists:sort(Rest(mnemon:select(q, [{{q, '_', old}, [], ['$_']}], 10, read))),
        Two
    end),
    594 = length(qlc:next_answers(Outlives, all_remaining)),
    {atomic, ok} = mnemon:delete_table(q).

limit(Db, Apps) ->
    Take = fun(Seat) ->
        ok = Db:write_lock_table(seat),
        Db:table_info(seat, size) < 3 andalso Db:write({seat, Seat, taken})
    end,
    Requests = [erpc:send_request(App, Db, sync_transaction, [Take, [{App, N}]]) || App <- Apps, N <- [1, 2, 3]],
    lists:sort([erpc:receive_response(Request) || Request <- Requests]).

%% Each transaction acts outside the database, so it must neither run twice nor overlap with another.
burst(Db, Apps) ->
    Reads = [fun() -> Db:wread({door, count}) end, fun() -> Db:match_object(door, {door, count, '_'}, write) end,
             fun() -> Db:select(door, [{{door, '$1', '_'}, [{'=:=', '$1', count}], ['$_']}], write) end],
    ok = Db:dirty_write({door, count, 0}),
    Test = self(),
    Count = fun(Read) -> [{door, count, N}] = Read(), Test ! {counted, N}, Db:write({door, count, N + 1}) end,
    Requests = [erpc:send_request(App, Db, transaction, [Count, [Read]]) || App <- Apps, Read <- Reads, _ <- lists:seq(1, 10)],
    Outcomes = [erpc:receive_response(Request) || Request <- Requests],
    {Outcomes, lists:sort([receive {counted, N} -> N end || _ <- Requests]), receive {counted, _} -> more after 0 -> none end}.

%% A write lock holds up a client that takes no locks, and its holder's own dirty write does not wait for it.
placements([A, B, _], Members) ->
    [begin
         {atomic, ok} = mnemon:create_table(placed, Options),
         Holder = hold(mnemon, A, fun() -> mnemon:wread({door, 1}), mnemon:dirty_write({placed, 2, Step()}) end),
         Monitor = monitor(process, Holder),
         Commit = {transaction_commit, [{placed, {write, {placed, 1, other}}}]},
         Unaware = gen_server:send_request({mnemon, lists:last(Members)}, Commit),
         timeout = gen_server:wait_response(Unaware, 100),
         Reader = erpc:send_request(B, mnemon, transaction, [fun() -> mnemon:read(placed, 1) end]),
         await_waiter(mnemon, B, []),
         Holder ! {continue, fun() -> mnemon:write({placed, 1, holder}) end},
         {atomic, ok} = receive {'DOWN', Monitor, _, _, Outcome} -> Outcome end,
         {reply, {ok, _}} = gen_server:receive_response(Unaware, infinity),
         {atomic, [_]} = erpc:receive_response(Reader),
         [{placed, 1, other}] = mnemon:dirty_read(placed, 1),
         {atomic, ok} = mnemon:delete_table(placed)
     end || Options <- [[{copies, all}], [{ram_copies, [lists:nth(2, Members)]}], [{frag_properties, [{n_fragments, 4}]}]],
            Step <- [fun() -> mnemon:wread({placed, 1}) end, fun() -> mnemon:write_lock_table(placed) end]].

%% Each lock makes one transaction wait, lets another pass, and ends with its holder's process.
exclusion(Db, [A, B, C] = Apps) ->
    Write = fun(Key) -> fun() -> Db:write({door, Key, new}) end end,
    Global = fun(Name) -> fun() -> Db:lock({global, Name, Apps}, write) =/= [] end end,
    Cases = [{{table, door}, write, fun() -> Db:read(door, absent) end, fun() -> Db:read(seat, absent) end},
             {{table, door}, read, Write(1), fun() -> Db:read(door, absent) end},
             {{record, door, 1}, write, Write(1), Write(2)},
             {{record, door, 1}, read, fun() -> Db:wread({door, 1}) end, fun() -> Db:wread({door, absent}) end},
             {{global, printer, Apps}, write, Global(printer), Global(scanner)}],
    [begin
         Holder = hold(Db, A, fun() -> Db:lock(Item, Kind) end),
         Waiter = erpc:send_request(B, Db, transaction, [Excluded]),
         await_waiter(Db, B, Apps),
         Passed = [erpc:call(C, Db, transaction, [Allowed]), erpc:call(C, Db, dirty_write, [{door, 1, dirty}])],
         no_response = erpc:wait_response(Waiter, 0),
         exit(Holder, kill),
         {Passed, erpc:receive_response(Waiter)}
     end || {Item, Kind, Excluded, Allowed} <- Cases].

%% Only the younger transaction runs twice.
deadlock(Db, [A, _, _] = Apps) ->
    Runs = counters:new(2, []),
    Start = fun(Number, First, Second) ->
        Pid = hold(Db, A, fun() -> counters:add(Runs, Number, 1), Db:write_lock_table(First) end),
        {Pid, monitor(process, Pid), fun() -> Db:write_lock_table(Second) end}
    end,
    [{Older, _, OlderStep}, {Younger, _, YoungerStep}] = Both = [Start(1, seat, door), Start(2, door, seat)],
    Older ! {continue, OlderStep},
    await_waiter(Db, A, Apps),
    Younger ! {continue, YoungerStep},
    Outcomes = [receive {'DOWN', Monitor, _, _, Outcome} -> Outcome end || {_, Monitor, _} <- Both],
    {Outcomes, counters:get(Runs, 1), counters:get(Runs, 2) > 1}.

%% A transaction whose lock another one has taken over releases its other locks, and starts again.
lost_lock([A, B, _] = Apps) ->
    Lose = fun() ->
        mnemon:write_lock_table(door),
        #{owner := Owner, locks := Locks} = mnemon_locks:context(),
        put(is_lost, true) =:= true orelse mnemon_rpc:call(read, {unlock, Owner, Locks})
    end,
    First = hold(mnemon, A, Lose),
    Monitor = monitor(process, First),
    Second = hold(mnemon, B, fun() -> mnemon:write_lock_table(door) end),
    First ! {continue, fun() -> mnemon:read(door, absent) end},
    await_waiter(mnemon, A, Apps),
    exit(Second, kill),
    {atomic, []} = receive {'DOWN', Monitor, _, _, Outcome} -> Outcome end.

%% Starts a transaction that runs Step, and waits for its next step during its first attempt.
hold(Db, Node, Step) ->
    Test = self(),
    Run = fun() ->
        Step(),
        get(next) =:= undefined andalso begin Test ! {holding, self()}, receive {continue, Fun} -> put(next, Fun) end end,
        (get(next))()
    end,
    Pid = spawn(Node, fun() -> exit(Db:transaction(Run)) end),
    receive {holding, Pid} -> Pid end.

%% In Mnesia, a younger transaction does not queue but restarts.
await_waiter(mnesia, Node, Apps) ->
    Restarts = fun() -> erpc:call(Node, mnesia, system_info, [transaction_restarts]) end,
    Before = Restarts(),
    IsQueued = fun(App) -> erpc:call(App, mnesia, system_info, [lock_queue]) =/= [] end,
    mnemon_suite:eventually(fun() -> Restarts() > Before orelse lists:any(IsQueued, Apps) end);
await_waiter(mnemon, Node, _Apps) ->
    mnemon_suite:eventually(fun() -> erpc:call(Node, mnemon, system_info, [lock_queue]) =/= [] end).
