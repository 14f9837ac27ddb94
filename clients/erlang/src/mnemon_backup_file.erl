%% The default backup module. It has the callbacks of mnesia_backup, and its files are disk logs too.
-module(mnemon_backup_file).

-export([open_write/1, write/2, commit_write/1, abort_write/1, open_read/1, read/1, close_read/1]).

-type writer() :: {Log :: term(), Draft :: file:filename(), file:filename()}.
-type reader() :: {Log :: term(), start | disk_log:continuation(), file:filename()}.
-type result(Value) :: {ok, Value} | {error, term()}.

%% An existing file stays until the new one is complete.
-spec open_write(file:name_all()) -> result(writer()).
open_write(Name) ->
    File = to_string(Name),
    Draft = lists:concat([File, ".", os:getpid(), ".", erlang:unique_integer([positive]), ".tmp"]),
    then(disk_log:open([{name, make_ref()}, {file, Draft}, {repair, truncate}]), fun(Log) ->
        _ = file:change_mode(Draft, 8#600),
        {ok, {Log, Draft, File}}
    end).

-spec write(writer(), [tuple()]) -> result(writer()).
write({Log, _, _} = Writer, Items) -> then(disk_log:log_terms(Log, Items), fun(ok) -> {ok, Writer} end).

-spec commit_write(writer()) -> result(file:filename()).
commit_write({Log, Draft, File}) ->
    Steps = [fun(_) -> disk_log:close(Log) end, fun(_) -> file:rename(Draft, File) end, fun(_) -> {ok, File} end],
    lists:foldl(fun(Step, Result) -> then(Result, Step) end, disk_log:sync(Log), Steps).

-spec abort_write(writer()) -> result(file:filename()).
abort_write({Log, Draft, File}) ->
    _ = disk_log:close(Log),
    _ = file:delete(Draft),
    {ok, File}.

-spec open_read(file:name_all()) -> result(reader()).
open_read(Name) ->
    File = to_string(Name),
    then(file:read_file_info(File), fun(_) ->
        Opened = disk_log:open([{name, make_ref()}, {file, File}, {mode, read_only}]),
        then(Opened, fun(Log) -> {ok, {Log, start, File}} end)
    end).

%% An empty list marks the end.
-spec read(reader()) -> {ok, reader(), [tuple()]} | {error, term()}.
read({Log, Position, File} = Reader) ->
    case disk_log:chunk(Log, Position) of
        eof -> {ok, Reader, []};
        {error, _} = Error -> Error;
        {Next, []} -> read({Log, Next, File});
        {Next, Items} -> {ok, {Log, Next, File}, Items};
        {_, _, _BadBytes} -> {error, {damaged, File}}
    end.

-spec close_read(reader()) -> result(file:filename()).
close_read({Log, _, File}) -> then(disk_log:close(Log), fun(ok) -> {ok, File} end).

then(ok, Next) -> Next(ok);
then({ok, Value}, Next) -> Next(Value);
then({error, _} = Error, _Next) -> Error.

to_string(Name) -> unicode:characters_to_list(filename:flatten(Name)).
