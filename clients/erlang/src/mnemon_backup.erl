%% Writes and traverses backups in Mnesia's format, through a backup module.
%%
%% A backup has a header, then {schema, Tab, Options} for each table, and then the records. Each record starts
%% with its table's name. {Tab, Key} deletes a key.
-module(mnemon_backup).

-export([write/2, write/3, traverse/6, fold/4, capture/3, snapshot/3, options/1]).

-type definition() :: mnemon_table:definition().

-define(OPTIONS, [name, type, ram_copies, disc_copies, disc_only_copies, load_order, access_mode, index,
                  local_content, record_name, attributes, user_properties, frag_properties, cookie, version]).

-spec write(term(), module()) -> ok | {error, term()}.
write(Target, Module) ->
    write(Target, Module, fun(Append, Writer) -> capture(mnemon_table:names(), Append, Writer) end).

%% Fill receives a function that appends items to the writer.
-spec write(term(), module(), fun((fun(([tuple()], Writer) -> Writer), Writer) -> Writer)) -> ok | {error, term()}.
write(Target, Module, Fill) ->
    try
        with_writer(Module, Target, fun(Append, Writer) -> {ok, Fill(Append, Writer)} end)
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end.

%% Folds over batches of the items of a backup of these tables.
-spec capture([atom()], fun(([tuple()], Acc) -> Acc), Acc) -> Acc.
capture(Tabs, Fun, Acc) ->
    Defs = [Def || Tab <- Tabs, Def <- [mnemon_table:fetch(Tab)], not is_map_key(is_absent, Def)],
    Schema = [{schema, Tab, options(Def)} || #{name := Tab} = Def <- [mnemon_info:schema() | Defs]],
    snapshot(Defs, Fun, Fun(Schema, Acc)).

%% The options that describe a table in a backup.
-spec options(definition()) -> [{atom(), term()}].
options(Def) -> [{Item, mnemon_info:item(Def, Item)} || Item <- ?OPTIONS].

%% Folds over batches of the tables' records as of one instant. Each record starts with its table's name.
-spec snapshot([definition()], fun(([tuple()], Acc) -> Acc), Acc) -> Acc.
snapshot(Defs, Fun, Initial) ->
    ByWire = maps:from_list([{Wire, Def} || #{wire := Wire} = Def <- Defs]),
    Visit = fun([First | _] = Records, Acc) ->
        #{name := Tab, arity := Arity} = map_get(element(1, First), ByWire),
        tuple_size(First) =:= Arity orelse mnemon:abort({transformed_meanwhile, Tab}),
        {ok, Fun([setelement(1, Record, Tab) || Record <- Records], Acc)}
    end,
    Begin = fun(Id) -> {snapshot_begin, Id, [Wire || #{wire := Wire} <- Defs]} end,
    {Reply, Result} = mnemon_conversation:run(Begin, Visit, Initial),
    ok = mnemon_rpc:value(schema, Reply),
    Result.

-spec traverse(term(), module(), term(), module() | read_only, fun((tuple(), Acc) -> {[tuple()], Acc}), Acc) ->
    {ok, Acc} | {error, term()}.
traverse(Source, SourceModule, Target, TargetModule, Fun, Initial) ->
    Copy = fun(Append, Opened) ->
        Visit = fun(Items, {Acc, Writer}) ->
            {Results, Next} = lists:mapfoldl(Fun, Acc, Items),
            {Next, Append(lists:append(Results), Writer)}
        end,
        {Last, Written} = fold(Source, SourceModule, Visit, {Initial, Opened}),
        {{ok, Last}, Written}
    end,
    try
        case TargetModule of
            read_only -> element(1, Copy(fun(_, none) -> none end, none));
            _ -> with_writer(TargetModule, Target, Copy)
        end
    catch
        exit:{aborted, Reason} -> {error, Reason};
        _:Reason -> {error, {"Backup traversal failed", Reason}}
    end.

%% Folds over batches of the items that follow the header.
-spec fold(term(), module(), fun(([tuple()], Acc) -> Acc), Acc) -> Acc.
fold(Source, Name, Fun, Acc) ->
    Module = module(Name),
    {ok, Reader} = checked(Module:open_read(Source)),
    try checked(Module:read(Reader)) of
        {ok, Next, [{log_header, backup_log, _, _, _, _} | Items]} -> fold_rest(Module, Next, Fun, Fun(Items, Acc));
        _ -> mnemon:abort({"Missing header. Cannot be used as backup.", Source})
    after
        Module:close_read(Reader)
    end.

fold_rest(Module, Reader, Fun, Acc) ->
    case checked(Module:read(Reader)) of
        {ok, _, []} -> Acc;
        {ok, Next, Items} -> fold_rest(Module, Next, Fun, Fun(Items, Acc))
    end.

with_writer(Name, Target, Fill) ->
    Module = module(Name),
    Append = fun([], Writer) -> Writer; (Items, Writer) -> element(2, checked(Module:write(Writer, Items))) end,
    {ok, Opened} = checked(Module:open_write(Target)),
    try
        Header = {log_header, backup_log, "1.2", "4.21", node(), os:timestamp()},
        {Result, Writer} = Fill(Append, Append([Header], Opened)),
        _ = checked(Module:commit_write(Writer)),
        Result
    catch
        Class:Reason:Stack ->
            _ = Module:abort_write(Opened),
            erlang:raise(Class, Reason, Stack)
    end.

module(default) -> module(mnemon_system:info(backup_module));
module(Name) when Name =:= mnesia_backup; Name =:= mnemon_backup -> mnemon_backup_file;
module(Name) -> Name.

checked({error, Reason}) -> mnemon:abort(Reason);
checked(Result) -> Result.
