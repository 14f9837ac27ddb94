%% Searches by pattern, match specification and index.
%%
%% The node returns a superset of the matching records. The client applies the transaction's writes
%% to them, and runs the match specification on the result.
-module(mnemon_search).

-export([select/3, match_object/3, all_keys/2, index_read/4, index_match_object/4, index_lookup/4]).
-export([plan/2, compile/2, is_ground/1]).

-type mode() :: mnemon_activity:mode().

-spec select(mode(), atom(), ets:match_spec()) -> list().
select(_Mode, _Tab, []) ->
    [];
select(Mode, Tab, Spec) ->
    Def = mnemon_table:lookup(Tab),
    Compiled = compile(Tab, Spec),
    Records = case plan(Def, Spec) of
        {keys, Keys} -> [Record || Key <- Keys, Record <- mnemon_records:read(Mode, Tab, Key)];
        Plan -> merge(Mode, Def, Plan, superset(Mode, Def, Spec))
    end,
    ets:match_spec_run(Records, Compiled).

-spec match_object(mode(), atom(), term()) -> [tuple()].
match_object(Mode, Tab, Pattern) when tuple_size(Pattern) > 2 -> select(Mode, Tab, [{Pattern, [], ['$_']}]);
match_object(_Mode, Tab, Pattern) -> mnemon:abort({bad_type, Tab, Pattern}).

-spec all_keys(mode(), atom()) -> list().
all_keys(dirty, Tab) ->
    _ = mnemon_table:lookup(Tab),
    mnemon_rpc:value(Tab, mnemon_rpc:call(read, {all_keys, Tab}));
all_keys(transaction, Tab) ->
    lists:uniq(select(transaction, Tab, [{'$1', [], [{element, 2, '$1'}]}])).

-spec index_read(mode(), atom(), term(), mnemon:attribute()) -> [tuple()].
index_read(Mode, Tab, Value, Attribute) ->
    is_ground(Value) orelse mnemon:abort({bad_type, Tab, Attribute, Value}),
    index_lookup(Mode, Tab, Value, mnemon_table:position(mnemon_table:lookup(Tab), Attribute)).

-spec index_lookup(mode(), atom(), term(), integer()) -> [tuple()].
index_lookup(Mode, Tab, Value, Pos) ->
    Def = indexed(Tab, Pos),
    Stored = mnemon_records:stored(Mode, Def, {index_read, mnemon_table:attribute(Def, Pos), Value}),
    [Record || Record <- merge(Mode, Def, {index, Pos, Value}, Stored), element(Pos, Record) =:= Value].

-spec index_match_object(mode(), atom(), tuple(), mnemon:attribute()) -> [tuple()].
index_match_object(Mode, Tab, Pattern, Attribute) ->
    _ = indexed(Tab, mnemon_table:position(mnemon_table:lookup(Tab), Attribute)),
    match_object(Mode, Tab, Pattern).

-spec compile(atom(), ets:match_spec()) -> ets:comp_match_spec().
compile(Tab, Spec) ->
    try ets:match_spec_compile(Spec) catch error:badarg -> mnemon:abort({badarg, [Tab, Spec]}) end.

%% How to find the records that a valid specification can match.
-spec plan(mnemon_table:definition(), ets:match_spec()) -> {keys, list()} | {index, integer(), term()} | scan.
plan(#{index := Positions} = Def, Spec) ->
    Keys = [mnemon_table:key_id(Def, Key) || {Head, _, _} <- Spec, Key <- bound(2, Head)],
    Indexes = [{index, Pos, Value} || [{Head, _, _}] <- [Spec], Pos <- Positions, Value <- bound(Pos, Head)],
    case length(Keys) =:= length(Spec) of
        true -> {keys, lists:sort(lists:uniq(Keys))};
        false -> hd(Indexes ++ [scan])
    end.

%% A map in a pattern also matches larger maps.
bound(Pos, Head) when tuple_size(Head) >= Pos ->
    [Value || Value <- [element(Pos, Head)], is_ground(Value), not contains(fun is_map/1, Value)];
bound(_Pos, _Head) ->
    [].

%% Whether a term has no pattern variables outside of maps.
-spec is_ground(term()) -> boolean().
is_ground(Term) -> not contains(fun is_variable/1, Term).

is_variable(Term) ->
    case is_atom(Term) andalso atom_to_list(Term) of
        "_" -> true;
        [$$ | [_ | _] = Digits] -> lists:all(fun(Char) -> Char >= $0 andalso Char =< $9 end, Digits);
        _ -> false
    end.

contains(Test, [Head | Tail]) -> contains(Test, Head) orelse contains(Test, Tail);
contains(Test, Tuple) when is_tuple(Tuple) -> contains(Test, tuple_to_list(Tuple));
contains(Test, Term) -> Test(Term).

indexed(Tab, Pos) ->
    HasIndex = fun(#{index := Positions}) -> lists:member(Pos, Positions) end,
    mnemon_table:require(Tab, HasIndex, {no_exist, Tab, {index, Pos}}).

superset(Mode, Def, Spec) ->
    try
        mnemon_records:stored(Mode, Def, {exact_select, [filter(Def, Clause) || Clause <- Spec]})
    catch
        exit:{aborted, {bad_query, _}} -> mnemon_records:stored(Mode, Def, {exact_select, [everything(Def)]})
    end.

%% Omits the conditions that may depend on the record name or on the calling process.
filter(#{name := Tab, record_name := Name}, {Head, Guards, _}) when
    element(1, Head) =:= Name; element(1, Head) =:= '_'
->
    IsLocal = fun(Term) -> is_map(Term) orelse lists:member(Term, ['$_', self, node]) end,
    {setelement(1, Head, Tab), [Guard || Guard <- Guards, not contains(IsLocal, Guard)], ['$_']};
filter(Def, _Clause) ->
    everything(Def).

everything(#{arity := Arity}) -> {erlang:make_tuple(Arity, '_'), [], ['$_']}.

merge(dirty, Def, _Plan, Stored) ->
    sort(Def, Stored);
merge(transaction, Def, Plan, Stored) ->
    Written = case Plan of
        scan -> maps:keys(mnemon_writes:changes(Def));
        {index, Pos, Value} -> mnemon_writes:candidates(Def, Pos, Value)
    end,
    Rows = maps:merge(maps:from_keys(Written, []), mnemon_records:by_key(Def, Stored)),
    sort(Def, [Record || {Id, Row} <- maps:to_list(Rows), Record <- mnemon_records:visible(transaction, Def, Id, Row)]).

sort(#{type := ordered_set}, Records) -> lists:keysort(2, Records);
sort(_Def, Records) -> Records.
