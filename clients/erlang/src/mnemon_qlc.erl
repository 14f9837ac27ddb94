%% Tables as QLC query handles.
%%
%% qlc:cursor/1 evaluates a query in another process, whose reads the transaction could not validate.
%% The transaction's process therefore reads the table for it in advance.
-module(mnemon_qlc).

-export([table/2]).

%% A join looks up one value at a time. It reads the whole table instead once its requests have cost about as
%% much, if one reply and one transaction can hold the table.
-define(ROWS_PER_REQUEST, 256).
-define(MIN_LOOKUPS, 8).
-define(MAX_ROWS, 200000).
-define(MAX_BYTES, (32 bsl 20)).
-define(EVERYTHING, [{'_', [], ['$_']}]).

-spec table(atom(), list() | tuple()) -> qlc:query_handle().
table(Tab, Option) when not is_list(Option) ->
    table(Tab, [Option]);
table(Tab, Options) ->
    #{type := Type, index := Indexed} = mnemon_table:lookup(Tab),
    Limit = proplists:get_value(n_objects, Options, 100),
    Others = lists:foldl(fun proplists:delete/2, Options, [lock, n_objects, traverse]),
    Context = [
        {parent_fun, fun() -> {self(), source(Tab)} end},
        {pre_fun, fun(Args) -> adopt(Tab, proplists:get_value(parent_value, Args)) end},
        {post_fun, fun() -> erase({?MODULE, Tab, lookups}) end}
        | Others
    ],
    case proplists:get_value(traverse, Options, select) of
        select ->
            Info = #{keypos => 2, is_unique_objects => true, is_sorted_key => Type =:= ordered_set,
                     %% QLC assumes that indexes compare as keys do.
                     indices => [Pos || Type =/= ordered_set, Pos <- Indexed]},
            qlc:table(fun(Spec) -> traverse(Tab, Spec, Limit) end, [
                {info_fun, fun(Item) -> maps:get(Item, Info, undefined) end},
                {key_equality, case Type of ordered_set -> '=='; _ -> '=:=' end},
                {lookup_fun, fun(Pos, Values) -> [R || Value <- Values, R <- lookup(Tab, Pos, Value)] end}
                | Context
            ]);
        {select, Spec} ->
            qlc:table(fun() -> traverse(Tab, Spec, Limit) end, Context);
        _ ->
            error(badarg, [Tab, Options])
    end.

source(Tab) ->
    Mode = mnemon_activity:mode(),
    case Mode =:= transaction andalso is_opening_cursor() of
        true -> {records, mnemon_search:select(Mode, Tab, ?EVERYTHING)};
        false -> Mode
    end.

%% QLC does not tell the parent function how the query is evaluated. If this check misses a cursor,
%% adopt/2 aborts.
is_opening_cursor() ->
    {current_stacktrace, Stack} = process_info(self(), current_stacktrace),
    Callers = lists:takewhile(fun(Frame) -> lists:member(element(1, Frame), [?MODULE, qlc]) end, Stack),
    lists:keymember(cursor, 2, Callers).

adopt(_Tab, {Parent, _}) when Parent =:= self() ->
    ok;
adopt(Tab, {_, {records, Records}}) ->
    Copy = ets:new(?MODULE, [map_get(type, mnemon_table:lookup(Tab)), {keypos, 2}]),
    ets:insert(Copy, Records),
    put({?MODULE, Tab}, {copy, Copy});
adopt(Tab, {_, dirty}) ->
    put({?MODULE, Tab}, dirty);
adopt(_Tab, {_, transaction}) ->
    mnemon:abort(no_transaction).

current(Tab) ->
    case get({?MODULE, Tab}) of
        undefined -> mnemon_activity:mode();
        Source -> Source
    end.

traverse(Tab, Spec, Limit) ->
    case current(Tab) of
        {copy, Copy} -> ets:select(Copy, Spec);
        transaction -> mnemon_search:select(transaction, Tab, Spec);
        dirty -> stream(mnemon_cursor:select(dirty, Tab, Spec, Limit))
    end.

-dialyzer({no_improper_lists, stream/1}).
stream('$end_of_table') -> [];
stream({Results, Cursor}) -> Results ++ fun() -> stream(mnemon_cursor:continue(dirty, Cursor)) end.

lookup(Tab, Pos, Value) ->
    case current(Tab) of
        {copy, Copy} when Pos =:= 2 -> ets:lookup(Copy, Value);
        {copy, Copy} -> ets:select(Copy, [{'$1', [{'=:=', {element, Pos, '$1'}, {const, Value}}], ['$1']}]);
        Mode ->
            case {count_lookup(Mode, Tab, Pos), Pos} of
                {{Def, #{2 := Rows}}, 2} -> maps:get(mnemon_table:key_id(Def, Value), Rows, []);
                {{_, #{Pos := Rows}}, _} -> maps:get(Value, Rows, []);
                {_, 2} -> mnemon_records:read(Mode, Tab, Value);
                _ -> mnemon_search:index_lookup(Mode, Tab, Value, Pos)
            end
    end.

%% Returns the number of lookups in this query or, in a dirty one that has read the table, its records by position.
count_lookup(Mode, Tab, Pos) ->
    State = case get({?MODULE, Tab, lookups}) of
        undefined -> 1;
        {_, _} when Mode =:= transaction -> 1;
        {_, #{Pos := _}} = Known -> Known;
        {Def, Known} -> {Def, Known#{Pos => group(Pos, lists:append(maps:values(map_get(2, Known))))}};
        Count when Count band (Count - 1) =:= 0, Count >= ?MIN_LOOKUPS -> read_if_cheaper(Mode, Tab, Count);
        Count -> Count + 1
    end,
    put({?MODULE, Tab, lookups}, State),
    State.

read_if_cheaper(Mode, Tab, Count) ->
    IsLocal = Mode =:= dirty andalso mnemon_mirror:read(Tab, fun(_) -> true end) =/= none,
    case IsLocal orelse mnemon_table:fetch(Tab) of
        #{size := Size, memory_bytes := Bytes} = Def when
            Size =< Count * ?ROWS_PER_REQUEST, Size =< ?MAX_ROWS, Bytes =< ?MAX_BYTES
        ->
            case Mode of
                transaction -> _ = mnemon_records:stored_rows(Def), Count + 1;
                dirty -> {Def, #{2 => mnemon_records:by_key(Def, mnemon_search:select(dirty, Tab, ?EVERYTHING))}}
            end;
        _ ->
            Count + 1
    end.

group(Pos, Records) -> maps:groups_from_list(fun(Record) -> element(Pos, Record) end, Records).
