%% Texts for people: overviews of the tables, and descriptions of errors.
-module(mnemon_reports).

-export([print_overview/0, print_tables/1, describe_error/1]).

-spec print_overview() -> ok.
print_overview() ->
    Running = mnemon_cluster:members(running),
    io:format("Running Mnemon nodes: ~p~nStopped Mnemon nodes: ~p~n", [Running, mnemon_cluster:members(nodes) -- Running]),
    Print = fun(#{name := Tab, size := Keys, memory_bytes := Bytes} = Def) ->
        io:format("~p: ~b keys, ~b bytes, on ~p~n", [Tab, Keys, Bytes, mnemon_info:replicas(Def)])
    end,
    lists:foreach(Print, mnemon_table:available()).

-spec print_tables([mnemon:table()]) -> ok.
print_tables(Tabs) ->
    mnemon_app:check_running(),
    Print = fun(Tab) ->
        Items = try mnemon_info:table(Tab, all) catch exit:{aborted, {no_exists, _, _}} -> [] end,
        io:format("-- Properties for ~tw table ---~n", [Tab]),
        [io:format("~-20w -> ~tp~n", [Item, Value]) || {Item, Value} <- Items ++ [{tables, Tabs} || Tab =:= schema]]
    end,
    lists:foreach(Print, Tabs).

%% Replaces a reason's atom with a text, and keeps its details. Other terms are returned unchanged.
-spec describe_error(term()) -> term().
describe_error({Wrapper, Reason}) when Wrapper =:= error; Wrapper =:= aborted; Wrapper =:= 'EXIT' ->
    describe_error(Reason);
describe_error(Reason) when tuple_size(Reason) > 0 ->
    setelement(1, Reason, describe_error(element(1, Reason)));
describe_error(active) -> "The operation would remove something that is in use";
describe_error(already_exists) -> "The table, index, copy or setting exists already";
describe_error(bad_index) -> "The index is invalid";
describe_error(bad_type) -> "An argument or record has the wrong type";
describe_error(badarg) -> "An argument is invalid";
describe_error(combine_error) -> "The table's options contradict each other";
describe_error(illegal) -> "The operation is not supported";
describe_error(index_exists) -> "The attribute has an index already";
describe_error(mnesia_down) -> "A node that the transaction needs has stopped";
describe_error(nested_transaction) -> "The operation cannot run inside a transaction";
describe_error(no_exists) -> "The table or item does not exist";
describe_error(no_majority) -> "The table has no quorum";
describe_error(no_transaction) -> "The operation must run inside a transaction";
describe_error(node_not_running) -> "Node not running: the client is stopped, or reaches no Mnemon node";
describe_error(not_a_db_node) -> "The node is not part of the database";
describe_error(not_active) -> "A node that the operation needs is not running";
describe_error(outcome_unknown) -> "The change may have been applied";
describe_error(partly_restored) -> "The restore has stopped after changing some tables";
describe_error(system_limit) -> "A limit was reached";
describe_error(Other) -> Other.
