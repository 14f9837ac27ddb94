%% Tables as QLC query handles.
%%
%% qlc:cursor/1 evaluates a query in another process, which borrows the caller's transaction for each read.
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
        {parent_fun, fun() -> {self(), source(Tab, proplists:get_value(lock, Options, read))} end},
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

source(Tab, Lock) ->
    case mnemon_activity:mode() of
        transaction -> ok = mnemon_locks:for_read(Tab, table, Lock), mnemon_loan:lend();
        dirty -> dirty
    end.

adopt(_Tab, {Parent, _}) when Parent =:= self() -> ok;
adopt(Tab, {_, Source}) -> put({?MODULE, Tab}, Source).

%% Runs a read in the mode of the query's activity.
within(Tab, Read) ->
    case get({?MODULE, Tab}) of
        undefined -> Read(mnemon_activity:mode());
        dirty -> Read(dirty);
        Loan -> mnemon_loan:borrow(Loan, Read)
    end.

traverse(Tab, Spec, Limit) ->
    case get({?MODULE, Tab}) =:= undefined andalso mnemon_activity:mode() of
        transaction -> mnemon_search:select(transaction, Tab, Spec);
        _ -> stream(Tab, fun(Mode) -> mnemon_cursor:select(Mode, Tab, Spec, Limit, next) end)
    end.

-dialyzer({no_improper_lists, stream/2}).
stream(Tab, Read) ->
    case within(Tab, Read) of
        '$end_of_table' -> [];
        {Results, Cursor} -> Results ++ fun() -> stream(Tab, fun(Mode) -> mnemon_cursor:continue(Mode, Cursor) end) end
    end.

lookup(Tab, Pos, Value) ->
    within(Tab, fun(Mode) ->
        case {count_lookup(Mode, Tab, Pos), Pos} of
            {{Def, #{2 := Rows}}, 2} -> maps:get(mnemon_table:key_id(Def, Value), Rows, []);
            {{_, #{Pos := Rows}}, _} -> maps:get(Value, Rows, []);
            {_, 2} -> mnemon_records:read(Mode, Tab, Value);
            _ -> mnemon_search:index_lookup(Mode, Tab, Value, Pos)
        end
    end).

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
