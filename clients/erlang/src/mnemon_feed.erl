%% Polls the nodes for the events of one subscription, and delivers them in Mnesia's form.
-module(mnemon_feed).

-export([open/2, subscribe/1, next_events/2]).

-type session() :: {node(), binary()}.

-define(PAUSE_MS, 500).
%% Polling pauses while the subscriber has more unread messages than this.
-define(MAX_UNREAD, 100000).

%% Starts the subscription, and returns the body of the process that serves it.
-spec open(term(), pid()) -> fun(() -> term()).
open(Topic, _Pid) when Topic =:= activity; Topic =:= system ->
    fun() -> timer:sleep(infinity) end;
open({table, schema, Detail}, Pid) ->
    watch(fun(Before) -> try mnemon_table:names() catch exit:{aborted, _} -> Before end end, fun(Verb, Tab) ->
        Options = try mnemon_backup:options(mnemon_table:describe(Tab)) catch exit:{aborted, _} -> [{name, Tab}] end,
        Pid ! message(Detail, schema, {Verb, {schema, Tab, Options}}, [], 0)
    end);
open({table, Tab, Detail}, Pid) ->
    _ = mnemon_table:fetch(Tab),
    Def = mnemon_table:lookup(Tab),
    Session = subscribe(Def),
    fun() -> poll(Session, Def, Detail, Pid) end.

%% Reports the elements that join or leave a list. List receives its previous result.
watch(List, Report) ->
    Initial = List([]),
    fun() -> watch(List, Report, Initial) end.

-spec watch(fun((list()) -> list()), fun((write | delete, term()) -> term()), list()) -> no_return().
watch(List, Report, Before) ->
    timer:sleep(?PAUSE_MS),
    Now = List(Before),
    _ = [Report(delete, Element) || Element <- Before -- Now],
    _ = [Report(write, Element) || Element <- Now -- Before],
    watch(List, Report, Now).

-spec subscribe(mnemon_table:definition()) -> session().
subscribe(#{name := Tab, wire := Wire}) ->
    Id = mnemon_rpc:new_id(),
    {Node, Reply} = mnemon_rpc:call(mnemon_rpc:configured(), read, {subscribe, Wire, Id}),
    ok = mnemon_rpc:value(Tab, Reply),
    {Node, Id}.

%% If the node fails, the next one replies with not_open.
-spec next_events(session(), mnemon_table:definition()) -> mnemon_rpc:reply().
next_events({Node, Id}, #{wire := Wire}) ->
    element(2, mnemon_rpc:call([Node | lists:delete(Node, mnemon_rpc:configured())], read, {events, Wire, Id})).

poll(Session, #{name := Tab} = Known, Detail, Pid) ->
    await_capacity(Pid),
    case next_events(Session, Known) of
        {ok, []} ->
            poll(Session, Known, Detail, Pid);
        {ok, Events} ->
            Def = try mnemon_table:lookup(Tab) catch exit:{aborted, _} -> Known end,
            _ = [Pid ! Message || Event <- Events, Message <- messages(Def, Detail, Event)],
            poll(Session, Def, Detail, Pid);
        {error, _} ->
            resume(Known, Detail, Pid)
    end.

resume(#{name := Tab} = Def, Detail, Pid) ->
    try subscribe(Def) of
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
    Named = case Detail of simple -> Def#{record_name := Tab}; detailed -> Def end,
    [Old, New] = [mnemon_table:from_wire(Named, Records) || Records <- [Before, After]],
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
