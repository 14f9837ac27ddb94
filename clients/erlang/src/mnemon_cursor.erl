%% Reads a table page by page, for folds and for select with a continuation. The node keeps no state
%% between pages. A cursor includes the writes that its transaction made before it was opened.
-module(mnemon_cursor).

-export([select/4, continue/2, fold/5]).
-export_type([cursor/0, chunk/0]).

-define(PAGE_KEYS, 256).

-record(cursor, {
    mode :: mnemon_activity:mode(),
    definition :: mnemon_table:definition(),
    spec :: ets:match_spec(),
    limit :: pos_integer(),
    direction = next :: next | prev,
    from = [] :: [term()] | done,
    results = [] :: list(),
    %% The transaction's changes, and the IDs of the changed keys that have not been reached, in order.
    changes = #{} :: map(),
    written = [] :: [term()]
}).
-opaque cursor() :: #cursor{}.
-type chunk() :: {list(), cursor()} | '$end_of_table'.

-spec select(mnemon_activity:mode(), atom(), ets:match_spec(), pos_integer()) -> chunk().
select(Mode, Tab, Spec, Limit) when is_integer(Limit), Limit > 0 ->
    Def = mnemon_table:lookup(Tab),
    _ = mnemon_search:compile(Tab, Spec),
    Cursor = #cursor{mode = Mode, definition = Def, spec = Spec, limit = Limit},
    case mnemon_search:plan(Def, Spec) of
        scan when Mode =:= dirty ->
            next(Cursor);
        scan when map_get(type, Def) =:= ordered_set ->
            Changes = mnemon_writes:changes(Def),
            next(Cursor#cursor{changes = Changes, written = lists:sort(maps:keys(Changes))});
        _ ->
            chunk(mnemon_search:select(Mode, Tab, Spec), Cursor#cursor{from = done})
    end;
select(_Mode, Tab, Spec, Limit) ->
    mnemon:abort({badarg, [Tab, Spec, Limit]}).

-spec continue(mnemon_activity:mode(), cursor() | '$end_of_table') -> chunk().
continue(_Mode, '$end_of_table') -> '$end_of_table';
continue(Mode, #cursor{mode = Mode} = Cursor) -> next(Cursor);
continue(_Mode, #cursor{}) -> mnemon:abort(wrong_transaction);
continue(_Mode, Other) -> mnemon:abort({badarg, Other}).

-spec fold(mnemon_activity:mode(), fun((tuple(), Acc) -> Acc), Acc, atom(), next | prev) -> Acc.
fold(dirty, Fun, Acc, Tab, Direction) ->
    Cursor = #cursor{mode = dirty, definition = mnemon_table:lookup(Tab), spec = [{'_', [], ['$_']}],
                     limit = ?PAGE_KEYS, direction = Direction},
    fold_chunks(Fun, Acc, next(Cursor));
fold(transaction, Fun, Initial, Tab, Direction) ->
    Def = mnemon_table:lookup(Tab),
    Written = maps:from_keys(maps:keys(mnemon_writes:changes(Def)), []),
    Rows = lists:keysort(1, maps:to_list(maps:merge(Written, mnemon_records:stored_rows(Def)))),
    %% Fun may change keys that are yet to be visited, so apply the writes as late as possible.
    Visit = fun({Id, Row}, Acc) ->
        mnemon_attempt:remember(Tab, {read, Id}, Row),
        lists:foldl(Fun, Acc, mnemon_records:visible(transaction, Def, Id, Row))
    end,
    case Direction of
        next -> lists:foldl(Visit, Initial, Rows);
        prev -> lists:foldr(Visit, Initial, Rows)
    end.

fold_chunks(_Fun, Acc, '$end_of_table') -> Acc;
fold_chunks(Fun, Acc, {Records, Cursor}) -> fold_chunks(Fun, lists:foldl(Fun, Acc, Records), next(Cursor)).

next(#cursor{results = [_ | _] = Results, limit = Limit} = Cursor) ->
    Chunk = lists:sublist(Results, Limit),
    {Chunk, Cursor#cursor{results = lists:nthtail(length(Chunk), Results)}};
next(#cursor{from = done}) ->
    '$end_of_table';
next(#cursor{mode = Mode, definition = Def, direction = Direction, from = From} = Cursor) ->
    Stored = mnemon_records:stored(Mode, Def, {page, Direction, From, ?PAGE_KEYS}),
    To = case Stored =:= [] of
        true -> done;
        false -> [element(2, lists:last(Stored))]
    end,
    {Records, Rest} = merge(Stored, Cursor#cursor{from = To}),
    chunk(ets:match_spec_run(Records, ets:match_spec_compile(Cursor#cursor.spec)), Rest).

chunk(Results, Cursor) -> next(Cursor#cursor{results = Results}).

merge(Stored, #cursor{written = []} = Cursor) ->
    {Stored, Cursor};
merge(Stored, #cursor{definition = #{type := Type} = Def, from = To, changes = Changes} = Cursor) ->
    IsDue = fun(Id) -> To =:= done orelse [Id] =< To end,
    {Due, Later} = lists:splitwith(IsDue, Cursor#cursor.written),
    Rows = maps:merge(maps:from_keys(Due, []), mnemon_records:by_key(Def, Stored)),
    Records = [Record || {Id, Row} <- lists:keysort(1, maps:to_list(Rows)),
                         Record <- mnemon_writes:replay({Type, maps:get(Id, Changes, [])}, Row)],
    {Records, Cursor#cursor{written = Later}}.
