%% Compares the calls of mnemon with Mnesia's, on three application nodes that each have a RAM copy. It needs three empty Mnemon
%% nodes, and prints a Markdown table.
%%
%%   erl -name speed@127.0.0.1 -setcookie COOKIE -noshell -pa EBIN -run mnemon_speed main ROWS NODE...
-module(mnemon_speed).

-export([main/1]).

-include_lib("stdlib/include/qlc.hrl").

-define(RUN_MS, 200).
-define(ROUNDS, 3).
-define(PROCESSES, 16).

-type call() :: {Name :: string(), Processes :: pos_integer(), fun((Key :: pos_integer()) -> term())}.

-spec main([string()]) -> no_return().
main([Count | Names]) ->
    ok = logger:set_primary_config(level, error),
    {Rows, Apps} = {list_to_integer(Count), [node(), start_peer(), start_peer()]},
    _ = rpc:multicall(Apps, mnesia, start, []),
    {ok, _} = mnesia:change_config(extra_db_nodes, tl(Apps)),
    Measure = fun(LocalReads) ->
        _ = rpc:multicall(Apps, mnemon, start, [[{nodes, [list_to_atom(Name) || Name <- Names]}, {local_reads, LocalReads}]]),
        measure(mnemon, Apps, Rows)
    end,
    io:format("| Call | Mnesia | With mirrors | Ratio | Without | Ratio |~n|---|---|---|---|---|---|~n"),
    _ = [io:format("| ~s | ~s | ~s | ~s | ~s | ~s |~n", [Name | [rounded(N) || N <- [Peer, With, With / Peer, Without, Without / Peer]]])
         || {{Name, Peer}, {_, With}, {_, Without}} <- lists:zip3(measure(mnesia, Apps, Rows), Measure(true), Measure(false))],
    halt(0).

start_peer() ->
    Args = ["-setcookie", atom_to_list(erlang:get_cookie()), "-pa", filename:dirname(code:which(mnemon))],
    {ok, _, Node} = peer:start_link(#{name => peer:random_name(), host => "127.0.0.1", args => Args}),
    Node.

%% The microseconds of each call.
measure(Db, Apps, Rows) ->
    Tables = [{set, set, [{index, [val]}]}, {ordered, ordered_set, []}, {bag, bag, []}, {counts, set, []}],
    _ = [{atomic, ok} = Db:create_table(Tab, [{ram_copies, Apps}, {type, Type} | More]) || {Tab, Type, More} <- Tables],
    Fill = fun(Tab, From) -> [Db:write({Tab, Key, Key}) || Key <- lists:seq(From, min(From + 999, Rows))] end,
    _ = [{atomic, _} = Db:sync_transaction(Fill, [Tab, From]) || {Tab, _, _} <- Tables, From <- lists:seq(1, Rows, 1000)],
    Times = [{Name, median([time(Processes, Call, Rows) || _ <- lists:seq(1, ?ROUNDS)])}
             || {Name, Processes, Call} <- reads(Db) ++ information(Db) ++ writes(Db) ++ transactions(Db)],
    _ = [{atomic, ok} = Db:delete_table(Tab) || {Tab, _, _} <- Tables],
    Times.

-spec reads(module()) -> [call()].
reads(Db) ->
    Dirty = fun(Read) -> fun(_) -> Db:async_dirty(Read) end end,
    Between = fun(Tab, Key) -> [{{Tab, '_', '$1'}, [{'>=', '$1', Key}, {'<', '$1', Key + 10}], ['$_']}] end,
    [{"`dirty_read`", 1, fun(Key) -> [_] = Db:dirty_read(set, Key) end},
     {"`dirty_index_read`", 1, fun(Key) -> [_] = Db:dirty_index_read(set, Key, val) end},
     {"`dirty_match_object`, by key", 1, fun(Key) -> [_] = Db:dirty_match_object({set, Key, '_'}) end},
     {"`dirty_match_object`, by index", 1, fun(Key) -> [_] = Db:dirty_match_object({set, '_', Key}) end},
     {"`dirty_select`, range of an index", 1, fun(Key) -> [_ | _] = Db:dirty_select(set, Between(set, Key)) end},
     {"`dirty_select`, scan", 1, fun(Key) -> [_ | _] = Db:dirty_select(counts, Between(counts, Key)) end},
     {"`dirty_next`, `ordered_set`", 1, fun(Key) -> Db:dirty_next(ordered, Key) end},
     {"`dirty_next`, `set`", 1, fun(Key) -> Db:dirty_next(set, Key) end},
     {"`select/4`, first 10", 1, Dirty(fun() -> first_chunk(Db) end)},
     {"`qlc:cursor`, first 10", 1, Dirty(fun() -> first_answers(Db) end)},
     {"`dirty_all_keys`", 1, fun(_) -> Db:dirty_all_keys(set) end},
     {"`foldl`", 1, Dirty(fun() -> Db:foldl(fun(_, N) -> N + 1 end, 0, set) end)}].

first_chunk(Db) -> {[_ | _], _} = Db:select(set, [{'_', [], ['$_']}], 10, read).

first_answers(Db) ->
    Cursor = qlc:cursor(qlc:q([Record || Record <- Db:table(set)])),
    [_ | _] = qlc:next_answers(Cursor, 10),
    qlc:delete_cursor(Cursor).

-spec information(module()) -> [call()].
information(Db) ->
    [{lists:concat(["`table_info`, `", Item, "`"]), 1, fun(_) -> Db:table_info(set, Item) end}
     || Item <- [size, attributes, where_to_write]] ++
        [{"`table_info`, `size` of a bag", 1, fun(_) -> Db:table_info(bag, size) end},
         {"`system_info(running_db_nodes)`", 1, fun(_) -> Db:system_info(running_db_nodes) end}].

-spec writes(module()) -> [call()].
writes(Db) ->
    [{"`dirty_write`", 1, fun(Key) -> Db:dirty_write({counts, Key, 0}) end},
     {"`dirty_update_counter`", 1, fun(Key) -> Db:dirty_update_counter(counts, Key, 1) end},
     {"`write` in `sync_dirty`", 1, fun(Key) -> Db:sync_dirty(fun() -> Db:write({counts, Key, Key}) end) end}].

-spec transactions(module()) -> [call()].
transactions(Db) ->
    Increment = fun(Kind) -> fun(Key) -> [{_, _, N}] = Db:read(counts, Key, Kind), Db:write({counts, Key, N + 1}) end end,
    Bodies = [{"`read`", 1, fun(Key) -> Db:read(set, Key) end},
              {"`index_read`", 1, fun(Key) -> Db:index_read(set, Key, val) end},
              {"`next`", 1, fun(Key) -> Db:next(ordered, Key) end},
              {"`select/4`, first 10", 1, fun(_) -> first_chunk(Db) end},
              {"`qlc:cursor`, first 10", 1, fun(_) -> first_answers(Db) end},
              {"`write_lock_table`", 1, fun(_) -> Db:write_lock_table(counts) end},
              {"`write`", 1, fun(Key) -> Db:write({counts, Key, 0}) end},
              {"`read` and `write`, 16 processes", ?PROCESSES, Increment(read)},
              {"`wread` and `write`, 16 processes", ?PROCESSES, Increment(write)},
              {"the same on one key", ?PROCESSES, fun(_) -> (Increment(write))(1) end}],
    [{"Transaction: " ++ Name, Processes, fun(Key) -> {atomic, _} = Db:transaction(Body, [Key]) end}
     || {Name, Processes, Body} <- Bodies].

%% The elapsed microseconds per call of any process.
time(Processes, Call, Rows) ->
    Until = erlang:monotonic_time(millisecond) + ?RUN_MS * min(Processes, 5),
    Run = fun(_) -> erpc:send_request(node(), fun() -> repeat(Call, {rand:uniform(Rows), Rows}, Until, 0) end) end,
    {Micros, Counts} = timer:tc(fun() -> lists:map(fun erpc:receive_response/1, lists:map(Run, lists:seq(1, Processes))) end),
    Micros / lists:sum(Counts).

%% Reading the clock costs as much as a local read, so it is done rarely once many calls have completed.
repeat(Call, {Key, Rows}, Until, Count) ->
    _ = Call(Key),
    case (Count < 1024 orelse Count rem 64 =:= 0) andalso erlang:monotonic_time(millisecond) >= Until of
        true -> Count + 1;
        false -> repeat(Call, {(Key + 7918) rem Rows + 1, Rows}, Until, Count + 1)
    end.

median(Values) -> lists:nth(length(Values) div 2 + 1, lists:sort(Values)).

%% Two significant digits.
rounded(Number) ->
    Exponent = floor(math:log10(Number)) - 1,
    float_to_list(round(Number / math:pow(10, Exponent)) * math:pow(10, Exponent), [{decimals, max(0, -Exponent)}]).
