%% The ETS mirror of a table, under concurrent writers and changes of the whole table.
-module(mnemon_mirroring).

-export([tests/2]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests([_, Other, _], Members) ->
    [{mirror, fun() ->
         application:set_env(mnemon_client, local_reads, true),
         try mirror(Other, Members), [chunks(Type) || Type <- [set, ordered_set, bag]]
         after application:unset_env(mnemon_client, local_reads) end
     end}].

mirror(Other, [First, Second, _]) ->
    {atomic, ok} = erpc:call(Other, mnemon, create_table, [m, [{ram_copies, [Other]}]]),
    ok = erpc:call(Other, mnemon, dirty_write, [{m, before, 0}]),
    {atomic, ok} = mnemon:add_table_copy(m, node(), ram_copies),
    [{m, before, 0}] = ets:tab2list(m),
    own_writes(),
    synchronous_writes(Other),
    never_back_in_time(Other),
    ok = erpc:call(Other, mnemon, dirty_delete, [m, before]),
    mnemon_suite:eventually(fun() -> ets:tab2list(m) =:= [{m, count, 100}] end),
    %% No application node announces these changes.
    ok = gen_server:call({mnemon, First}, {clear_table, m}),
    ok = gen_server:call({mnemon, Second}, {write, m, {m, later, 1}}),
    mnemon_suite:eventually(fun() -> ets:tab2list(m) =:= [{m, later, 1}] end),
    {atomic, ok} = mnemon:transform_table(m, fun({m, Key, N}) -> {m, Key, N, new} end, [key, val, added]),
    [{m, later, 1, new}] = ets:tab2list(m),
    Version = mnemon:table_info(m, version),
    {atomic, ok} = mnemon:transform_table(m, ignore, [key, val, added]),
    Version = mnemon:table_info(m, version),
    {atomic, ok} = mnemon:del_table_copy(m, node()),
    mnemon_suite:eventually(fun() -> ets:whereis(m) =:= undefined end),
    [{m, later, 1, new}] = mnemon:dirty_read(m, later).

synchronous_writes(Other) ->
    Write = fun(Kind, N) ->
        ok = erpc:call(Other, mnemon, activity, [Kind, fun() -> mnemon:write({m, before, N}) end]),
        [{m, before, N}] = ets:lookup(m, before)
    end,
    [Write(Kind, N) || N <- lists:seq(1, 5), Kind <- [sync_dirty, sync_transaction]].

%% The feed is held up, so only the reads from the cluster can bring the mirror forward.
never_back_in_time(Other) ->
    [{m, Server, _, _, _}] = ets:lookup(mnemon_mirror, m),
    {links, Linked} = process_info(Server, links),
    [Feed] = Linked -- [whereis(mnemon_mirrors)],
    true = erlang:suspend_process(Feed),
    [begin
         ok = erpc:call(Other, mnemon, Verb, Args),
         {atomic, Seen} = mnemon:transaction(Read),
         Seen = mnemon:dirty_read(m, new)
     end || {Verb, Args, Read} <- [{dirty_write, [{m, new, 1}], fun() -> mnemon:read(m, new) end},
                                   {dirty_write, [{m, new, two}], fun() -> mnemon:match_object({m, '_', two}) end},
                                   {dirty_delete, [m, new], fun() -> mnemon:read(m, new) end}]],
    true = erlang:resume_process(Feed).

%% Each writer sees at least its own increment.
own_writes() ->
    Work = fun() ->
        [begin Sum = mnemon:dirty_update_counter(m, count, 1), true = ets:lookup_element(m, count, 3) >= Sum end
         || _ <- lists:seq(1, 25)]
    end,
    Workers = [spawn_monitor(Work) || _ <- lists:seq(1, 4)],
    [normal = receive {'DOWN', Monitor, _, _, Reason} -> Reason end || {_, Monitor} <- Workers].

%% A chunk does not copy the mirror, and later ones miss no record although the table grows.
chunks(Type) ->
    {atomic, ok} = mnemon:create_table(chunked, [{ram_copies, [node()]}, {type, Type}, {index, [val]}]),
    Write = fun(Keys) -> {atomic, _} = mnemon:transaction(fun() -> [mnemon:write({chunked, K, K}) || K <- Keys] end) end,
    Write(lists:seq(1, 1000)),
    {First, Cursor} = mnemon:async_dirty(fun() -> mnemon:select(chunked, [{{chunked, '$1', '_'}, [], ['$1']}], 10, read) end),
    true = erts_debug:flat_size(Cursor) < 1000,
    Write(lists:seq(1001, 3000)),
    Rest = fun Read('$end_of_table') -> []; Read({Keys, Next}) -> Keys ++ Read(mnemon:select(Next)) end,
    Found = mnemon:async_dirty(fun() -> Rest({First, Cursor}) end),
    true = lists:sort([Key || Key <- Found, Key =< 1000]) =:= lists:seq(1, 1000),
    Range = [{{chunked, '$1', '$2'}, [{'>', '$2', 5}, {'<', '$2', 8}], ['$1']}],
    [6, 7] = lists:sort(mnemon:dirty_select(chunked, Range)),
    {atomic, ok} = mnemon:delete_table(chunked).
