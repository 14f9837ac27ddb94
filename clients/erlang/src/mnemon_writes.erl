%% The uncommitted writes of the calling process's transaction.
-module(mnemon_writes).

-export([start/0, finish/0, add/2, savepoint/0, roll_back/1, steps/0, keys/0, key/1]).
-export([changes/1, changes/2, candidates/3, replay/2, neighbour/4, skipped/2, skip/3]).
-export_type([change/0, savepoint/0]).

-type change() :: {write | delete_object, tuple()} | {delete, term()}.
-type definition() :: mnemon_table:definition().

-record(table, {
    definition :: definition(),
    %% The changes of each key ID, newest first.
    changes = #{} :: #{term() => [change()]},
    %% The IDs of the keys that were written with a value at an indexed position.
    indexed = #{} :: #{{pos_integer(), term()} => #{term() => []}},
    %% Shortcuts over runs of deleted keys, which keep a loop of first and delete linear.
    skips = #{} :: map()
}).
-record(writes, {
    tables = #{} :: #{atom() => #table{}},
    log = [] :: [{definition(), term()}],
    count = 0 :: non_neg_integer(),
    %% For each traversed table, an ordered superset of the keys that neighbour/4 can return.
    orders = #{} :: #{atom() => ets:table()}
}).
-opaque savepoint() :: #writes{}.

-spec start() -> ok.
start() -> store(#writes{}).

-spec finish() -> ok.
finish() -> lists:foreach(fun ets:delete/1, maps:values((erase(?MODULE))#writes.orders)).

-spec add(definition(), change()) -> ok.
add(#{type := Type} = Def, {Verb, _} = Change) ->
    Id = mnemon_table:key_id(Def, key(Change)),
    #table{changes = Changes, indexed = Indexed, skips = Skips} = Table = table(Def),
    Earlier = maps:get(Id, Changes, []),
    New = if
        Verb =:= delete; Verb =:= write, Type =/= bag -> [Change];
        true -> [Change | Earlier]
    end,
    ValidSkips = case Earlier of
        [{Last, _} | _] when Verb =:= write, Last =/= write -> #{};
        _ -> Skips
    end,
    store(Def, Table#table{changes = Changes#{Id => New}, indexed = index(Def, Id, Change, Indexed),
                           skips = ValidSkips}),
    add_to_order({Def, Id}),
    #writes{log = Log, count = Count} = Writes = get(?MODULE),
    store(Writes#writes{log = [{Def, Id} | Log], count = Count + 1}).

-spec savepoint() -> savepoint().
savepoint() -> #writes{} = get(?MODULE).

-spec roll_back(savepoint()) -> ok.
roll_back(#writes{count = Kept} = Savepoint) ->
    #writes{log = Log, count = Count, orders = Orders} = get(?MODULE),
    lists:foreach(fun add_to_order/1, lists:sublist(Log, Count - Kept)),
    store(Savepoint#writes{orders = Orders}).

%% The write steps of the commit.
-spec steps() -> [{atom(), change()}].
steps() ->
    [{Wire, mnemon_table:to_wire(Def, Change)}
     || #table{definition = #{wire := Wire} = Def, changes = Changes} <- maps:values((get(?MODULE))#writes.tables),
        OfKey <- maps:values(Changes),
        Change <- lists:reverse(OfKey)].

%% The IDs of the written keys, by table.
-spec keys() -> [{atom(), [term()]}].
keys() ->
    [{Tab, maps:keys(Changes)}
     || {Tab, #table{changes = Changes}} <- maps:to_list((get(?MODULE))#writes.tables), map_size(Changes) > 0].

-spec changes(definition()) -> #{term() => [change()]}.
changes(Def) -> (table(Def))#table.changes.

-spec changes(definition(), term()) -> [change()].
changes(Def, Key) -> maps:get(mnemon_table:key_id(Def, Key), changes(Def), []).

%% The IDs of the written keys that may have this value at an indexed position.
-spec candidates(definition(), pos_integer(), term()) -> [term()].
candidates(Def, Pos, Value) ->
    #table{definition = #{index := Positions}, indexed = Indexed, changes = Changes} = table(Def),
    case lists:member(Pos, Positions) of
        true -> maps:keys(maps:get({Pos, Value}, Indexed, #{}));
        false -> maps:keys(Changes)
    end.

%% Applies the changes of a key to its stored records, or to a subset of them.
-spec replay({mnemon:table_type(), [change()]}, [tuple()]) -> [tuple()].
replay({_Type, []}, Stored) ->
    Stored;
replay({Type, Changes}, Stored) ->
    Apply = fun
        ({delete, _}, _) -> [];
        ({delete_object, Record}, Records) -> [Other || Other <- Records, Other =/= Record];
        ({write, Record}, Records) when Type =:= bag -> [Record | Records];
        ({write, Record}, _) -> [Record]
    end,
    lists:uniq(lists:reverse(lists:foldr(Apply, lists:reverse(Stored), Changes))).

%% The first non-empty result of Visit for the written keys after From. A key with an empty result
%% is not visited again until it changes.
-spec neighbour(definition(), next | prev, [term()], fun((term()) -> [term()])) -> [term()].
neighbour(Def, Direction, From, Visit) ->
    Order = order(Def),
    Found = case {Direction, From} of
        {next, []} -> ets:first(Order);
        {prev, []} -> ets:last(Order);
        {_, [Key]} -> ets:Direction(Order, sort_key(Def, Key))
    end,
    case [Visit(Id) || {_, Id} <- ets:lookup(Order, Found)] of
        [[]] ->
            ets:delete(Order, Found),
            neighbour(Def, Direction, From, Visit);
        Visited ->
            lists:append(Visited)
    end.

%% The end of the run of deleted keys that is known to follow From.
-spec skipped(definition(), {next | prev, [term()]}) -> [term()].
skipped(Def, {_, From} = Start) -> maps:get(Start, (table(Def))#table.skips, From).

-spec skip(definition(), {next | prev, [term()]}, [term()]) -> ok.
skip(Def, Start, To) ->
    #table{skips = Skips} = Table = table(Def),
    store(Def, Table#table{skips = Skips#{Start => To}}).

-spec key(change()) -> term().
key({delete, Key}) -> Key;
key({_, Record}) -> element(2, Record).

index(#{index := Positions}, Id, {write, Record}, Indexed) ->
    Add = fun(Entry, Acc) -> Acc#{Entry => (maps:get(Entry, Acc, #{}))#{Id => []}} end,
    lists:foldl(Add, Indexed, [{Pos, element(Pos, Record)} || Pos <- Positions]);
index(_Def, _Id, _Change, Indexed) ->
    Indexed.

order(#{name := Tab} = Def) ->
    case get(?MODULE) of
        #writes{orders = #{Tab := Order}} ->
            Order;
        #writes{orders = Orders} = Writes ->
            Order = ets:new(?MODULE, [ordered_set, private]),
            ets:insert(Order, [{sort_key(Def, Id), Id} || Id <- maps:keys(changes(Def))]),
            store(Writes#writes{orders = Orders#{Tab => Order}}),
            Order
    end.

add_to_order({#{name := Tab} = Def, Id}) ->
    case get(?MODULE) of
        #writes{orders = #{Tab := Order}} -> ets:insert(Order, {sort_key(Def, Id), Id});
        _ -> true
    end.

%% Map keys are compared exactly, so 1 and 1.0 stay distinct in a set or bag.
sort_key(#{type := ordered_set}, Key) -> {Key};
sort_key(_Def, Key) -> #{Key => []}.

table(#{name := Tab} = Def) -> maps:get(Tab, (get(?MODULE))#writes.tables, #table{definition = Def}).

store(#{name := Tab}, Table) ->
    #writes{tables = Tables} = Writes = get(?MODULE),
    store(Writes#writes{tables = Tables#{Tab => Table}}).

store(Writes) ->
    put(?MODULE, Writes),
    ok.
