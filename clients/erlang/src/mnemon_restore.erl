%% Restores tables from a backup, or loads them from a text file.
%%
%% The whole input is read and checked first. The records are then written in one transaction. If they do not fit,
%% a node collects them, and switches all tables at the end.
-module(mnemon_restore).

-export([run/2, load/1]).

-type operation() :: clear_tables | keep_tables | recreate_tables.
-type plan() :: {atom(), operation(), Options :: list(), Items :: [tuple()]}.

-define(OPERATIONS, [skip_tables, clear_tables, keep_tables, recreate_tables]).
%% The limits of one transaction, with a margin.
-define(MAX_RECORDS, 200000).
-define(MAX_BYTES, (16 bsl 20)).
-define(BATCH_RECORDS, 256).

-spec run(term(), term()) -> mnemon:result([atom()]).
run(Source, Args) ->
    try
        mnemon_app:check_running(),
        is_list(Args) orelse mnemon:abort({badarg, Args}),
        _ = [mnemon:abort({badarg, Arg}) || Arg <- Args, not is_valid(Arg)],
        Collect = fun(Items, Acc) -> lists:foldl(fun(Item, Tables) -> collect(Item, Args, Tables) end, Acc, Items) end,
        Tables = mnemon_backup:fold(Source, proplists:get_value(module, Args, default), Collect, #{}),
        load([{Tab, Op, Options, lists:reverse(Items)} || {Tab, {Op, Options, Items}} <- maps:to_list(Tables)]),
        {atomic, maps:keys(Tables)}
    catch
        exit:{aborted, _} = Aborted -> Aborted
    end.

is_valid({module, Module}) -> is_atom(Module);
is_valid({default_op, Operation}) -> lists:member(Operation, ?OPERATIONS);
is_valid({Operation, Tabs}) -> lists:member(Operation, ?OPERATIONS) andalso is_list(Tabs);
is_valid(_) -> false.

collect({schema, Tab, Options}, Args, Tables) when Tab =/= schema, is_list(Options) ->
    Listed = [Operation || {Operation, Tabs} <- Args, is_list(Tabs), lists:member(Tab, Tabs)],
    case hd(Listed ++ [proplists:get_value(default_op, Args, clear_tables)]) of
        skip_tables -> Tables;
        Operation -> Tables#{Tab => {Operation, Options, element(3, maps:get(Tab, Tables, {none, [], []}))}}
    end;
collect({schema, Tab}, _Args, Tables) ->
    maps:remove(Tab, Tables);
collect(Item, _Args, Tables) when is_map_key(element(1, Item), Tables) ->
    Add = fun({Operation, Options, Items}) -> {Operation, Options, [Item | Items]} end,
    maps:update_with(element(1, Item), Add, Tables);
collect(_Item, _Args, Tables) ->
    Tables.

%% Creates the tables that are missing. An item is a record that starts with its table's name, or {Tab, Key}.
-spec load([plan()]) -> ok.
load(Plans) ->
    Changes = lists:flatmap(fun schema_changes/1, Plans),
    {Before, After} = lists:partition(fun({_, Change}) -> Change =/= {access_mode, read_only} end, Changes),
    Cleared = [Tab || {Tab, Operation, _, _} <- Plans, Operation =/= keep_tables],
    Items = [Item || {_, _, _, OfTable} <- Plans, Item <- OfTable],
    Count = length(Items) + lists:sum([mnemon_info:table(Tab, size) || Tab <- Cleared]),
    Write = case Count =< ?MAX_RECORDS andalso erlang:external_size(Items) =< ?MAX_BYTES of
        true -> {write, Cleared, Items};
        false -> {replace, Plans}
    end,
    run_steps(Before ++ [Write | After], fun(Reason) -> Reason end).

%% Only a failure of the first step leaves everything unchanged.
run_steps([], _Explain) ->
    ok;
run_steps([Step | Steps], Explain) ->
    case run_step(Step) of
        {atomic, _} -> run_steps(Steps, fun(Reason) -> {partly_restored, Reason} end);
        {aborted, Reason} -> mnemon:abort(Explain(Reason))
    end.

run_step({write, Cleared, Items}) ->
    mnemon:transaction(fun() ->
        _ = [mnemon:delete({Tab, Key}) || Tab <- Cleared, Key <- mnemon:all_keys(Tab)],
        lists:foreach(fun write/1, Items)
    end);
run_step({replace, Plans}) when is_list(Plans) ->
    try
        {atomic, replace(Plans)}
    catch
        exit:{aborted, _} = Aborted -> Aborted
    end;
run_step({Tab, Change}) ->
    mnemon_schema:change(Tab, Change).

replace(Plans) ->
    Tables = [{mnemon_table:fetch(Tab), Operation, Items} || {Tab, Operation, _, Items} <- Plans],
    Modes = [{Wire, case Operation of keep_tables -> keep; _ -> clear end} || {#{wire := Wire}, Operation, _} <- Tables],
    {Reply, _} = mnemon_conversation:run(fun(Id) -> {restore_begin, Id, Modes} end, fun respond/2, Tables),
    Tabs = [Tab || {Tab, _, _, _} <- Plans],
    ok = mnemon_rpc:value(hd(Tabs), Reply),
    lists:foreach(fun mnemon_schema:announce/1, Tabs).

%% An empty batch ends a table.
respond(_, [{_, _, []} | Tables]) ->
    {[], Tables};
respond(_, [{Def, Operation, Items} | Tables]) ->
    Batch = within_limit(lists:sublist(Items, ?BATCH_RECORDS)),
    Request = fun({_, Key}) -> {delete, Key}; (Record) -> mnemon_table:to_wire(Def, {write, Record}) end,
    {lists:map(Request, Batch), [{Def, Operation, lists:nthtail(length(Batch), Items)} | Tables]}.

write({Tab, Key}) ->
    mnemon:delete({Tab, Key});
write(Item) ->
    #{name := Tab, record_name := Name} = mnemon_table:lookup(element(1, Item)),
    mnemon:write(Tab, setelement(1, Item, Name), write).

within_limit(Items) ->
    case length(Items) > 1 andalso erlang:external_size(Items) > ?MAX_BYTES of
        true -> within_limit(lists:sublist(Items, length(Items) div 2));
        false -> Items
    end.

%% A table that already has the wanted definition is only cleared, which keeps the restore atomic.
schema_changes({Tab, Operation, Listed, Items}) ->
    Options = lists:foldl(fun proplists:delete/2, Listed, [name, cookie, version, access_mode, snmp]),
    Protection = [{Tab, Change} || {access_mode, read_only} = Change <- Listed],
    Current = try mnemon_table:fetch(Tab) catch exit:{aborted, {no_exists, _}} -> none end,
    Current =/= none andalso maps:get(protected, Current, false) andalso mnemon:abort({protected, Tab}),
    case Current =/= none andalso (Operation =/= recreate_tables orelse has_options(Current, Options)) of
        true ->
            check_items(Items, map_get(arity, Current)),
            [];
        false ->
            check_items(Items, length(map_get(attributes, mnemon_options:translate(Tab, Options))) + 1),
            [{Tab, delete_table} || Current =/= none] ++ [{Tab, {create, Options}} | Protection]
    end.

has_options(Def, Options) ->
    Current = mnemon_backup:options(Def),
    IsSame = fun({Name, _} = Option) -> lists:member(lists:keyfind(Name, 1, Current), [false, plain(Option)]) end,
    lists:all(IsSame, Options).

%% Mnesia's backups give each index a kind.
plain({index, Indexes}) -> {index, lists:sort([case Index of {Pos, _} -> Pos; _ -> Index end || Index <- Indexes])};
plain(Option) -> Option.

check_items(Items, Arity) ->
    _ = [mnemon:abort({bad_type, Item}) || Item <- Items, tuple_size(Item) =/= 2, tuple_size(Item) =/= Arity],
    ok.
