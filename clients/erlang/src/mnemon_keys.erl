%% Key traversal: first, last, next and prev. A position is [Key], or [] at either end of the table.
%%
%% In a set or bag, the keys that a transaction has added follow all stored keys.
-module(mnemon_keys).

-export([step/4]).

-define(FIRST_PAGE_KEYS, 4).
-define(PAGE_KEYS, 256).

-spec step(mnemon_activity:mode(), atom(), next | prev, [term()]) -> term().
step(Mode, Tab, Direction, From) ->
    case neighbour(Mode, mnemon_table:lookup(Tab), Direction, From) of
        [Key | _] -> Key;
        [] -> '$end_of_table'
    end.

%% The mirror of a set or bag has another order than the cluster, and may become outdated between two steps.
neighbour(dirty, #{name := Tab, wire := Wire, type := Type}, Direction, From) ->
    Verb = case {Direction, From} of {next, []} -> first; {prev, []} -> last; _ -> Direction end,
    case Type =:= ordered_set andalso mnemon_mirror:read(Tab, fun(Mirror) -> apply(ets, Verb, [Mirror | From]) end) of
        {ok, Key} -> [Key];
        _ -> [mnemon_rpc:value(Tab, mnemon_rpc:call(read, list_to_tuple([Verb, Wire | From])))]
    end;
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

row_after(#{wire := Wire} = Def, Direction, From) ->
    mnemon_attempt:recall(Wire, {Direction, From}) =:= error andalso read_ahead(Def, Direction, From),
    element(2, mnemon_attempt:recall(Wire, {Direction, From})).

read_ahead(#{wire := Wire, type := ordered_set} = Def, Direction, From) ->
    Count = page_keys(Wire),
    Page = mnemon_records:stored(transaction, Def, {page, Direction, From, Count}),
    remember(Wire, Direction, From, [[Record] || Record <- Page] ++ [[] || length(Page) < Count]);
read_ahead(#{name := Tab, wire := Wire} = Def, next, From) ->
    IsMissing = fun(Key) -> mnemon_records:stored(transaction, Def, {read, Key}) =:= [] end,
    lists:any(IsMissing, From) andalso mnemon:abort({badarg, [Tab | From]}),
    Rows = case mnemon_records:stored(transaction, Def, {partial_page, next, From, page_keys(Wire)}) of
        [] -> missed(Def, [], From, []) ++ [[]];
        Page -> rows(Def, Page)
    end,
    remember(Wire, next, From, Rows).

%% Pages start small, because every key that is read can cause a conflict.
page_keys(Wire) ->
    Count = case mnemon_attempt:recall(Wire, page_keys) of
        {ok, Last} -> min(4 * Last, ?PAGE_KEYS);
        error -> ?FIRST_PAGE_KEYS
    end,
    mnemon_attempt:remember(Wire, page_keys, Count),
    Count.

%% A commit validates only the keys on the pages of a set or bag. So before a traversal from the start ends, it
%% reads all keys, and returns the rows of those that it has not reached.
missed(#{name := Tab, wire := Wire} = Def, Last, Last, Reached) ->
    case mnemon_rpc:value(Tab, mnemon_attempt:read(Wire, all_keys)) -- Reached of
        [] -> [];
        Keys -> rows(Def, mnemon_records:stored(transaction, Def, {read_many, Keys}))
    end;
missed(#{wire := Wire} = Def, Position, Last, Reached) ->
    case mnemon_attempt:recall(Wire, {next, Position}) of
        {ok, [Record | _]} -> missed(Def, [element(2, Record)], Last, [element(2, Record) | Reached]);
        _ -> []
    end.

rows(Def, Records) ->
    ByKey = mnemon_records:by_key(Def, Records),
    [map_get(Key, ByKey) || Key <- lists:uniq([element(2, Record) || Record <- Records])].

%% Caches each row as the successor of the row before it. An empty row marks the end of the table.
remember(_Wire, _Direction, _From, []) ->
    ok;
remember(Wire, Direction, From, [[]]) ->
    mnemon_attempt:remember(Wire, {Direction, From}, []);
remember(Wire, Direction, From, [[Record | _] = Row | Rows]) ->
    mnemon_attempt:remember(Wire, {Direction, From}, Row),
    mnemon_attempt:remember(Wire, {read, element(2, Record)}, Row),
    remember(Wire, Direction, [element(2, Record)], Rows).

visible(#{name := Tab}, Key) -> [element(2, Record) || Record <- mnemon_records:read(transaction, Tab, Key)].

is_added(Def, Key) ->
    mnemon_writes:changes(Def, Key) =/= [] andalso mnemon_records:stored(transaction, Def, {read, Key}) =:= [].
