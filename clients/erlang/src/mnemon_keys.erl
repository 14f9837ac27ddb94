%% Key traversal: first, last, next and prev. A position is [Key], or [] at either end of the table.
%%
%% In a set or bag, the keys that a transaction has added follow all stored keys.
-module(mnemon_keys).

-export([step/4]).

-define(PAGE_KEYS, 256).

-spec step(mnemon_activity:mode(), atom(), next | prev, [term()]) -> term().
step(Mode, Tab, Direction, From) ->
    case neighbour(Mode, mnemon_table:lookup(Tab), Direction, From) of
        [Key | _] -> Key;
        [] -> '$end_of_table'
    end.

neighbour(dirty, #{name := Tab}, Direction, From) ->
    Request = case {Direction, From} of
        {next, []} -> {first, Tab};
        {prev, []} -> {last, Tab};
        {_, [Key]} -> {Direction, Tab, Key}
    end,
    [mnemon_rpc:value(Tab, mnemon_rpc:call(read, Request))];
neighbour(transaction, #{type := ordered_set} = Def, Direction, From) ->
    Written = mnemon_writes:neighbour(Def, Direction, From, fun(Key) -> visible(Def, Key) end),
    Keys = lists:sort(Written ++ stored(Def, {Direction, From})),
    case Direction of next -> Keys; prev -> lists:reverse(Keys) end;
neighbour(transaction, Def, _Direction, From) ->
    Added = fun(Key) -> [Found || is_added(Def, Key), Found <- visible(Def, Key)] end,
    case lists:any(fun(Key) -> is_added(Def, Key) end, From) orelse stored(Def, {next, From}) of
        true -> mnemon_writes:neighbour(Def, next, From, Added);
        [] -> mnemon_writes:neighbour(Def, next, [], Added);
        Keys -> Keys
    end.

%% The next stored key that the transaction has not deleted.
stored(Def, {Direction, _} = Start) ->
    case row_after(Def, Direction, mnemon_writes:skipped(Def, Start)) of
        [] ->
            [];
        [Record | _] ->
            Key = element(2, Record),
            case visible(Def, Key) of
                [] ->
                    mnemon_writes:skip(Def, Start, [Key]),
                    stored(Def, Start);
                Keys ->
                    Keys
            end
    end.

row_after(#{name := Tab} = Def, Direction, From) ->
    mnemon_attempt:recall(Tab, {Direction, From}) =:= error andalso read_ahead(Def, Direction, From),
    case mnemon_attempt:recall(Tab, {Direction, From}) of
        {ok, Row} -> Row;
        error -> mnemon:abort({badarg, [Tab | From]})
    end.

%% A commit cannot validate a partial scan of a set or bag, so those are read whole.
read_ahead(#{name := Tab, type := ordered_set} = Def, Direction, From) ->
    Page = mnemon_records:stored(transaction, Def, {page, Direction, From, ?PAGE_KEYS}),
    remember(Tab, Direction, From, [[Record] || Record <- Page] ++ [[] || length(Page) < ?PAGE_KEYS]);
read_ahead(#{name := Tab} = Def, Direction, _From) ->
    remember(Tab, Direction, [], maps:values(mnemon_records:stored_rows(Def)) ++ [[]]).

%% Caches each row as the successor of the row before it. An empty row marks the end of the table.
remember(_Tab, _Direction, _From, []) ->
    ok;
remember(Tab, Direction, From, [[]]) ->
    mnemon_attempt:remember(Tab, {Direction, From}, []);
remember(Tab, Direction, From, [[Record | _] = Row | Rows]) ->
    mnemon_attempt:remember(Tab, {Direction, From}, Row),
    mnemon_attempt:remember(Tab, {read, element(2, Record)}, Row),
    remember(Tab, Direction, [element(2, Record)], Rows).

visible(#{name := Tab}, Key) -> [element(2, Record) || Record <- mnemon_records:read(transaction, Tab, Key)].

is_added(Def, Key) ->
    mnemon_writes:changes(Def, Key) =/= [] andalso mnemon_records:stored(transaction, Def, {read, Key}) =:= [].
