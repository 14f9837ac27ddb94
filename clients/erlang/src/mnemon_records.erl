%% Reads and writes by key, in a transaction or dirty.
-module(mnemon_records).

-export([read/3, change/3, update_counter/3, stored/3, stored_rows/1, visible/4, by_key/2]).

-type mode() :: mnemon_activity:mode().
-type definition() :: mnemon_table:definition().

-spec read(mode(), atom(), term()) -> [tuple()].
read(Mode, Tab, Key) ->
    #{type := Type} = Def = mnemon_table:lookup(Tab),
    case Mode =:= transaction andalso mnemon_writes:changes(Def, Key) of
        [{delete, _}] -> [];
        [{write, Record}] when Type =/= bag -> [Record];
        _ -> visible(Mode, Def, Key, stored(Mode, Def, {read, Key}))
    end.

%% The result of a read request, without the transaction's writes.
-spec stored(mode(), definition(), tuple()) -> [tuple()].
stored(Mode, #{name := Tab} = Def, Request) ->
    Reply = case Mode of
        transaction -> mnemon_attempt:read(Tab, Request);
        dirty -> mnemon_rpc:call(read, erlang:insert_element(2, Request, Tab))
    end,
    mnemon_table:from_wire(Def, mnemon_rpc:value(Tab, Reply)).

%% Reads all stored records in a transaction, by key ID.
-spec stored_rows(definition()) -> #{term() => [tuple()]}.
stored_rows(#{arity := Arity} = Def) ->
    by_key(Def, stored(transaction, Def, {match_object, erlang:make_tuple(Arity, '_')})).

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
        transaction ->
            mnemon_writes:add(Def, Change);
        dirty ->
            mnemon_attempt:record_dirty_write(Tab),
            Request = erlang:insert_element(2, mnemon_table:to_wire(Def, Change), Tab),
            mnemon_rpc:value(Tab, mnemon_rpc:call(write, Request))
    end.

%% Mnesia's counters stop at zero and have no maximum, unlike the node's. Those cases use a transaction.
-spec update_counter(atom(), term(), integer()) -> integer().
update_counter(Tab, Key, Increment) ->
    HasCounters = fun(#{type := Type, arity := Arity}) -> Type =/= bag andalso Arity =:= 3 end,
    #{record_name := Name} = mnemon_table:require(Tab, HasCounters, {combine_error, Tab, update_counter}),
    mnemon_attempt:record_dirty_write(Tab),
    Update = fun() ->
        Sum = max(0, Increment + lists:sum([N || {_, _, N} <- read(transaction, Tab, Key), is_integer(N)])),
        change(transaction, Tab, {write, {Name, Key, Sum}}),
        Sum
    end,
    case Increment bsr 63 =:= 0 andalso mnemon_rpc:call(write, {update_counter, Tab, Key, Increment}) of
        false -> mnemon_activity:separately(Update);
        {error, {Reason, _}} when Reason =:= overflow; Reason =:= refused -> mnemon_activity:separately(Update);
        Reply -> mnemon_rpc:value(Tab, Reply)
    end.
