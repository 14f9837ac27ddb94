%% transform_table. A node runs the transformation, and asks this process for the new form of each record.
-module(mnemon_transform).

-export([run/3]).

%% The node takes a client that is silent for long for dead, so a slow function responds with part of a batch.
-define(RESPOND_WITHIN_MS, 1000).

%% Changed has the new attributes, and may have a new record name.
-spec run(mnemon_table:definition(), term(), map()) -> mnemon_rpc:reply().
run(Def, Fun, Changed) ->
    %% Some programs make this call at every start, and a transformation would make all subscribers lag.
    case Fun =:= ignore andalso maps:merge(Def, Changed) =:= Def of
        true -> ok;
        false -> convert(Def, Fun, Changed)
    end.

convert(#{name := Tab, wire := Wire, index := Indexed, annotation := Annotation} = Def, Fun, Changed) ->
    #{attributes := Attributes} = Changed,
    Fun =:= ignore orelse is_function(Fun) orelse mnemon:abort({bad_type, Tab, Fun}),
    maps:foreach(fun(Name, Value) -> mnemon_options:check(Tab, {Name, Value}) end, Changed),
    Arity = length(Attributes) + 1,
    lists:all(fun(Pos) -> Pos =< Arity end, Indexed) orelse mnemon:abort({bad_type, Tab, {index, Indexed}}),
    New = maps:merge(Def, Changed#{arity => Arity, names => mnemon_names:replaced(Tab, Attributes),
                                   transformations => maps:get(transformations, Def, 0) + 1}),
    Names = lists:map(fun mnemon_names:attribute/1, Attributes),
    Begin = fun(Id) -> {transform_begin, Wire, Id, Names, {Annotation, mnemon_table:annotation(New)}} end,
    Respond = fun(Records, Acc) ->
        Deadline = erlang:monotonic_time(millisecond) + ?RESPOND_WITHIN_MS,
        {results(New, Fun, mnemon_table:from_wire(Def, Records), Deadline), Acc}
    end,
    element(1, mnemon_conversation:run(Begin, Respond, none)).

results(_Def, _Fun, [], _Deadline) ->
    [];
results(Def, Fun, [Record | Records], Deadline) ->
    Values = tl(tuple_to_list(transform(Def, Fun, Record))),
    case erlang:monotonic_time(millisecond) < Deadline of
        true -> [Values | results(Def, Fun, Records, Deadline)];
        false -> [Values]
    end.

transform(#{record_name := Name} = Def, ignore, Old) ->
    transform(Def, fun(Record) -> setelement(1, Record, Name) end, Old);
transform(#{name := Tab} = Def, Fun, Old) ->
    try
        New = Fun(Old),
        mnemon_table:fits(Def, New) andalso element(2, New) =:= element(2, Old) orelse exit({bad_type, New}),
        New
    catch
        _:Reason -> mnemon:abort({"Bad transform function", Tab, Fun, node(), Reason})
    end.
