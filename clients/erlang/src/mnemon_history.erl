%% A table's recent changes. A consumer's position is a record in a table of the nodes, so a transaction can move it.
-module(mnemon_history).

-export([set/2, feed/3, ack/2, reset_consumer/3, versions/2]).
-export_type([setting/0, start/0, consumer/0, options/0, change/0, batch/0]).

-type setting() :: off | #{keep_ms => pos_integer(), bytes => pos_integer()}.
-type start() :: snapshot | now | binary().
-type consumer() :: atom() | binary().
-type options() :: #{count => pos_integer(), timeout => timeout()}.
-type change() :: #{stamp := pos_integer(), time_ms := non_neg_integer(), key := term(), old := [tuple()],
                    new := [tuple()], cause := write | delete | expired | evicted | clear}.
-type batch() :: #{table := atom(), changes := [change()], reset := boolean(), ends_snapshot := boolean(),
                   from := binary(), cursor := binary()}.

-define(POSITIONS, 'mnemon.consumers').
-define(DEFAULT_COUNT, 1000).
%% A node waits at most this long for changes.
-define(WAIT_MS, 10000).

-spec set(atom(), setting()) -> mnemon:result(ok).
set(Tab, Setting) ->
    Wanted = case Setting of
        #{} -> {maps:get(keep_ms, Setting, nil), maps:get(bytes, Setting, nil)};
        _ -> Setting
    end,
    case call(schema, Tab, {change_table_history, Wanted}) of
        {_Def, ok} -> {atomic, ok};
        {_Def, {error, Reason}} -> {aborted, Reason}
    end.

-spec feed(atom(), start() | {consumer, consumer()}, options()) -> {ok, batch()} | {error, term()}.
feed(Tab, From, Options) ->
    {Count, Timeout} = {maps:get(count, Options, ?DEFAULT_COUNT), maps:get(timeout, Options, 0)},
    case call(read, Tab, {feed, From, Count, min(Timeout, ?WAIT_MS)}) of
        {_Def, {ok, {_, Cursor, false, false, []}}} when Timeout > ?WAIT_MS ->
            Left = case Timeout of infinity -> infinity; _ -> Timeout - ?WAIT_MS end,
            feed(Tab, case From of now -> Cursor; _ -> From end, Options#{timeout := Left});
        {Def, {ok, {Before, Cursor, IsReset, EndsSnapshot, Changes}}} ->
            {ok, #{table => Tab, from => Before, cursor => Cursor, reset => IsReset, ends_snapshot => EndsSnapshot,
                   changes => changes(Def, Changes)}};
        {_Def, {error, {too_large, _}}} when Count > 1 ->
            feed(Tab, From, Options#{count => Count div 2});
        {_Def, {error, _} = Error} ->
            Error
    end.

-spec ack(consumer(), batch()) -> ok.
ack(Name, Batch) when is_atom(Name) ->
    ack(atom_to_binary(Name), Batch);
ack(Name, #{table := Tab, from := From, cursor := Cursor}) ->
    #{wire := Wire} = mnemon_table:lookup(Tab),
    Key = <<(atom_to_binary(Wire))/binary, "/", Name/binary>>,
    Move = fun() ->
        case mnemon:read(?POSITIONS, Key) of
            [{_, _, From}] -> mnemon:write({?POSITIONS, Key, Cursor});
            _ -> mnemon:abort({consumer_moved, Tab, Name})
        end
    end,
    case mnemon:is_transaction() of
        true -> Move();
        false -> mnemon:activity(transaction, Move)
    end.

-spec reset_consumer(atom(), consumer(), start() | delete) -> ok | {error, term()}.
reset_consumer(Tab, Name, Start) ->
    case call(write, Tab, {reset_consumer, Name, Start}) of
        {_Def, ok} -> ok;
        {_Def, {error, _} = Error} -> Error
    end.

-spec versions(atom(), term()) -> {ok, [change()]} | {error, term()}.
versions(Tab, Key) ->
    case call(read, Tab, {versions, Key}) of
        {Def, {ok, Changes}} -> {ok, changes(Def, Changes)};
        {_Def, {error, _} = Error} -> Error
    end.

call(Kind, Tab, Request) ->
    try mnemon_table:lookup(Tab) of
        #{wire := Wire} = Def -> {Def, mnemon_rpc:call(Kind, erlang:insert_element(2, Request, Wire))}
    catch
        exit:{aborted, Reason} -> {undefined, {error, Reason}}
    end.

changes(Def, Changes) ->
    [#{stamp => Stamp, time_ms => Time, cause => Cause, key => element(2, hd(New ++ Old)),
       old => mnemon_table:from_wire(Def, Old), new => mnemon_table:from_wire(Def, New)}
     || {Stamp, Time, Cause, Old, New} <- Changes].
