%% Lets this node's transactions retry a conflict on a record, or ask for a lock, one at a time in the order of arrival.
%% The nodes then see one request for it from each application node, however many wait.
%%
%% A turn guarantees nothing. It ends after a second, so it cannot cause a deadlock.
-module(mnemon_turns).
-behaviour(gen_server).

-export([start_link/0, take/1, release/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([record_id/0]).

-define(TURN_MS, 1000).

-type record_id() :: {Wire :: atom(), Key :: term()} | mnemon_locks:lock().
-type state() :: #{record_id() => {Holder :: pid(), Timer :: reference(), queue:queue(gen_server:from())}}.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% Waits for the turn on each record. Returns at once if the client stops.
-spec take([record_id()]) -> ok.
take(Ids) ->
    try lists:foreach(fun(Id) -> gen_server:call(?MODULE, {take, Id}, infinity) end, Ids) catch exit:_ -> ok end.

-spec release([record_id()]) -> ok.
release(Ids) -> lists:foreach(fun(Id) -> gen_server:cast(?MODULE, {release, Id, self()}) end, Ids).

-spec init([]) -> {ok, state()}.
init([]) -> {ok, #{}}.

-spec handle_call({take, record_id()}, gen_server:from(), state()) -> {noreply, state()}.
handle_call({take, Id}, From, State) ->
    case State of
        #{Id := {Holder, Timer, Waiting}} -> {noreply, State#{Id := {Holder, Timer, queue:in(From, Waiting)}}};
        _ -> {noreply, grant(Id, queue:from_list([From]), State)}
    end.

-spec handle_cast({release, record_id(), pid()}, state()) -> {noreply, state()}.
handle_cast({release, Id, Pid}, State) ->
    case State of
        #{Id := {Pid, Timer, Waiting}} -> _ = erlang:cancel_timer(Timer), {noreply, grant(Id, Waiting, State)};
        _ -> {noreply, State}
    end.

-spec handle_info({timeout, reference(), record_id()}, state()) -> {noreply, state()}.
handle_info({timeout, Timer, Id}, State) ->
    case State of
        #{Id := {_, Timer, Waiting}} -> {noreply, grant(Id, Waiting, State)};
        _ -> {noreply, State}
    end.

grant(Id, Waiting, State) ->
    case queue:out(Waiting) of
        {empty, _} ->
            maps:remove(Id, State);
        {{value, {Pid, _} = From}, Later} ->
            gen_server:reply(From, ok),
            case is_process_alive(Pid) of
                true -> State#{Id => {Pid, erlang:start_timer(?TURN_MS, self(), Id), Later}};
                false -> grant(Id, Later, State)
            end
    end.
