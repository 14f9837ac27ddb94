%% Mnesia's text files: {tables, [{Tab, Options}]}, followed by records that start with their table's name.
-module(mnemon_text).

-export([load/1, dump/1]).

-spec load(file:name_all()) -> mnemon:result(ok) | {error, term()}.
load(File) ->
    try
        ok = mnemon:start(),
        Plans = plans(terms(File)),
        {atomic, mnemon_restore:load(Plans)}
    catch
        throw:{error, _} = Error -> Error;
        exit:{aborted, _} = Aborted -> Aborted
    end.

plans([{tables, Tables} | Records]) when is_list(Tables) ->
    [{Tab, Options} || {Tab, Options} <- Tables, is_list(Options)] =:= Tables orelse throw({error, badtab}),
    TableOf = fun
        (Record) when tuple_size(Record) > 2 -> element(1, Record);
        (_) -> throw({error, undefined_object})
    end,
    ByTable = maps:groups_from_list(TableOf, Records),
    maps:without([Tab || {Tab, _} <- Tables], ByTable) =:= #{} orelse throw({error, undefined_object}),
    [{Tab, keep_tables, Options, maps:get(Tab, ByTable, [])} || {Tab, Options} <- Tables];
plans(_Terms) ->
    throw({error, bad_header}).

%% Mnesia writes Latin-1, and editors write UTF-8.
terms(File) ->
    Bytes = case file:read_file(File) of {ok, Read} -> Read; {error, _} -> throw({error, open}) end,
    Chars = case unicode:characters_to_list(Bytes) of
        Decoded when is_list(Decoded) -> Decoded;
        _ -> binary_to_list(Bytes)
    end,
    case erl_scan:string(string:trim(Chars, leading, [16#FEFF]) ++ "\n") of
        {ok, Tokens, _} -> parse(Tokens, []);
        {error, Problem, _} -> throw({error, {read, Problem}})
    end.

parse([], []) ->
    [];
parse([{dot, _} = Dot | Tokens], Taken) ->
    case erl_parse:parse_term(lists:reverse(Taken, [Dot])) of
        {ok, Term} -> [Term | parse(Tokens, [])];
        {error, Problem} -> throw({error, {read, Problem}})
    end;
parse([Token | Tokens], Taken) ->
    parse(Tokens, [Token | Taken]);
parse([], _Taken) ->
    throw({error, {read, missing_full_stop}}).

-spec dump(file:name_all()) -> ok | error | {error, term()}.
dump(File) ->
    try mnemon_app:is_running() andalso text() of
        false -> error;
        Text -> file:write_file(File, Text)
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end.

text() ->
    Defs = [mnemon_table:fetch(Tab) || Tab <- mnemon_system:info(local_tables), Tab =/= schema],
    Options = fun(Def) -> maps:to_list(maps:with([type, record_name, attributes, index], Def)) end,
    Tables = [{Tab, Options(Def)} || #{name := Tab} = Def <- Defs],
    Format = fun(Terms, Text) ->
        [Text, unicode:characters_to_binary([io_lib:format("~tp.~n", [Term]) || Term <- Terms])]
    end,
    mnemon_backup:snapshot(Defs, Format, Format([{tables, Tables}], [])).
