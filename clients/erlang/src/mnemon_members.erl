%% Which application nodes the database has, and on which of them the client runs. Both are read from memory.
%%
%% A node runs from when it has reported its client's process until the monitor of that process fires. A slow node is
%% therefore never down.
-module(mnemon_members).
-behaviour(gen_server).

-export([start_link/0, all/0, running/0, clients/0, announce/0, meet/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(POLL_MS, 1000).
-define(ASK_MS, 2000).

%% When the list of nodes was read, so that an older list cannot replace a newer one.
-type state() :: integer().

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% Includes this node. While the client is stopped, this asks the cluster.
-spec all() -> [node()].
all() ->
    Listed = try announced(listed) catch error:badarg -> try mnemon_nodes:all() catch exit:{aborted, _} -> [] end end,
    lists:usort([node() | Listed]).

-spec running() -> [node()].
running() ->
    try ordsets:add_element(node(), announced(running)) catch error:badarg -> mnemon_app:running_on(all()) end.

%% The other nodes on which the client runs, even if they are not listed yet.
-spec clients() -> [node()].
clients() ->
    try _ = announced(running), ets:select(?MODULE, [{{{client, '$1'}}, [], ['$1']}]) catch error:badarg -> [] end.

%% Fails with badarg while the client is stopped. The row `running' exists once this node is announced.
announced(listed) ->
    _ = announced(running),
    ets:lookup_element(?MODULE, listed, 2);
announced(running) ->
    try ets:lookup_element(?MODULE, running, 2)
    catch error:badarg -> announce(), ets:lookup_element(?MODULE, running, 2)
    end.

%% Reads the list of nodes, and exchanges it and the clients' processes with them.
-spec announce() -> ok.
announce() ->
    Before = try ets:lookup_element(?MODULE, listed, 2) catch error:badarg -> [] end,
    Others = lists:usort(Before ++ reload()) -- [node()],
    _ = erpc:multicall(Others, ?MODULE, meet, [node(), whereis(mnemon_app)], ?ASK_MS),
    find_clients(Others),
    update(announced).

%% Runs on the other nodes during announce/0.
-spec meet(node(), pid() | undefined) -> ok.
meet(Node, Client) ->
    update({client, Node, Client}),
    _ = mnemon_app:is_running() andalso reload(),
    ok.

reload() ->
    ReadAt = erlang:unique_integer([monotonic]),
    try mnemon_nodes:all() of
        Listed -> update({listed, ReadAt, Listed}), Listed
    catch
        exit:{aborted, _} -> []
    end.

find_clients(Nodes) ->
    Replies = erpc:multicall(Nodes, erlang, whereis, [mnemon_app], ?ASK_MS),
    _ = [update({client, Node, Client}) || {Node, {ok, Client}} <- lists:zip(Nodes, Replies)],
    ok.

%% Has no effect while the client is stopped.
update(Change) -> try gen_server:call(?MODULE, Change, infinity) catch exit:{_, {gen_server, call, _}} -> ok end.

-spec init([]) -> {ok, state()}.
init([]) ->
    _ = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    ets:insert(?MODULE, {listed, []}),
    _ = spawn_link(fun() -> _ = mnemon_embedded:is_used() orelse announce(), poll() end),
    {ok, erlang:unique_integer([monotonic])}.

%% Finds the changes that could not be announced, and the nodes that are reachable again.
-spec poll() -> no_return().
poll() ->
    timer:sleep(?POLL_MS),
    find_clients([Node || not mnemon_embedded:is_used(), Node <- reload(), Node =/= node(), not ets:member(?MODULE, {client, Node})]),
    poll().

-spec handle_call(term(), gen_server:from(), state()) -> {reply, ok, state()}.
handle_call({listed, ReadAt, Nodes}, _From, Known) when ReadAt > Known ->
    {Before, Clients} = {ets:lookup_element(?MODULE, listed, 2), ets:select(?MODULE, [{{{client, '$1'}}, [], ['$1']}])},
    ets:insert(?MODULE, {listed, Nodes}),
    update_running(),
    _ = [report(mnesia_up, Node) || Node <- Clients -- Before],
    {reply, ok, ReadAt};
handle_call({client, Node, Client}, _From, State) when is_pid(Client) ->
    IsNew = ets:insert_new(?MODULE, {{client, Node}}),
    update_running(),
    _ = IsNew andalso {monitor(process, Client), report(mnesia_up, Node)},
    {reply, ok, State};
handle_call(announced, _From, State) ->
    ets:insert(?MODULE, {running, running_others()}),
    {reply, ok, State};
handle_call(_Outdated, _From, State) ->
    {reply, ok, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Request, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({'DOWN', _, process, Client, _}, State) ->
    ets:delete(?MODULE, {client, node(Client)}),
    update_running(),
    _ = report(mnesia_down, node(Client)),
    {noreply, State};
handle_info(_Message, State) ->
    {noreply, State}.

update_running() -> ets:update_element(?MODULE, running, {2, running_others()}).

running_others() -> lists:usort([Node || Node <- ets:lookup_element(?MODULE, listed, 2), ets:member(?MODULE, {client, Node})]).

report(Event, Node) ->
    IsListed = lists:member(Node, ets:lookup_element(?MODULE, listed, 2)),
    IsListed andalso mnemon_events:notify(system, {mnesia_system_event, {Event, Node}}).
