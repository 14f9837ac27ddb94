%% Reads and writes by key, in a transaction or dirty.
-module(mnemon_records).

-export([read/3, read_many/3, change/3, update_counter/3]).
-export([stored/3, stored_rows/1, stored_with/3, visible/4, by_key/2]).

-type mode() :: mnemon_activity:mode().
-type definition() :: mnemon_table:definition().

-define(PAUSE_MS, 20).

-spec read(mode(), atom(), term()) -> [tuple()].
read(dirty, Tab, Key) ->
    case mnemon_mirror:lookup(Tab, Key) of
        none -> stored(dirty, mnemon_table:lookup(Tab), {read, Key});
        Records -> Records
    end;
read(transaction, Tab, Key) ->
    #{type := Type} = Def = mnemon_table:lookup(Tab),
    case mnemon_writes:changes(Def, Key) of
        [{delete, _}] -> [];
        [{write, Record}] when Type =/= bag -> [Record];
        _ -> visible(transaction, Def, Key, stored_row(Def, Key))
    end.

%% The records of each key ID, with one request.
-spec read_many(mode(), definition(), [term()]) -> [[tuple()]].
read_many(Mode, #{name := Tab}, [Id]) ->
    [read(Mode, Tab, Id)];
read_many(Mode, Def, Ids) ->
    Rows = by_key(Def, stored(Mode, Def, {read_many, Ids})),
    [visible(Mode, Def, Id, maps:get(Id, Rows, [])) || Id <- Ids].

%% The result of a read request, without the transaction's writes. A dirty page of large records has fewer keys.
-spec stored(mode(), definition(), tuple()) -> [tuple()].
stored(Mode, #{name := Tab, wire := Wire} = Def, Request) ->
    Reply = case Mode of
        transaction -> mnemon_attempt:read(Wire, Request);
        dirty -> mnemon_rpc:call(read, erlang:insert_element(2, Request, Wire))
    end,
    case {Mode, Request, Reply} of
        {dirty, {read_many, [_, _ | _] = Keys}, {error, {too_large, _}}} ->
            {First, Second} = lists:split(length(Keys) div 2, Keys),
            stored(dirty, Def, {read_many, First}) ++ stored(dirty, Def, {read_many, Second});
        {dirty, _, {error, {too_large, _}}} when element(1, Request) =:= page, element(4, Request) > 1 ->
            stored(dirty, Def, setelement(4, Request, element(4, Request) div 2));
        _ ->
            Records = mnemon_table:from_wire(Def, mnemon_rpc:value(Tab, Reply)),
            mnemon_mirror:catch_up(Def, Request, Records),
            Records
    end.

%% Reads all stored records in a transaction, by key ID. Its later reads of the table need no request.
-spec stored_rows(definition()) -> #{term() => [tuple()]}.
stored_rows(#{wire := Wire, arity := Arity} = Def) ->
    Read = fun() -> by_key(Def, stored(transaction, Def, {match_object, erlang:make_tuple(Arity, '_')})) end,
    cached(Wire, rows, Read).

stored_row(#{wire := Wire} = Def, Key) ->
    case mnemon_attempt:recall(Wire, rows) of
        {ok, Rows} -> maps:get(mnemon_table:key_id(Def, Key), Rows, []);
        error -> stored(transaction, Def, {read, Key})
    end.

%% A superset of the stored records that have a value at an indexed position.
-spec stored_with(mode(), definition(), {pos_integer(), term()}) -> [tuple()].
stored_with(Mode, #{name := Tab, wire := Wire} = Def, {Pos, Value}) ->
    case {Mode, Mode =:= transaction andalso mnemon_attempt:recall(Wire, rows)} of
        {transaction, {ok, Rows}} ->
            Group = fun() -> maps:groups_from_list(fun(R) -> element(Pos, R) end, lists:append(maps:values(Rows))) end,
            maps:get(Value, cached(Wire, {rows, Pos}, Group), []);
        _ ->
            case Mode =:= dirty andalso mnemon_mirror:index_read(Tab, Pos, Value) of
                {ok, Records} -> Records;
                _ -> stored(Mode, Def, {index_read, mnemon_table:attribute(Def, Pos), Value})
            end
    end.

cached(Wire, Name, Compute) ->
    case mnemon_attempt:recall(Wire, Name) of
        {ok, Value} ->
            Value;
        error ->
            Value = Compute(),
            mnemon_attempt:remember(Wire, Name, Value),
            Value
    end.

%% The records of a key after the transaction's writes.
-spec visible(mode(), definition(), term(), [tuple()]) -> [tuple()].
visible(dirty, _Def, _Key, Stored) ->
    Stored;
visible(transaction, #{type := Type} = Def, Key, Stored) ->
    mnemon_writes:replay({Type, mnemon_writes:changes(Def, Key)}, Stored).

%% Groups records by key ID.
-spec by_key(definition(), [tuple()]) -> #{term() => [tuple()]}.
by_key(Def, Records) ->
    maps:groups_from_list(fun(Record) -> mnemon_table:key_id(Def, element(2, Record)) end, Records).

-spec change(mode(), atom(), mnemon_writes:change()) -> ok.
change(Mode, Tab, {Verb, Subject} = Change) ->
    Verb =:= delete_object andalso not mnemon_search:is_ground(Subject) andalso
        mnemon:abort({bad_type, Tab, Subject}),
    _ = mnemon_table:require(Tab, fun(#{access_mode := Access}) -> Access =:= read_write end, {no_exists, Tab}),
    IsValid = fun(Def) -> Verb =:= delete orelse mnemon_table:fits(Def, Subject) end,
    Def = mnemon_table:require(Tab, IsValid, {bad_type, Subject}),
    case Mode of
        transaction -> mnemon_writes:add(Def, Change);
        dirty -> mnemon_rpc:value(Tab, send(Def, mnemon_writes:key(Change), mnemon_table:to_wire(Def, Change)))
    end.

%% A node without a cluster refuses writes while it transforms the table.
send(#{name := Tab, wire := Wire} = Def, Key, Request) ->
    mnemon_attempt:record_dirty_write(Wire),
    case mnemon_rpc:call(write, erlang:insert_element(2, Request, Wire)) of
        {error, {transforming, _}} ->
            timer:sleep(?PAUSE_MS),
            send(Def, Key, Request);
        Reply ->
            mnemon_mirror:refresh(Tab, [Key]),
            Reply
    end.

%% Mnesia's counters stop at zero and have no maximum, unlike the node's. Those cases use a transaction.
-spec update_counter(atom(), term(), integer()) -> integer().
update_counter(Tab, Key, Increment) when is_integer(Increment) ->
    HasCounters = fun(#{type := Type, arity := Arity}) -> Type =/= bag andalso Arity =:= 3 end,
    Def = mnemon_table:require(Tab, HasCounters, {combine_error, Tab, update_counter}),
    #{record_name := Name, wire := Wire} = Def,
    mnemon_attempt:record_dirty_write(Wire),
    Update = fun() ->
        Sum = max(0, Increment + lists:sum([N || {_, _, N} <- read(transaction, Tab, Key), is_integer(N)])),
        change(transaction, Tab, {write, {Name, Key, Sum}}),
        Sum
    end,
    case Increment bsr 63 =:= 0 andalso send(Def, Key, {update_counter, Key, Increment}) of
        false -> mnemon_activity:separately(Update);
        {error, {Reason, _}} when Reason =:= overflow; Reason =:= refused -> mnemon_activity:separately(Update);
        Reply -> mnemon_rpc:value(Tab, Reply)
    end;
update_counter(Tab, _Key, Increment) ->
    mnemon:abort({bad_type, Tab, Increment}).
