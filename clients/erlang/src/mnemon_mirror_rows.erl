%% The ETS tables of one mirror: its records, and an index of them.
%%
%% The index has the keys {Pos, #{Value => []}, #{Key => []}}. Map keys are compared exactly, so 1 and 1.0 stay
%% distinct in it.
-module(mnemon_mirror_rows).

-export([new/1, delete/1, replace/3, reindex/2, keys/1, keys_with/3]).
-export_type([rows/0]).

-type rows() :: #{records := ets:table(), index := ets:table(), positions := [pos_integer()]}.

%% The mirror has the table's name, unless another ETS table has taken it.
-spec new(mnemon_table:definition()) -> rows().
new(#{name := Tab, type := Type, index := Positions}) ->
    Options = [Type, {keypos, 2}, {read_concurrency, true}],
    Records = try ets:whereis(ets:new(Tab, [named_table | Options])) catch error:badarg -> ets:new(Tab, Options) end,
    #{records => Records, index => ets:new(?MODULE, [ordered_set, {read_concurrency, true}]), positions => Positions}.

-spec delete(rows()) -> true.
delete(#{records := Records, index := Index}) -> ets:delete(Records) andalso ets:delete(Index).

%% Sets the records of a key. Readers never miss a record that both the old and the new row have.
-spec replace(rows(), term(), [tuple()]) -> ok.
replace(#{records := Records, index := Index} = Rows, Key, New) ->
    Old = ets:lookup(Records, Key),
    {OldEntries, NewEntries} = {entries(Rows, Old), entries(Rows, New)},
    ets:insert(Index, NewEntries),
    ets:insert(Records, New -- Old),
    _ = [ets:delete_object(Records, Record) || Record <- ets:lookup(Records, Key) -- New],
    lists:foreach(fun({Entry}) -> ets:delete(Index, Entry) end, OldEntries -- NewEntries).

-spec reindex(rows(), [pos_integer()]) -> rows().
reindex(#{positions := Positions} = Rows, Positions) ->
    Rows;
reindex(#{records := Records, index := Index} = Old, Positions) ->
    Rows = Old#{positions := Positions},
    ets:delete_all_objects(Index),
    true = ets:foldl(fun(Record, _) -> ets:insert(Index, entries(Rows, [Record])) end, true, Records),
    Rows.

entries(#{positions := Positions}, Records) ->
    lists:usort([{{Pos, #{element(Pos, Record) => []}, #{element(2, Record) => []}}}
                 || Record <- Records, Pos <- Positions, Pos =< tuple_size(Record)]).

-spec keys(ets:table()) -> list().
keys(Records) ->
    Keys = ets:select(Records, [{'$1', [], [{element, 2, '$1'}]}]),
    case ets:info(Records, type) of bag -> lists:uniq(Keys); _ -> Keys end.

-spec keys_with(ets:table(), pos_integer(), term()) -> list().
keys_with(Index, Pos, Value) -> keys_after(Index, {Pos, #{Value => []}, #{}}).

keys_after(Index, {Pos, Value, _} = Entry) ->
    case ets:next(Index, Entry) of
        {Pos, Value, Key} = Next -> maps:keys(Key) ++ keys_after(Index, Next);
        _ -> []
    end.
