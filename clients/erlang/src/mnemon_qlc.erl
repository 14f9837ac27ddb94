%% Tables as QLC query handles.
%%
%% qlc:cursor/1 evaluates a query in another process, whose reads the transaction could not validate.
%% The transaction's process therefore reads the table for it in advance.
-module(mnemon_qlc).

-export([table/2]).

-spec table(atom(), list() | tuple()) -> qlc:query_handle().
table(Tab, Option) when not is_list(Option) ->
    table(Tab, [Option]);
table(Tab, Options) ->
    #{type := Type, index := Indexed} = mnemon_table:lookup(Tab),
    Limit = proplists:get_value(n_objects, Options, 100),
    Others = lists:foldl(fun proplists:delete/2, Options, [lock, n_objects, traverse]),
    Context = [
        {parent_fun, fun() -> {self(), source(Tab)} end},
        {pre_fun, fun(Args) -> adopt(Tab, proplists:get_value(parent_value, Args)) end}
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
        true -> {records, mnemon_search:select(Mode, Tab, [{'_', [], ['$_']}])};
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
        Mode when Pos =:= 2 -> mnemon_records:read(Mode, Tab, Value);
        Mode -> mnemon_search:index_lookup(Mode, Tab, Value, Pos)
    end.
