%% Backups and text files. Each database reads the files that the other one has written.
-module(mnemon_files).

-export([tests/2]).

-define(RECORDS, [{entry, 1, "Größe"}, {entry, 1, <<0, 255>>}, {entry, {a, 2.5}, #{}}]).

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests(_Apps, _Members) ->
    [{backup_to_mnesia, fun() -> exchange(mnemon, mnesia) end},
     {backup_from_mnesia, fun() -> exchange(mnesia, mnemon) end},
     {restore_modes, fun() -> mnemon_suite:same(restore, modes(mnesia), modes(mnemon)) end},
     {damaged_backup, fun damaged/0},
     {text_files, fun text_files/0}].

create(Db) ->
    _ = Db:delete_table(saved),
    {atomic, ok} = Db:create_table(saved, [{type, bag}, {record_name, entry}, {index, [val]}, {disc_copies, [node()]}]),
    [ok = Db:dirty_write(saved, Record) || Record <- ?RECORDS].

contents(Db) -> lists:sort(Db:dirty_match_object(saved, {entry, '_', '_'})).

backup(Db, File) ->
    {ok, Name, _} = Db:activate_checkpoint([{max, [schema, saved]}]),
    ok = Db:dirty_write(saved, {entry, after_checkpoint, 0}),
    ok = Db:backup_checkpoint(Name, File),
    ok = Db:deactivate_checkpoint(Name).

exchange(From, To) ->
    create(From),
    backup(From, "exchange.bup"),
    _ = To:delete_table(saved),
    {atomic, _} = To:restore("exchange.bup", [{default_op, skip_tables}, {recreate_tables, [saved]}]),
    mnemon_suite:same(records, lists:sort(?RECORDS), contents(To)),
    [bag, [3]] = [To:table_info(saved, Item) || Item <- [type, index]].

modes(Db) ->
    create(Db),
    ok = Db:backup("whole.bup"),
    Drop = fun({saved, 1, _}, Count) -> {[], Count + 1}; (Item, Count) -> {[Item], Count} end,
    Dropped = Db:traverse_backup("whole.bup", "part.bup", Drop, 0),
    Restore = fun(File, Operation) ->
        ok = Db:dirty_write(saved, {entry, extra, Operation}),
        {Db:restore(File, [{default_op, skip_tables}, {Operation, [saved]}]), contents(Db)}
    end,
    [Dropped, Restore("part.bup", clear_tables), Restore("whole.bup", keep_tables), Restore("part.bup", recreate_tables)].

damaged() ->
    create(mnemon),
    backup(mnemon, "damaged.bup"),
    Before = contents(mnemon),
    {ok, Bytes} = file:read_file("damaged.bup"),
    [begin
         ok = file:write_file("damaged.bup", binary:part(Bytes, 0, Length)),
         {aborted, _} = mnemon:restore("damaged.bup", []),
         Before = contents(mnemon)
     end || Length <- [byte_size(Bytes) - 3, 5, 0]].

text_files() ->
    Text = "{tables, [{saved, [{type, bag}, {record_name, entry}]}]}.\n{saved, 1, \"Größe\"}.\n",
    Load = fun(Bytes) ->
        _ = mnemon:delete_table(saved),
        ok = file:write_file("tables.txt", Bytes),
        {mnemon:load_textfile("tables.txt"), mnemon_suite:caught(fun() -> contents(mnemon) end)}
    end,
    Loaded = {{atomic, ok}, [{entry, 1, "Größe"}]},
    {{error, undefined_object}, {'EXIT', _}} = Load([Text, "{other, 1, 2}."]),
    Loaded = Load(Text),
    Loaded = Load(unicode:characters_to_binary(Text)),
    ok = mnemon:dump_to_textfile("all.txt"),
    {ok, [{tables, Tables} | Records]} = file:consult("all.txt"),
    true = lists:keymember(saved, 1, Tables) andalso lists:member({saved, 1, "Größe"}, Records).
