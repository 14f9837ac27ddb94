%% Reads a table page by page, for folds and for select with a continuation. The node keeps no state
%% between pages. A cursor includes the writes that its transaction made before it was opened.
%%
%% A transaction validates only the keys on the pages of a set or bag. Its cursor therefore ends with a search
%% of the whole table, which finds the keys that the pages have missed.
-module(mnemon_cursor).

-export([select/5, continue/2, fold/5]).
-export_type([cursor/0, chunk/0]).

-define(PAGE_KEYS, 256).
%% The chunks of a hashed ETS table may miss records while it is written. A cursor therefore ends with a search of the
%% whole mirror, once it has returned one of this many parts.
-define(MIRROR_PARTS, 16).

%% Libraries recognise a continuation by this name and size.
-record(mnesia_select, {
    definition :: mnemon_table:definition(),
    %% The transaction in which the cursor was opened.
    activity :: dirty | reference(),
    spec :: ets:match_spec(),
    limit :: pos_integer(),
    %% The direction, and the number of keys on the next page.
    paging = {next, ?PAGE_KEYS} :: {next | prev, pos_integer()},
    from = [] :: [term()] | done,
    source = pages :: pages | index | {mirror, term()},
    %% The records that an index or a hashed mirror has returned. Most cursors end after the first chunk, which stays a list.
    seen = #{} :: #{term() => []} | [tuple()],
    results = [] :: list(),
    changes = #{} :: map(),
    %% In an ordered_set, the IDs of the changed keys that are still ahead. Otherwise, those of all visited keys.
    keys = [] :: [term()]
}).
-opaque cursor() :: #mnesia_select{}.
-type chunk() :: {list(), cursor()} | '$end_of_table'.

-spec select(mnemon_activity:mode(), atom(), ets:match_spec(), pos_integer(), next | prev) -> chunk().
select(Mode, Tab, Spec, Limit, Wanted) when is_integer(Limit), Limit > 0 ->
    #{type := Type} = Def = mnemon_table:lookup(Tab),
    Direction = case Type of ordered_set -> Wanted; _ -> next end,
    Cursor = #mnesia_select{definition = Def, activity = activity(Mode), spec = Spec, limit = Limit,
                            paging = {Direction, min(Limit, ?PAGE_KEYS)}},
    Changes = fun() -> case Mode of dirty -> #{}; transaction -> mnemon_writes:changes(Def) end end,
    case mnemon_search:plan(Def, Spec) of
        scan when Mode =:= dirty ->
            next(Cursor#mnesia_select{source = {mirror, start}});
        scan ->
            Ahead = [Id || Type =:= ordered_set, Id <- towards(Direction, lists:sort(maps:keys(Changes())))],
            next(Cursor#mnesia_select{changes = Changes(), keys = Ahead});
        {index, _, _} when Direction =:= next ->
            next(Cursor#mnesia_select{source = index, changes = Changes(), paging = {next, ?PAGE_KEYS}});
        _ ->
            next(Cursor#mnesia_select{from = done, results = towards(Direction, mnemon_search:select(Mode, Tab, Spec))})
    end;
select(_Mode, Tab, Spec, Limit, _Direction) ->
    mnemon:abort({badarg, [Tab, Spec, Limit]}).

towards(next, Ascending) -> Ascending;
towards(prev, Ascending) -> lists:reverse(Ascending).

-spec continue(mnemon_activity:mode(), cursor() | '$end_of_table') -> chunk().
continue(_Mode, '$end_of_table') ->
    '$end_of_table';
continue(dirty, #mnesia_select{} = Cursor) ->
    next(Cursor#mnesia_select{activity = dirty});
continue(transaction, #mnesia_select{activity = Activity} = Cursor) ->
    Activity =:= activity(transaction) orelse mnemon:abort(wrong_transaction),
    next(Cursor);
continue(_Mode, Other) ->
    mnemon:abort({badarg, Other}).

activity(dirty) -> dirty;
activity(transaction) -> mnemon_attempt:id().

-spec fold(mnemon_activity:mode(), fun((tuple(), Acc) -> Acc), Acc, atom(), next | prev) -> Acc.
fold(dirty, Fun, Acc, Tab, Direction) ->
    case mnemon_mirror:read(Tab, fun ets:tab2list/1) of
        {ok, Records} ->
            fold_list(Direction, Fun, Acc, Records);
        none ->
            Cursor = #mnesia_select{definition = mnemon_table:lookup(Tab), activity = dirty, spec = [{'_', [], ['$_']}],
                                    limit = ?PAGE_KEYS, paging = {Direction, ?PAGE_KEYS}},
            fold_chunks(Fun, Acc, next(Cursor))
    end;
fold(transaction, Fun, Initial, Tab, Direction) ->
    Def = mnemon_table:lookup(Tab),
    Written = maps:from_keys(maps:keys(mnemon_writes:changes(Def)), []),
    Rows = lists:keysort(1, maps:to_list(maps:merge(Written, mnemon_records:stored_rows(Def)))),
    %% Fun may change keys that are yet to be visited, so apply the writes as late as possible.
    Visit = fun({Id, Row}, Acc) -> lists:foldl(Fun, Acc, mnemon_records:visible(transaction, Def, Id, Row)) end,
    fold_list(Direction, Visit, Initial, Rows).

fold_list(next, Fun, Acc, List) -> lists:foldl(Fun, Acc, List);
fold_list(prev, Fun, Acc, List) -> lists:foldr(Fun, Acc, List).

fold_chunks(_Fun, Acc, '$end_of_table') -> Acc;
fold_chunks(Fun, Acc, {Records, Cursor}) -> fold_chunks(Fun, lists:foldl(Fun, Acc, Records), next(Cursor)).

next(#mnesia_select{results = Results, limit = Limit, from = From} = Cursor) ->
    Chunk = lists:sublist(Results, Limit),
    if
        Chunk =:= [], From =:= done -> '$end_of_table';
        From =:= done; length(Chunk) =:= Limit; length(Chunk) >= ?PAGE_KEYS ->
            {Chunk, Cursor#mnesia_select{results = lists:nthtail(length(Chunk), Results)}};
        true ->
            Compiled = mnemon_search:compile(map_get(name, Cursor#mnesia_select.definition), Cursor#mnesia_select.spec),
            {Records, Rest} = read_page(Cursor),
            next(Rest#mnesia_select{results = Results ++ ets:match_spec_run(Records, Compiled)})
    end.

read_page(#mnesia_select{seen = First} = Cursor) when is_list(First) ->
    read_page(element(2, unseen(First, Cursor#mnesia_select{seen = #{}})));
read_page(#mnesia_select{source = {mirror, Position}, definition = #{name := Tab, type := Type}} = Cursor) ->
    #mnesia_select{spec = Spec, seen = Seen, paging = {Direction, Count}} = Cursor,
    Whole = [{Head, Guards, ['$_']} || {Head, Guards, _} <- Spec],
    Read = fun
        (Mirror) when Position =:= start, Direction =:= prev -> ets:select_reverse(Mirror, Whole, Count);
        (Mirror) when Position =:= start -> ets:select(Mirror, Whole, Count);
        (Mirror) -> map_size(Seen) * ?MIRROR_PARTS =< ets:info(Mirror, size) andalso ets:select(Position)
    end,
    case {mnemon_mirror:read(Tab, Read), Type} of
        {{ok, {Records, Next}}, ordered_set} ->
            {Records, Cursor#mnesia_select{source = {mirror, Next}, from = [element(2, lists:last(Records))]}};
        {{ok, {Records, Next}}, _} when Position =:= start ->
            {Records, Cursor#mnesia_select{source = {mirror, Next}, seen = Records}};
        {{ok, {Records, Next}}, _} -> unseen(Records, Cursor#mnesia_select{source = {mirror, Next}});
        {{ok, '$end_of_table'}, ordered_set} -> {[], Cursor#mnesia_select{from = done}};
        {none, _} when Type =:= ordered_set; Position =:= start -> read_page(Cursor#mnesia_select{source = pages});
        _ -> unseen(mnemon_search:select(dirty, Tab, Whole), Cursor#mnesia_select{from = done})
    end;
%% A search of an index cannot be resumed, so each starts over with a higher limit.
read_page(#mnesia_select{source = index, definition = #{type := Type} = Def, paging = {_, Count}} = Cursor) ->
    Stored = stored(Cursor, fun(Filter) -> {exact_select, Filter, Count} end),
    {From, Last} = case length(Stored) < Count of true -> {done, []}; false -> {[], lists:last(Stored)} end,
    IsDue = fun(Id) -> From =:= done orelse Type =:= ordered_set andalso Id =< element(2, Last) end,
    Written = maps:from_keys(lists:filter(IsDue, maps:keys(Cursor#mnesia_select.changes)), []),
    Records = changed(maps:merge(Written, mnemon_records:by_key(Def, Stored)), Cursor),
    unseen(Records, Cursor#mnesia_select{from = From, paging = {next, 4 * Count}});
read_page(#mnesia_select{activity = Activity, paging = {Direction, Count}, from = From} = Cursor) ->
    Verb = case Activity of dirty -> page; _ -> partial_page end,
    Stored = stored(Cursor, fun(Filter) -> {Verb, Direction, From, Count, Filter} end),
    To = case Stored of [] -> done; _ -> [element(2, lists:last(Stored))] end,
    merge(Stored, Cursor#mnesia_select{from = To, paging = {Direction, min(4 * Count, ?PAGE_KEYS)}}).

stored(#mnesia_select{definition = Def, activity = Activity, spec = Spec}, Request) ->
    mnemon_search:filtered(case Activity of dirty -> dirty; _ -> transaction end, Def, Spec, Request).

unseen(Records, #mnesia_select{definition = #{type := Type}, seen = Seen} = Cursor) ->
    Id = fun(Record) -> case Type of bag -> Record; _ -> element(2, Record) end end,
    New = [Record || Record <- Records, not is_map_key(Id(Record), Seen)],
    Added = maps:from_keys([Id(Record) || Cursor#mnesia_select.from =/= done, Record <- New], []),
    {New, Cursor#mnesia_select{seen = maps:merge(Seen, Added)}}.

merge(Stored, #mnesia_select{activity = dirty} = Cursor) ->
    {Stored, Cursor};
merge(Stored, #mnesia_select{definition = #{type := ordered_set} = Def, from = To, keys = Written} = Cursor) ->
    {Direction, _} = Cursor#mnesia_select.paging,
    IsDue = fun(Id) -> To =:= done orelse case Direction of next -> [Id] =< To; prev -> [Id] >= To end end,
    {Due, Later} = lists:splitwith(IsDue, Written),
    Rows = maps:merge(maps:from_keys(Due, []), mnemon_records:by_key(Def, Stored)),
    {towards(Direction, changed(Rows, Cursor)), Cursor#mnesia_select{keys = Later}};
merge([], #mnesia_select{definition = Def, spec = Spec, changes = Changes, keys = Reached} = Cursor) ->
    Stored = mnemon_records:by_key(Def, mnemon_search:superset(transaction, Def, Spec)),
    {changed(maps:without(Reached, maps:merge(maps:from_keys(maps:keys(Changes), []), Stored)), Cursor), Cursor};
merge(Stored, #mnesia_select{definition = Def, keys = Reached} = Cursor) ->
    Rows = mnemon_records:by_key(Def, Stored),
    {changed(Rows, Cursor), Cursor#mnesia_select{keys = maps:keys(Rows) ++ Reached}}.

changed(Rows, #mnesia_select{definition = #{type := Type}, changes = Changes}) ->
    [Record || {Id, Row} <- lists:keysort(1, maps:to_list(Rows)),
               Record <- mnemon_writes:replay({Type, maps:get(Id, Changes, [])}, Row)].
