%% Runs a request for which a node sends records in batches, and waits for a response to each.
-module(mnemon_conversation).

-export([run/3]).

%% Begin takes the ID of the conversation, and returns the first request. If Respond fails, the node is told to
%% stop, and the request has no effect.
-spec run(fun((binary()) -> tuple()), fun(([tuple()], Acc) -> {term(), Acc}), Acc) -> {mnemon_rpc:reply(), Acc}.
run(Begin, Respond, Acc) ->
    Id = mnemon_rpc:new_id(),
    continue(mnemon_rpc:call(mnemon_rpc:configured(), schema, Begin(Id)), Id, Respond, Acc).

continue({Node, {ok, Records}}, Id, Respond, Acc) ->
    try Respond(Records, Acc) of
        {Response, Next} -> continue(mnemon_rpc:call([Node], schema, {continue, Id, Response}), Id, Respond, Next)
    catch
        Class:Reason:Stack ->
            _ = mnemon_rpc:call([Node], schema, {continue, Id, cancel}),
            erlang:raise(Class, Reason, Stack)
    end;
continue({_, Reply}, _Id, _Respond, Acc) ->
    {Reply, Acc}.
