%% The application mnemon_client, its settings and its supervisors.
%%
%% The application's supervisor has one child, the client's. The application mnemon stops and restarts that
%% child, because an application's callback cannot stop another application.
-module(mnemon_app).
-behaviour(application).
-behaviour(supervisor).

-export([start_both/1, stop_both/0, resume/0, suspend/0, setting/2, load/0]).
-export([is_running/0, check_running/0, running_on/1]).
-export([start/2, stop/1, init/1]).

-define(ASK_MS, 2000).
-define(ROOT, mnemon_root).

-spec start_both([{atom(), term()}]) -> ok | {error, term()}.
start_both(Settings) ->
    load(),
    WasEmbedded = mnemon_embedded:is_used(),
    application:set_env([{mnemon_client, Settings}]),
    _ = WasEmbedded andalso not mnemon_embedded:is_used() andalso suspend(),
    case resume() of
        ok -> start_alias(mnemon_embedded:is_used() andalso mnemon_port:open());
        Error -> Error
    end.

start_alias({error, _} = Error) -> suspend(), Error;
start_alias(_Opened) -> application:ensure_started(mnemon).

-spec stop_both() -> stopped.
stop_both() ->
    _ = [application:stop(Name) || Name <- [mnemon, mnemon_client]],
    stopped.

%% Starts the client, unless it is running.
-spec resume() -> ok | {error, term()}.
resume() ->
    load(),
    case application:ensure_started(mnemon_client) of
        ok ->
            case supervisor:restart_child(?ROOT, client) of
                {error, Reason} when not is_atom(Reason) -> {error, Reason};
                _ -> ok
            end;
        Error -> Error
    end.

-spec suspend() -> ok.
suspend() ->
    _ = whereis(?ROOT) =/= undefined andalso {supervisor:terminate_child(?ROOT, client), mnemon_volatile:reset()},
    ok.

%% Makes the settings available. A program needs a resource file for only one of the two applications.
-spec load() -> ok.
load() ->
    lists:foreach(fun load/1, [{mnemon_client, ?MODULE}, {mnemon, mnemon_alias}]).

load({Name, Module}) ->
    _ = application:load(Name),
    application:load({application, Name, [{description, "Mnemon"}, {vsn, "0.1.0"}, {mod, {Module, []}}]}).

-spec setting(atom(), term()) -> term().
setting(Name, Default) ->
    case application:get_env(mnemon_client, Name) of
        {ok, Value} -> Value;
        undefined -> application:get_env(mnemon, Name, Default)
    end.

-spec is_running() -> boolean().
is_running() -> whereis(?MODULE) =/= undefined.

-spec check_running() -> true.
check_running() -> is_running() orelse mnemon:abort({node_not_running, node()}).

%% Those of the nodes on which the client runs. A connected node that is slow to reply counts.
-spec running_on([node()]) -> [node()].
running_on(Nodes) ->
    Replies = erpc:multicall(Nodes, ?MODULE, is_running, [], ?ASK_MS),
    [Node || {Node, Reply} <- lists:zip(Nodes, Replies),
             Reply =:= {ok, true} orelse Reply =:= {error, {erpc, timeout}} andalso lists:member(Node, nodes())].

-spec start(application:start_type(), term()) -> {ok, pid()}.
start(_Type, _Args) ->
    load(),
    {ok, _} = supervisor:start_link({local, ?ROOT}, ?MODULE, root).

-spec stop(term()) -> ok.
stop(_State) -> ok.

-spec init(root | client | mirrors) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(root) ->
    _ = mnemon_volatile:create_flag(),
    {ok, {#{}, [supervisor(client, ?MODULE)]}};
init(client) ->
    _ = [ets:new(Name, [named_table, public, Type, {read_concurrency, true}, {write_concurrency, auto}])
         || {Name, Type} <- [{mnemon_cache, set}, {mnemon_commit, set}, {mnemon_mirror, set}, {mnemon_locks, bag}]],
    mnemon_commit:choose_client_id(),
    {ok, {#{}, [#{id => port, start => {mnemon_port, start_link, []}},
                #{id => events, start => {mnemon_events, start_link, []}},
                #{id => turns, start => {mnemon_turns, start_link, []}},
                #{id => members, start => {mnemon_members, start_link, []}},
                #{id => volatile, start => {mnemon_volatile, start_link, []}},
                supervisor(mirrors, mnemon_mirrors)]}};
init(mirrors) ->
    {ok, {#{}, [#{id => {start}, start => {mnemon_mirror, start_all, []}, restart => temporary}]}}.

supervisor(Role, Name) ->
    #{id => Role, type => supervisor, start => {supervisor, start_link, [{local, Name}, ?MODULE, Role]}}.
