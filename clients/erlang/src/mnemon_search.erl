%% Searches by pattern, match specification and index.
%%
%% The node returns a superset of the matching records. The client applies the transaction's writes
%% to them, and runs the match specification on the result.
-module(mnemon_search).

-export([select/3, select_reverse/3, match_object/3, all_keys/2, index_read/4, index_match_object/4, index_lookup/4]).
-export([plan/2, compile/2, superset/3, filtered/4, is_ground/1]).

%% A request takes about as long as a scan of this many mirrored records.
-define(SCANNED_ROWS, 1000).

-type mode() :: mnemon_activity:mode().

-spec select(mode(), atom(), ets:match_spec()) -> list().
select(_Mode, _Tab, []) ->
    [];
select(Mode, Tab, Spec) ->
    Def = mnemon_table:lookup(Tab),
    case plan(Def, Spec) of
        {keys, Clauses} ->
            Read = fun() -> mnemon_records:read_many(Mode, Def, [Id || {Id, _} <- Clauses]) end,
            Rows = mirrored(Mode, Tab, fun(Mirror) -> [ets:lookup(Mirror, Id) || {Id, _} <- Clauses] end, Read),
            lists:append([ets:match_spec_run(Row, compile(Tab, Own)) || {{_, Own}, Row} <- lists:zip(Clauses, Rows)]);
        Plan ->
            Compiled = compile(Tab, Spec),
            Records = fun() -> merge(Mode, Def, Plan, candidates(Mode, Def, Plan, Spec)) end,
            Search = fun() -> ets:match_spec_run(Records(), Compiled) end,
            case Plan of
                scan when Mode =:= dirty -> scan(Def, Spec, Search);
                _ -> Search()
            end
    end.

-spec select_reverse(mode(), atom(), ets:match_spec()) -> list().
select_reverse(Mode, Tab, Spec) ->
    case {select(Mode, Tab, Spec), mnemon_table:lookup(Tab)} of
        {Results, #{type := ordered_set}} -> lists:reverse(Results);
        {Results, _} -> Results
    end.

%% A node's index is faster than a scan of a large mirror, but its reply may be too large.
scan(#{name := Tab} = Def, Spec, Search) ->
    Scan = fun() -> mirrored(dirty, Tab, fun(Mirror) -> ets:select(Mirror, Spec) end, Search) end,
    IsLarge = mnemon_mirror:read(Tab, fun(Mirror) -> ets:info(Mirror, size) > ?SCANNED_ROWS end) =:= {ok, true},
    case IsLarge andalso lists:all(fun(Clause) -> is_narrowed(Def, Clause) end, Spec) of
        true -> try Search() catch exit:{aborted, _} -> Scan() end;
        false -> Scan()
    end.

%% Whether a clause compares an indexed attribute with a constant.
is_narrowed(#{index := Positions}, {Head, Guards, _}) ->
    Indexed = [element(Pos, Head) || Pos <- Positions, is_tuple(Head), tuple_size(Head) >= Pos],
    lists:any(fun is_ground/1, Indexed) orelse lists:any(fun(Guard) -> narrows(Indexed, Guard) end, Guards).

narrows(Variables, {Op, One, Other}) when Op =:= 'andalso'; Op =:= 'and' ->
    narrows(Variables, One) orelse narrows(Variables, Other);
narrows(Variables, {Op, One, Other}) when Op =:= 'orelse'; Op =:= 'or' ->
    narrows(Variables, One) andalso narrows(Variables, Other);
narrows(Variables, {Op, One, Other}) ->
    Compares = fun(Variable, Constant) -> lists:member(Variable, Variables) andalso is_ground(Constant) end,
    lists:member(Op, ['==', '=:=', '<', '=<', '>', '>=']) andalso (Compares(One, Other) orelse Compares(Other, One));
narrows(_Variables, _Guard) ->
    false.

mirrored(Mode, Tab, Local, Remote) ->
    case Mode =:= dirty andalso mnemon_mirror:read(Tab, Local) of
        {ok, Result} -> Result;
        _ -> Remote()
    end.

candidates(dirty, #{name := Tab} = Def, {index, Pos, Value}, Spec) ->
    case mnemon_mirror:index_read(Tab, Pos, Value) of
        {ok, Records} -> Records;
        none -> superset(dirty, Def, Spec)
    end;
candidates(Mode, Def, _Plan, Spec) ->
    superset(Mode, Def, Spec).

-spec match_object(mode(), atom(), term()) -> [tuple()].
match_object(Mode, Tab, Pattern) when tuple_size(Pattern) > 2 -> select(Mode, Tab, [{Pattern, [], ['$_']}]);
match_object(_Mode, Tab, Pattern) -> mnemon:abort({bad_type, Tab, Pattern}).

-spec all_keys(mode(), atom()) -> list().
all_keys(dirty, Tab) ->
    #{wire := Wire} = mnemon_table:lookup(Tab),
    Read = fun() -> mnemon_rpc:value(Tab, mnemon_rpc:call(read, {all_keys, Wire})) end,
    mirrored(dirty, Tab, fun mnemon_mirror_rows:keys/1, Read);
all_keys(transaction, Tab) ->
    lists:uniq(select(transaction, Tab, [{'$1', [], [{element, 2, '$1'}]}])).

-spec index_read(mode(), atom(), term(), mnemon:attribute()) -> [tuple()].
index_read(Mode, Tab, Value, Attribute) ->
    is_ground(Value) orelse mnemon:abort({bad_type, Tab, Attribute, Value}),
    index_lookup(Mode, Tab, Value, mnemon_table:position(mnemon_table:lookup(Tab), Attribute)).

-spec index_lookup(mode(), atom(), term(), integer()) -> [tuple()].
index_lookup(Mode, Tab, Value, Pos) ->
    Def = indexed(Tab, Pos),
    Stored = mnemon_records:stored_with(Mode, Def, {Pos, Value}),
    [Record || Record <- merge(Mode, Def, {index, Pos, Value}, Stored), element(Pos, Record) =:= Value].

-spec index_match_object(mode(), atom(), tuple(), mnemon:attribute()) -> [tuple()].
index_match_object(Mode, Tab, Pattern, Attribute) ->
    _ = indexed(Tab, mnemon_table:position(mnemon_table:lookup(Tab), Attribute)),
    match_object(Mode, Tab, Pattern).

-spec compile(atom(), ets:match_spec()) -> ets:comp_match_spec().
compile(Tab, Spec) ->
    try ets:match_spec_compile(Spec) catch error:badarg -> mnemon:abort({badarg, [Tab, Spec]}) end.

%% How to find the records that a specification can match. If each clause has a key, the clauses are grouped by it.
-spec plan(mnemon_table:definition(), ets:match_spec()) ->
    {keys, [{term(), ets:match_spec()}]} | {index, integer(), term()} | scan.
plan(#{index := Positions} = Def, Spec) when length(Spec) > 0 ->
    Keyed = [{mnemon_table:key_id(Def, Key), Clause} || {Head, _, _} = Clause <- Spec, Key <- bound(2, Head)],
    Indexes = [{index, Pos, Value} || [{Head, _, _}] <- [Spec], Pos <- Positions, Value <- bound(Pos, Head)],
    case length(Keyed) =:= length(Spec) of
        true ->
            ByKey = maps:groups_from_list(fun({Id, _}) -> Id end, fun({_, Clause}) -> Clause end, Keyed),
            {keys, lists:keysort(1, maps:to_list(ByKey))};
        false ->
            hd(Indexes ++ [scan])
    end;
plan(_Def, []) ->
    {keys, []};
plan(#{name := Tab}, Spec) ->
    mnemon:abort({badarg, [Tab, Spec]}).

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

%% The stored records that a valid specification can match, and possibly others.
-spec superset(mode(), mnemon_table:definition(), ets:match_spec()) -> [tuple()].
superset(Mode, #{wire := Wire} = Def, Spec) ->
    IsEverything = fun({Head, Guards, _}) ->
        Guards =:= [] andalso lists:all(fun(Part) -> Part =:= Wire orelse is_variable(Part) end, tuple_to_list(Head))
    end,
    case Mode =:= transaction andalso lists:any(IsEverything, [filter(Def, Clause) || Clause <- Spec]) of
        true -> lists:append(maps:values(mnemon_records:stored_rows(Def)));
        false -> filtered(Mode, Def, Spec, fun(Filter) -> {exact_select, Filter} end)
    end.

%% Sends a read request that takes the part of a specification that the node can evaluate.
-spec filtered(mode(), mnemon_table:definition(), ets:match_spec(), fun((ets:match_spec()) -> tuple())) -> [tuple()].
filtered(Mode, Def, Spec, Request) ->
    try
        mnemon_records:stored(Mode, Def, Request([filter(Def, Clause) || Clause <- Spec]))
    catch
        exit:{aborted, {bad_query, _}} -> mnemon_records:stored(Mode, Def, Request([everything(Def)]))
    end.

%% Omits the conditions that may depend on the record name or on the calling process.
filter(#{wire := Wire, record_name := Name}, {Head, Guards, _}) when
    element(1, Head) =:= Name orelse element(1, Head) =:= '_', is_list(Guards)
->
    IsLocal = fun(Term) -> is_map(Term) orelse lists:member(Term, ['$_', self, node]) end,
    {setelement(1, Head, Wire), [Guard || Guard <- Guards, not contains(IsLocal, Guard)], ['$_']};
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
