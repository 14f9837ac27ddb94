%% The application mnemon, which a renamed program starts and stops in place of mnesia. It controls the client.
-module(mnemon_alias).
-behaviour(application).
-behaviour(supervisor).

-export([start/2, stop/1, init/1]).

-spec start(application:start_type(), term()) -> {ok, pid()} | {error, term()}.
start(_Type, _Args) ->
    case mnemon_app:resume() of
        ok -> {ok, _} = supervisor:start_link(?MODULE, []);
        Error -> Error
    end.

-spec stop(term()) -> ok.
stop(_State) -> mnemon_app:suspend().

-spec init([]) -> {ok, {supervisor:sup_flags(), []}}.
init([]) -> {ok, {#{}, []}}.
