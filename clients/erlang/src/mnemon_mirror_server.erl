%% Keeps the ETS mirror of one table up to date.
%%
%% Events and this node's writes only name the keys that have changed. This process then reads them from the
%% cluster, unless it already has an event's records. Its reads run one after another, so the mirror never returns to an older record.
%%
%% Invariant: the mirror is marked as current only after a load during which the subscription had no gap.
-module(mnemon_mirror_server).
-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(KEYS_PER_READ, 256).
-define(RETRY_MS, 500).
%% The pause between two polls, in which the events of a busy table collect.
-define(COLLECT_MS, 5).

-record(state, {
    definition :: mnemon_table:definition(),
    rows :: mnemon_mirror_rows:rows(),
    feed :: pid(),
    %% While loading: the position, and the IDs of the mirror's keys that have not been read again.
    status = unsubscribed :: unsubscribed | {loading, [term()], map()} | current,
    refreshes = [] :: [{gen_server:from(), [term()]}],
    waiters = [] :: [gen_server:from()]
}).
-type result() :: {noreply, #state{}} | {noreply, #state{}, 0} | {stop, normal, #state{}}.

-spec start_link(mnemon_table:definition(), term()) -> gen_server:start_ret().
start_link(Def, Version) -> gen_server:start_link(?MODULE, {Def, Version}, []).

-spec init({mnemon_table:definition(), term()}) -> {ok, #state{}}.
init({#{name := Tab} = Def, Version}) ->
    ets:insert(mnemon_mirror, {Tab, self(), [], [], Version}),
    {ok, #state{definition = Def, rows = mnemon_mirror_rows:new(Def), feed = start_feed(Def, 0)}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> result().
handle_call({changed, Rows}, From, #state{rows = #{records := Records}, status = Status} = State) ->
    %% A load deletes the keys that it has not read.
    case [Key || {Key, Row} <- Rows, Status =/= current orelse ets:lookup(Records, Key) =/= Row] of
        [] -> gen_server:reply(From, ok), proceed(State);
        Keys -> handle_call({refresh, Keys}, From, State)
    end;
handle_call({refresh, Keys}, From, State) -> proceed(State#state{refreshes = [{From, Keys} | State#state.refreshes]});
handle_call(await, From, State) -> proceed(State#state{waiters = [From | State#state.waiters]}).

-spec handle_cast(term(), #state{}) -> result().
handle_cast({subscribed, Feed}, #state{feed = Feed} = State) -> proceed(begin_load(State));
handle_cast({gap, Feed}, #state{feed = Feed} = State) -> proceed(resubscribe(State, ?RETRY_MS));
handle_cast(reload, #state{status = Status} = State) when Status =/= unsubscribed -> proceed(begin_load(State));
handle_cast({redefine, Def}, State) ->
    proceed(resubscribe(State#state{definition = Def, rows = adapt(State, Def)}, 0));
handle_cast(stop, State) -> {stop, normal, State};
handle_cast(_Outdated, State) -> proceed(State).

%% The timeout occurs once the mailbox is empty, so one read serves all callers that have queued.
-spec handle_info(term(), #state{}) -> result().
handle_info(timeout, #state{refreshes = Refreshes} = State) ->
    Keys = [Key || {_, Changed} <- Refreshes, Key <- Changed],
    Next = try load_page(read_keys(State, Keys)) catch exit:{aborted, _} -> resubscribe(State, ?RETRY_MS) end,
    _ = [gen_server:reply(From, ok) || {From, _} <- Refreshes],
    proceed(Next#state{refreshes = []});
handle_info(_Message, State) ->
    proceed(State).

-spec terminate(term(), #state{}) -> true.
terminate(_Reason, #state{definition = #{name := Tab}, feed = Feed, rows = Rows}) ->
    stop_feed(Feed),
    mnemon_mirror_rows:delete(Rows),
    ets:delete(mnemon_mirror, Tab),
    mnemon_mirror:forget_info(Tab).

proceed(#state{status = current, waiters = [_ | _] = Waiters} = State) ->
    _ = [gen_server:reply(From, current) || From <- Waiters],
    proceed(State#state{waiters = []});
proceed(#state{status = Status, refreshes = []} = State) when is_atom(Status) -> {noreply, State};
proceed(State) -> {noreply, State, 0}.

adapt(#state{definition = #{type := Type}, rows = Rows}, #{type := Type, index := Positions}) ->
    mnemon_mirror_rows:reindex(Rows, Positions);
adapt(#state{rows = Rows}, Def) ->
    mnemon_mirror_rows:delete(Rows),
    mnemon_mirror_rows:new(Def).

begin_load(#state{definition = Def, rows = #{records := Records}} = State) ->
    Ids = [mnemon_table:key_id(Def, Key) || Key <- mnemon_mirror_rows:keys(Records)],
    set_status(State, {loading, [], maps:from_keys(Ids, [])}).

load_page(#state{status = {loading, From, Unread}, definition = Def, rows = Rows} = State) ->
    case mnemon_records:stored(dirty, Def, {page, next, From, ?KEYS_PER_READ}) of
        [] ->
            maps:foreach(fun(Id, _) -> mnemon_mirror_rows:replace(Rows, Id, []) end, Unread),
            set_status(State, current);
        Page ->
            Loading = {loading, [element(2, lists:last(Page))], Unread},
            store(State#state{status = Loading}, mnemon_records:by_key(Def, Page))
    end;
load_page(State) ->
    State.

read_keys(State, []) ->
    State;
read_keys(#state{definition = Def} = State, Keys) ->
    Batch = lists:sublist(Keys, ?KEYS_PER_READ),
    Absent = maps:from_keys([mnemon_table:key_id(Def, Key) || Key <- Batch], []),
    Found = mnemon_records:by_key(Def, mnemon_records:stored(dirty, Def, {read_many, maps:keys(Absent)})),
    read_keys(store(State, maps:merge(Absent, Found)), lists:nthtail(length(Batch), Keys)).

store(#state{rows = Rows, status = Status} = State, ById) ->
    maps:foreach(fun(Id, Records) -> mnemon_mirror_rows:replace(Rows, Id, Records) end, ById),
    case Status of
        {loading, From, Unread} -> State#state{status = {loading, From, maps:without(maps:keys(ById), Unread)}};
        _ -> State
    end.

set_status(#state{definition = #{name := Tab}, rows = #{records := Records, index := Index}} = State, Status) ->
    ets:update_element(mnemon_mirror, Tab, [{3, case Status of current -> Records; _ -> [] end}, {4, Index}]),
    _ = Status =:= current orelse mnemon_mirror:forget_info(Tab),
    State#state{status = Status}.

%% Nobody waits for a mirror that has lost its nodes.
resubscribe(#state{definition = Def, feed = Feed, waiters = Waiters} = State, Delay) ->
    stop_feed(Feed),
    {Told, Left} = case Delay of 0 -> {[], Waiters}; _ -> {Waiters, []} end,
    Next = set_status(State#state{feed = start_feed(Def, Delay), waiters = Left}, unsubscribed),
    _ = [gen_server:reply(From, outdated) || From <- Told],
    Next.

stop_feed(Feed) ->
    unlink(Feed),
    exit(Feed, kill).

start_feed(#{name := Tab} = Def, Delay) ->
    Server = self(),
    spawn_link(fun() ->
        timer:sleep(Delay),
        try
            %% The other nodes must know this one before its mirror is current, so that their synchronous writes wait for it.
            _ = mnemon_members:running(),
            _ = mnemon_table:lookup(Tab),
            Session = mnemon_feed:subscribe(Def),
            gen_server:cast(Server, {subscribed, self()}),
            poll(Server, Session, Def)
        catch
            exit:{aborted, {no_exists, _}} -> gen_server:cast(Server, stop);
            exit:{aborted, _} -> gen_server:cast(Server, {gap, self()})
        end
    end).

-spec poll(pid(), {node(), binary()}, mnemon_table:definition()) -> no_return().
poll(Server, Session, #{name := Tab} = Def) ->
    Events = mnemon_rpc:value(Tab, mnemon_feed:next_events(Session, Def)),
    Rows = [{element(2, hd(New ++ Old)), mnemon_table:from_wire(Def, New)} || {changed, _, Old, New} <- Events, New ++ Old =/= []],
    _ = [gen_server:cast(Server, reload) || lists:any(fun(Event) -> not is_record(Event, changed, 4) end, Events)],
    _ = Rows =:= [] orelse gen_server:call(Server, {changed, Rows}, infinity),
    timer:sleep(?COLLECT_MS),
    %% A transformation sends no events, but fetching the definition reveals it.
    _ = mnemon_table:renew(Tab),
    poll(Server, Session, Def).
