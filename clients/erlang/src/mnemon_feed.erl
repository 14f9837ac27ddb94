%% Polls the nodes for the events of one subscription, and delivers them in Mnesia's form.
-module(mnemon_feed).

-export([open/2]).

-define(PAUSE_MS, 500).
%% Polling pauses while the subscriber has more unread messages than this.
-define(MAX_UNREAD, 100000).

%% Starts the subscription, and returns the body of the process that serves it.
-spec open(term(), pid()) -> fun(() -> term()).
open(activity, _Pid) ->
    fun() -> timer:sleep(infinity) end;
open(system, Pid) ->
    Running = mnemon_cluster:members(running),
    fun() -> watch_nodes(Pid, Running) end;
open({table, Tab, Detail}, Pid) ->
    Def = mnemon_table:fetch(Tab),
    Session = subscribe(Tab),
    fun() -> poll(Session, Def, Detail, Pid) end.

watch_nodes(Pid, Before) ->
    timer:sleep(?PAUSE_MS),
    Now = try mnemon_cluster:members(running) catch exit:{aborted, _} -> [] end,
    _ = [Pid ! {mnesia_system_event, {mnesia_down, Node}} || Node <- Before -- Now],
    _ = [Pid ! {mnesia_system_event, {mnesia_up, Node}} || Node <- Now -- Before],
    is_process_alive(Pid) andalso watch_nodes(Pid, Now).

subscribe(Tab) ->
    Id = mnemon_rpc:new_id(),
    {Node, Reply} = mnemon_rpc:call(mnemon_rpc:configured(), read, {subscribe, Tab, Id}),
    ok = mnemon_rpc:value(Tab, Reply),
    {Node, Id}.

poll({Node, Id} = Session, #{name := Tab} = Known, Detail, Pid) ->
    await_capacity(Pid),
    %% If the node fails, the next one replies with not_open.
    case mnemon_rpc:call([Node | lists:delete(Node, mnemon_rpc:configured())], read, {events, Tab, Id}) of
        {_, {ok, []}} ->
            poll(Session, Known, Detail, Pid);
        {_, {ok, Events}} ->
            Def = try mnemon_table:lookup(Tab) catch exit:{aborted, _} -> Known end,
            _ = [Pid ! Message || Event <- Events, Message <- messages(Def, Detail, Event)],
            poll(Session, Def, Detail, Pid);
        {_, {error, _}} ->
            resume(Known, Detail, Pid)
    end.

resume(#{name := Tab} = Def, Detail, Pid) ->
    try subscribe(Tab) of
        Session ->
            Pid ! lagged(Tab),
            poll(Session, Def, Detail, Pid)
    catch
        exit:{aborted, {no_exists, _}} ->
            Pid ! message(Detail, schema, {delete, {schema, Tab}}, [], 0);
        exit:{aborted, _} ->
            timer:sleep(?PAUSE_MS),
            resume(Def, Detail, Pid)
    end.

await_capacity(Pid) ->
    case process_info(Pid, message_queue_len) of
        {_, Unread} when Unread > ?MAX_UNREAD ->
            timer:sleep(?PAUSE_MS),
            await_capacity(Pid);
        _ ->
            ok
    end.

messages(#{name := Tab}, _Detail, lagged) ->
    [lagged(Tab)];
messages(#{name := Tab} = Def, Detail, {cleared, Clock}) ->
    Options = maps:to_list(maps:with([name, type, attributes, record_name, index], Def)),
    [message(Detail, schema, Change, [], Clock) || Change <- [{delete, {schema, Tab}}, {write, {schema, Tab, Options}}]];
messages(#{name := Tab, type := Type} = Def, Detail, {changed, Clock, Before, After}) ->
    %% As in Mnesia, only detailed events use the record name.
    [Old, New] = case Detail of
        simple -> [Before, After];
        detailed -> [mnemon_table:from_wire(Def, Records) || Records <- [Before, After]]
    end,
    [message(Detail, Tab, Change, Old, Clock) || Change <- changes(Tab, Type, Old, New)].

changes(Tab, _Type, [Record | _], []) -> [{delete, {Tab, element(2, Record)}}];
changes(_Tab, bag, Old, New) -> [{delete_object, R} || R <- Old -- New] ++ [{write, R} || R <- New -- Old];
changes(_Tab, _Type, _Old, New) -> [{write, Record} || Record <- New].

message(simple, _Tab, {Verb, What}, _Old, Clock) ->
    {mnesia_table_event, {Verb, What, {tid, Clock, self()}}};
message(detailed, Tab, {delete_object, Record}, _Old, Clock) ->
    message(detailed, Tab, {delete, Record}, [Record], Clock);
message(detailed, Tab, {Verb, What}, Old, Clock) ->
    {mnesia_table_event, {Verb, Tab, What, Old, {tid, Clock, self()}}}.

lagged(Tab) -> {mnesia_system_event, {mnesia_overload, {lagged, Tab}}}.
