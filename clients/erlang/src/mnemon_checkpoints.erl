%% Checkpoints. A checkpoint is a copy of its tables' records in the memory of the node that has activated it.
-module(mnemon_checkpoints).

-export([activate/1, deactivate/1, backup/3, names/0, names/1]).

-spec activate(term()) -> {ok, term(), [node()]} | {error, term()}.
activate(Args) ->
    try
        mnemon_app:check_running(),
        is_list(Args) orelse mnemon:abort({badarg, Args}),
        _ = [mnemon:abort({badarg, Arg}) || Arg <- Args, not is_valid(Arg)],
        Name = proplists:get_value(name, Args, {erlang:unique_integer([positive]), node()}),
        Tabs = lists:uniq([Tab || {Key, Listed} <- Args, Key =:= min orelse Key =:= max, Tab <- Listed]),
        Tabs =/= [] orelse mnemon:abort({no_tables, Args}),
        Keep = fun(Items, Batches) -> [term_to_binary(Items) | Batches] end,
        Batches = lists:reverse(mnemon_backup:capture(Tabs -- [schema], Keep, [])),
        ets:insert_new(mnemon_cache, {{checkpoint, Name}, Tabs, Batches}) orelse
            mnemon:abort({already_exists, Name, node()}),
        {ok, Name, [node()]}
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end.

is_valid({name, _}) -> true;
is_valid({Key, Tabs}) when Key =:= min; Key =:= max -> is_list(Tabs);
is_valid({Key, Flag}) when Key =:= allow_remote; Key =:= ram_overrides_dump -> is_boolean(Flag);
is_valid(_) -> false.

-spec deactivate(term()) -> ok | {error, term()}.
deactivate(Name) -> with_batches(Name, fun(_) -> true = ets:delete(mnemon_cache, {checkpoint, Name}), ok end).

-spec backup(term(), term(), module()) -> ok | {error, term()}.
backup(Name, Target, Module) ->
    with_batches(Name, fun(Batches) ->
        mnemon_backup:write(Target, Module, fun(Append, Opened) ->
            lists:foldl(fun(Batch, Writer) -> Append(binary_to_term(Batch), Writer) end, Opened, Batches)
        end)
    end).

with_batches(Name, Use) ->
    case mnemon_app:is_running() andalso ets:lookup(mnemon_cache, {checkpoint, Name}) of
        [{_, _, Batches}] -> Use(Batches);
        _ -> {error, {no_exists, Name}}
    end.

-spec names() -> list().
names() -> [Name || [Name, _] <- all()].

%% The checkpoints that include a table.
-spec names(atom()) -> list().
names(Tab) -> [Name || [Name, Tabs] <- all(), lists:member(Tab, Tabs)].

all() -> try ets:match(mnemon_cache, {{checkpoint, '$1'}, '$2', '_'}) catch error:badarg -> [] end.
