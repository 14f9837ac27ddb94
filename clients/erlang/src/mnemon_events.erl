%% The subscriptions of this Erlang node. Each has a linked process that produces its events.
-module(mnemon_events).
-behaviour(gen_server).

-export([start_link/0, subscribe/1, unsubscribe/1, subscribers/1, notify/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type topic() :: system | activity | {table, atom()}.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec subscribe(term()) -> {ok, node()} | {error, term()}.
subscribe({table, Tab}) ->
    subscribe({table, Tab, simple});
subscribe(What) ->
    call(fun() ->
        Topic = topic(What),
        lists:member(self(), subscribers(Topic)) andalso mnemon:abort({already_exists, What}),
        {subscribe, Topic, mnemon_feed:open(What, self())}
    end).

-spec unsubscribe(term()) -> {ok, node()} | {error, term()}.
unsubscribe(What) -> call(fun() -> {unsubscribe, topic(What)} end).

-spec subscribers(topic()) -> [pid()].
subscribers(Topic) ->
    try [Pid || {_, Pid, _, _} <- ets:lookup(?MODULE, Topic)] catch error:badarg -> [] end.

-spec notify(topic(), term()) -> ok.
notify(Topic, Event) -> lists:foreach(fun(Pid) -> Pid ! Event end, subscribers(Topic)).

topic({table, Tab, Detail}) when Detail =:= simple; Detail =:= detailed -> {table, Tab};
topic({table, Tab}) -> {table, Tab};
topic(What) when What =:= system; What =:= activity -> What;
topic(What) -> mnemon:abort({badarg, What}).

call(Prepare) ->
    try
        mnemon_app:check_running(),
        gen_server:call(?MODULE, Prepare(), infinity)
    catch
        exit:{aborted, Reason} -> {error, Reason}
    end.

-spec init([]) -> {ok, ets:table()}.
init([]) ->
    process_flag(trap_exit, true),
    {ok, ets:new(?MODULE, [named_table, duplicate_bag, {read_concurrency, true}])}.

-spec handle_call(tuple(), gen_server:from(), ets:table()) -> {reply, {ok, node()}, ets:table()}.
handle_call({subscribe, Topic, Feed}, {Pid, _}, Table) ->
    ets:insert(Table, {Topic, Pid, monitor(process, Pid), spawn_link(Feed)}),
    {reply, {ok, node()}, Table};
handle_call({unsubscribe, Topic}, {Pid, _}, Table) ->
    {reply, {ok, node()}, remove({Topic, Pid, '_', '_'}, Table)}.

-spec handle_cast(term(), ets:table()) -> {noreply, ets:table()}.
handle_cast(_Request, Table) -> {noreply, Table}.

-spec handle_info(term(), ets:table()) -> {noreply, ets:table()}.
handle_info({'DOWN', Monitor, process, _, _}, Table) -> {noreply, remove({'_', '_', Monitor, '_'}, Table)};
handle_info({'EXIT', Feed, _}, Table) -> {noreply, remove({'_', '_', '_', Feed}, Table)};
handle_info(_Message, Table) -> {noreply, Table}.

remove(Pattern, Table) ->
    lists:foreach(fun stop_feed/1, ets:match_object(Table, Pattern)),
    ets:match_delete(Table, Pattern),
    Table.

%% Waits for the exit, so that no event follows the reply to unsubscribe.
stop_feed({_, _, Monitor, Feed}) ->
    demonitor(Monitor, [flush]),
    Stopped = monitor(process, Feed),
    exit(Feed, kill),
    receive {'DOWN', Stopped, _, _, _} -> ok end.
