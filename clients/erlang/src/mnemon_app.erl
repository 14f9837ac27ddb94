%% The application and its supervisor, which owns the cache of table definitions and node names.
-module(mnemon_app).
-behaviour(application).
-behaviour(supervisor).

-export([start/2, stop/1, init/1, is_running/0, check_running/0, running_on/1]).

-define(ASK_MS, 2000).

-spec start(application:start_type(), term()) -> {ok, pid()}.
start(_Type, _Args) -> {ok, _} = supervisor:start_link({local, ?MODULE}, ?MODULE, []).

-spec stop(term()) -> ok.
stop(_State) -> ok.

-spec init([]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init([]) ->
    mnemon_cache = ets:new(mnemon_cache, [named_table, public, {read_concurrency, true}]),
    {ok, {#{}, [#{id => events, start => {mnemon_events, start_link, []}}]}}.

-spec is_running() -> boolean().
is_running() -> whereis(?MODULE) =/= undefined.

-spec check_running() -> true.
check_running() -> is_running() orelse mnemon:abort({node_not_running, node()}).

%% Those of the nodes on which this application runs.
-spec running_on([node()]) -> [node()].
running_on(Nodes) ->
    Replies = erpc:multicall(Nodes, ?MODULE, is_running, [], ?ASK_MS),
    [Node || {Node, {ok, true}} <- lists:zip(Nodes, Replies)].
