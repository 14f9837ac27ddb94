%% Runs the embedded node: a Mnemon node for this VM alone, as a port program.
%%
%% The first request starts it, and so does the first request after a crash. The frames are those of the distribution
%% protocol. Callers write to the port themselves, and this process delivers the replies.
%%
%% Invariant: the port is registered only once mnemon_embedded:prepare/0 has succeeded.
-module(mnemon_port).
-behaviour(gen_server).

-export([start_link/0, borrow/1, open/0, send/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-dialyzer([{no_improper_lists, close/1}, {no_return, prepare/1}]).

-define(PORT, mnemon_embedded_node).
%% The tags of the distribution protocol.
-define(PASS_THROUGH, 112).
-define(REG_SEND, 6).
-define(ALIAS_SEND, 33).

-record(state, {
    port :: port() | undefined,
    is_prepared = false :: boolean(),
    %% The callers of open/0, while the node starts or is prepared.
    waiting = [] :: [gen_server:from()]
}).

-spec start_link() -> gen_server:start_ret().
start_link() -> exclusively(fun start_server/0).

%% Runs a function that sends requests while the client is stopped.
-spec borrow(fun(() -> Result)) -> Result.
borrow(Run) ->
    exclusively(fun() ->
        case start_server() of
            {ok, Pid} -> try Run() after unlink(Pid), gen_server:stop(Pid) end;
            {error, {already_started, _}} -> Run()
        end
    end).

start_server() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

exclusively(Run) -> global:trans({?MODULE, self()}, Run, [node()]).

%% Starts the node unless it is running.
-spec open() -> {ok, port()} | {error, {atom(), term()}}.
open() ->
    case {get(?PORT), whereis(?PORT)} of
        {undefined, undefined} ->
            try gen_server:call(?MODULE, open, infinity) catch exit:_ -> {error, {node_not_running, node()}} end;
        {undefined, Port} -> {ok, Port};
        {Preparing, _} -> {ok, Preparing}
    end.

%% Like a message to a process, this has no effect if the node has ended.
-spec send(port(), term()) -> ok.
send(Port, Message) -> send(Port, mnemon, Message).

send(Port, Name, Message) ->
    Frame = [?PASS_THROUGH, term_to_binary({?REG_SEND, self(), '', Name}) | term_to_iovec(Message)],
    try port_command(Port, Frame) of true -> ok catch error:badarg -> ok end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(trap_exit, true),
    {ok, #state{}}.

-spec handle_call(open, gen_server:from(), #state{}) -> {noreply, #state{}}.
handle_call(open, From, #state{port = undefined} = State) ->
    try start() of
        Port -> {noreply, prepare(State#state{port = Port, waiting = [From]})}
    catch
        exit:{aborted, Reason} -> {noreply, reply({error, Reason}, State#state{waiting = [From]})}
    end;
handle_call(open, From, #state{port = Port, waiting = []} = State) ->
    {noreply, reply({ok, Port}, State#state{waiting = [From]})};
handle_call(open, From, #state{waiting = Waiting} = State) ->
    {noreply, State#state{waiting = [From | Waiting]}}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Request, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({_Port, {data, <<?PASS_THROUGH, Frame/binary>>}}, State) ->
    {{?ALIAS_SEND, _, Alias}, Used} = binary_to_term(Frame, [used]),
    Alias ! binary_to_term(binary_part(Frame, Used, byte_size(Frame) - Used)),
    {noreply, State};
handle_info({'EXIT', _, {prepared, Port, ok}}, #state{port = Port} = State) ->
    {noreply, prepare(State#state{is_prepared = true})};
handle_info({'EXIT', _, {prepared, Port, Error}}, #state{port = Port} = State) ->
    close(Port),
    {noreply, reply(Error, State#state{port = undefined})};
handle_info({'EXIT', Port, _}, #state{port = Port} = State) ->
    logger:error("mnemon: the embedded node has ended; the next call starts it again, with empty RAM tables"),
    {noreply, reply({error, {node_not_running, node()}}, State#state{port = undefined})};
handle_info(_Message, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{port = undefined}) -> ok;
terminate(_Reason, #state{port = Port}) -> close(Port).

start() ->
    mnemon_embedded:check_alone(extra_db_nodes, mnemon_app:setting(extra_db_nodes, [])),
    {Executable, Directory} = {mnemon_embedded:executable(), mnemon_system:info(directory)},
    %% The default depends on the working directory and the node name, which may change before a restart.
    _ = try ets:insert(mnemon_cache, {directory, Directory}) catch error:badarg -> is_borrowed end,
    Port = try open_port({spawn_executable, Executable}, [{args, ["erlang-port", Directory]}, {packet, 4}, binary])
    catch error:Posix -> fail(Executable, file:format_error(Posix))
    end,
    receive
        {Port, {data, <<>>}} -> Port;
        {Port, {data, Text}} -> fail(Executable, Text);
        {'EXIT', Port, _} -> fail(Executable, "the program has ended; it must be Mnemon, and at least as new as this client")
    end.

-spec fail(file:filename_all(), unicode:chardata()) -> no_return().
fail(Executable, Cause) -> mnemon:abort({embedded_node, lists:flatten(io_lib:format("~ts: ~ts", [Executable, Cause]))}).

%% The preparation sends requests, so it needs a process of its own.
prepare(#state{port = Port, is_prepared = false} = State) ->
    _ = spawn_link(fun() -> run_preparation(Port) end),
    State;
prepare(#state{port = Port} = State) ->
    _ = try register(?PORT, Port) catch error:badarg -> has_ended end,
    reply({ok, Port}, State).

-spec run_preparation(port()) -> no_return().
run_preparation(Port) ->
    put(?PORT, Port),
    Result = try mnemon_embedded:prepare()
    catch exit:{aborted, {_, _} = Reason} -> {error, Reason}; _:Reason -> {error, {embedded_node, Reason}}
    end,
    exit({prepared, Port, Result}).

reply(Reply, #state{waiting = Waiting} = State) ->
    _ = [gen_server:reply(From, Reply) || From <- Waiting],
    State#state{waiting = []}.

%% Returns once the node has ended, so that the program may delete its directory.
close(Port) ->
    Monitor = monitor(port, Port),
    send(Port, rex, {'$gen_call', {self(), [alias | Monitor]}, {call, init, stop, [], user}}),
    receive {'DOWN', Monitor, _, _, _} -> ok end.
