%% Work on whole tables. The costs are counted in bytes and reductions, which do not depend on the machine's load.
-module(mnemon_bulk).

-export([tests/2]).

-include_lib("stdlib/include/qlc.hrl").

-define(ROWS, 10500).
-define(ALL, [{'_', [], ['$_']}]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests(_Apps, _Members) ->
    [{large_transaction, fun fill/0}, {partial_reads, fun partial_reads/0}, {join, fun join/0},
     {clause_per_key, fun clause_per_key/0}, {full_mailbox, fun full_mailbox/0}, {missed_key, fun missed_key/0},
     {transformation_under_writes, fun transformation/0}, {purge, fun purge/0}, {large_records, fun large_records/0}].

fill() ->
    {atomic, ok} = mnemon:create_table(big, []),
    {atomic, _} = mnemon:transaction(fun() -> [mnemon:write({big, N, N}) || N <- lists:seq(1, ?ROWS)] end).

partial_reads() ->
    Filter = fun() -> [1] = qlc:e(qlc:q([Key || {big, Key, N} <- mnemon:table(big), N < 2])) end,
    Reads = [{transaction, fun() -> mnemon:first(big) end}, {transaction, fun() -> mnemon:select(big, ?ALL, 10, read) end},
             {async_dirty, Filter}],
    Whole = received(fun() -> mnemon:dirty_select(big, ?ALL) end),
    [] = [Read || {Kind, Read} <- Reads, received(fun() -> mnemon:activity(Kind, Read) end) > Whole / 10].

join() ->
    Query = qlc:q([Key || {big, _, N} <- mnemon:table(big), {big, Key, _} <- mnemon:table(big), N =:= Key]),
    Join = fun(Kind) -> sent(fun() -> ?ROWS = length(mnemon:activity(Kind, fun qlc:e/1, [Query])) end) end,
    [] = [Kind || Kind <- [transaction, async_dirty], Join(Kind) > 5 * ?ROWS].

clause_per_key() ->
    Cost = fun(Count) ->
        Spec = [{{big, Key, '$1'}, [], ['$1']} || Key <- lists:seq(1, Count)],
        reductions(fun() -> Count = length(mnemon:dirty_select(big, Spec)) end)
    end,
    true = Cost(4000) < 20 * Cost(400).

full_mailbox() ->
    Cost = fun() -> reductions(fun() -> [mnemon:transaction(fun mnemon:write/1, [{big, 1, 1}]) || _ <- lists:seq(1, 20)] end) end,
    {_, Monitor} = spawn_monitor(fun() ->
        %% Otherwise a garbage collection would count a reduction for most of the messages.
        process_flag(message_queue_data, off_heap),
        Empty = Cost(),
        [self() ! N || N <- lists:seq(1, 50000)],
        exit({is_slower, Cost() > 5 * Empty})
    end),
    {is_slower, false} = receive {'DOWN', Monitor, _, _, Reason} -> Reason end.

%% A key that appears behind the position of a traversal is visited before its end.
missed_key() ->
    {atomic, ok} = mnemon:create_table(few, []),
    Insert = fun(Keys) -> [ok = mnemon:dirty_write({few, Key, new}) || Key <- Keys] end,
    Insert([1, 2]),
    Walk = fun Walk('$end_of_table') -> []; Walk(Key) -> [Key | Walk(mnemon:next(few, Key))] end,
    {atomic, Keys} = mnemon:transaction(fun() ->
        First = mnemon:first(few),
        get(is_inserted) =:= undefined andalso put(is_inserted, Insert(lists:seq(3, 30))),
        Walk(First)
    end),
    true = lists:sort(Keys) =:= lists:seq(1, 30).

%% The writer keeps changing records that the transformation has already read.
transformation() ->
    Write = fun Write(Key) ->
        _ = mnemon_suite:caught(fun() -> mnemon:dirty_update_counter(big, Key rem ?ROWS + 1, 1) end),
        Write(Key + 7)
    end,
    Writer = spawn(fun() -> Write(0) end),
    {aborted, {"Bad transform function", big, _, _, _}} = mnemon:transform_table(big, fun(_) -> error(no) end, [k, v, w]),
    {atomic, ok} = mnemon:transform_table(big, fun(Record) -> erlang:append_element(Record, new) end, [k, v, w]),
    exit(Writer, kill),
    ?ROWS = length(mnemon:dirty_match_object({big, '_', '_', new})).

purge() ->
    Delete = fun(Record, Count) -> ok = mnemon:delete_object(Record), Count + 1 end,
    {atomic, ?ROWS} = mnemon:transaction(fun() -> mnemon:foldl(Delete, 0, big, write) end),
    0 = mnemon:table_info(big, size).

%% The records exceed the size of one commit, and of one reply.
large_records() ->
    Items = [{wide, Key, binary:copy(<<0>>, 1 bsl 20)} || Key <- lists:seq(1, 66)],
    ok = mnemon_restore:load([{wide, clear_tables, [{ram_copies, [node()]}], Items}]),
    66 = mnemon:async_dirty(fun() -> mnemon:foldl(fun(_, Count) -> Count + 1 end, 0, wide) end),
    {atomic, ok} = mnemon:delete_table(wide).

received(Fun) -> difference(Fun, fun() -> element(2, element(1, statistics(io))) end).
sent(Fun) -> difference(Fun, fun() -> element(2, element(2, statistics(io))) end).
reductions(Fun) -> difference(Fun, fun() -> element(2, process_info(self(), reductions)) end).

%% The first run loads the code and fills the caches.
difference(Fun, Counter) ->
    Fun(),
    Before = Counter(),
    Fun(),
    Counter() - Before.
