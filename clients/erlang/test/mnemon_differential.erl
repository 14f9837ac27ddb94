%% Runs the same random programs on Mnesia and on Mnemon, and compares their results and the tables.
%% Results are sorted where Mnesia defines no order. Each program runs on one of three application
%% nodes, one of which has mirrors, and prefers a random Mnemon node. In between, nodes leave, join and restart.
-module(mnemon_differential).

-export([run/4, observe/2, operate/3, order/2]).

-include_lib("stdlib/include/qlc.hrl").

-define(TABLES, [set, ordered_set, bag]).

-spec run(integer(), pos_integer(), [node()], [node()]) -> ok.
run(Seed, Programs, [_, Second, Mirroring] = Apps, Nodes) ->
    rand:seed(exsss, Seed),
    ok = rpc:call(Mirroring, application, set_env, [mnemon_client, local_reads, true]),
    lists:foreach(fun(Tab) -> create(Tab, Apps, Nodes) end, ?TABLES),
    Step = fun(Number) ->
        Number rem 15 =:= 0 andalso change_membership(pick([Second, Mirroring]), pick(?TABLES)),
        compare(program(), pick(Apps), Nodes)
    end,
    try
        lists:foreach(Step, lists:seq(1, Programs))
    after
        rpc:multicall(Apps, application, set_env, [mnemon_client, nodes, Nodes]),
        rpc:call(Mirroring, application, unset_env, [mnemon_client, local_reads])
    end.

%% Each table is named after its type. The first Mnemon node has no replica of the bag.
create(Tab, [_ | Others] = Apps, Nodes) ->
    Options = [{type, Tab}, {record_name, item}, {attributes, [key, tag, value]}, {index, [tag]}],
    Copies = case Tab of bag -> Others ++ tl(Nodes); _ -> Apps end,
    {atomic, ok} = mnesia:create_table(Tab, [{ram_copies, Apps} | Options]),
    {atomic, ok} = mnemon:create_table(Tab, [{ram_copies, Copies} | Options]).

change_membership(Node, Tab) ->
    Rejoin = [{del_table_copy, [Tab, Node]}, {table_info, [Tab, storage_type]}, {add_table_copy, [Tab, Node, ram_copies]}],
    Calls = pick([[{stop, []}, {dirty_read, [Tab, 1]}, {start, []}] | [Rejoin || Tab =/= bag]]),
    Run = fun(Db) -> [outcome(rpc:call(Node, Db, F, Args)) || {F, Args} <- Calls ++ [{wait_for_tables, [?TABLES, 20000]}]] end,
    mnemon_suite:same(Calls, Run(mnesia), Run(mnemon)).

outcome({badrpc, {'EXIT', {aborted, _}}}) -> aborted;
outcome(Result) -> Result.

compare(Program, App, Nodes) ->
    ok = rpc:call(App, application, set_env, [mnemon_client, nodes, lists:uniq([pick(Nodes) | Nodes])]),
    Before = contents(mnesia),
    %% The mirrors may still lack the writes of other nodes.
    mnemon_suite:eventually(fun() -> erpc:call(App, fun() -> contents(mnemon) end) =:= Before end),
    [Expected, Found] = [erpc:call(App, ?MODULE, observe, [Db, Program]) || Db <- [mnesia, mnemon]],
    %% A synchronous transaction follows the asynchronous writes of its node.
    {atomic, _} = erpc:call(App, mnesia, sync_transaction, [fun() -> [mnesia:delete({Tab, none}) || Tab <- ?TABLES] end]),
    mnemon_suite:same({Before, Program}, Expected, Found).

-spec observe(module(), term()) -> list().
observe(Db, Program) ->
    put(written, []),
    Results = lists:flatten([execute(Db, Program)]),
    Results ++ contents(Db).

contents(Db) -> [order(Tab, Db:dirty_match_object(Tab, {item, '_', '_', '_'})) || Tab <- ?TABLES].

%%% Generation

program() ->
    case rand:uniform(40) of
        1 -> {pick(?TABLES), clear_table};
        N when N < 8 -> {activity, pick([async_dirty, sync_dirty]), steps(pick(?TABLES), 1)};
        _ -> transaction(pick(?TABLES), 2)
    end.

transaction(Tab, Depth) -> {transaction, steps(Tab, Depth), pick([abort, throw, exit | lists:duplicate(6, commit)])}.

steps(Tab, Depth) -> [step(pick([Tab, Tab, Tab | ?TABLES]), Depth) || _ <- lists:seq(1, rand:uniform(10))].

step(Tab, Depth) ->
    case rand:uniform(11) of
        11 -> {Tab, pick([write_lock_table, read_lock_table, {lock, key()}])};
        1 when Depth > 0 -> transaction(Tab, Depth - 1);
        N when N < 5 -> {Tab, {write, record()}};
        5 -> {Tab, pick([{delete, key()}, {delete_object, record()}, {delete_first, key()}, {purge, tag()}])};
        _ -> {Tab, pick(reads(Tab))}
    end.

reads(Tab) ->
    [{read, key()}, all_keys, {match_object, pattern()}, {select, spec()}, {chunks, spec(), rand:uniform(4)},
     {select_reverse, spec()}, {reverse_chunks, spec(), rand:uniform(4)}, {index_read, tag(), pick([tag, 3])}, {index_match_object, {item, '_', tag(), '_'}},
     {fold, pick([foldl, foldr])}, {walk, first, next}, {walk, last, prev}, {join, pick(?TABLES), tag()}]
    ++ [{neighbour, pick([next, prev]), key()} || Tab =:= ordered_set].

record() -> {item, key(), tag(), value()}.
key() -> pick([1, 2, 3, -7, 2.5, a, <<"a">>, "a", {a, 1}, {a, 2}]).
tag() -> pick([red, <<"red">>, 7]).
value() -> pick([1, 2, 3, {a, [1.5]}, #{a => 1}]).
pattern() -> {item, pick(['_', '$1', {a, '_'}, key()]), pick(['_', tag()]), pick(['_', '_', '$1', value()])}.

spec() -> [clause() || _ <- lists:seq(1, rand:uniform(2))].

clause() ->
    Guard = pick([{'>', '$2', 1}, {is_integer, '$2'}, {'<', '$2', {element, 2, '$_'}}, {'==', {'+', '$2', 1}, 3}]),
    {{item, pick(['$1', '_', key()]), pick(['_', tag()]), '$2'}, pick([[], [Guard]]), [pick(['$_', '$$', '$2'])]}.

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

%%% Execution

execute(Db, {activity, Kind, Steps}) ->
    Db:activity(Kind, fun() -> [execute(Db, Step) || Step <- Steps] end);
execute(Db, {transaction, Steps, End}) ->
    case Db:transaction(fun() -> finish(Db, End, [execute(Db, Step) || Step <- Steps]) end) of
        {aborted, {throw, Results}} -> [Results, throw];
        {Outcome, Results} -> [Results, Outcome]
    end;
execute(Db, {Tab, Operation} = Step) ->
    Result = case Db =:= mnesia andalso mnesia:is_transaction() andalso lists:member(Tab, get(written)) of
        true -> reference(Tab, Operation);
        false -> operate(Db, Tab, Operation)
    end,
    %% Only changes return ok, or a list of ok.
    lists:member(ok, lists:flatten([Result])) andalso put(written, [Tab | get(written)]),
    {Step, order(Tab, Result)}.

%% Once a transaction has changed a table, these functions of Mnesia can contradict its own read and
%% select/2. The expected result is then derived from select/2.
reference(Tab, {chunks, Spec, _}) -> mnesia:select(Tab, Spec);
reference(Tab, {Verb, Pattern}) when Verb =:= match_object; Verb =:= index_match_object ->
    mnesia:select(Tab, [{Pattern, [], ['$_']}]);
reference(Tab, {walk, _, next}) -> lists:usort(mnesia:select(Tab, [{{item, '$1', '_', '_'}, [], ['$1']}]));
reference(Tab, {walk, _, prev}) -> lists:reverse(reference(Tab, {walk, first, next}));
reference(Tab, {neighbour, Step, From}) ->
    Keys = [Key || Key <- reference(Tab, {walk, any, Step}), Key /= From, (Key > From) =:= (Step =:= next)],
    hd(Keys ++ ['$end_of_table']);
reference(bag, {fold, _}) -> reference(bag, {match_object, {item, '_', '_', '_'}});
reference(bag, {purge, Tag}) ->
    [mnesia:delete_object(bag, Record, write) || Record <- reference(bag, {match_object, {item, '_', Tag, '_'}})];
reference(Tab, Operation) -> operate(mnesia, Tab, Operation).

finish(_Db, commit, Results) -> Results;
finish(Db, abort, Results) -> Db:abort(Results);
finish(_Db, Class, Results) -> erlang:Class(Results).

-spec operate(module(), atom(), term()) -> term().
operate(Db, Tab, Verb) when is_atom(Verb) -> Db:Verb(Tab);
operate(Db, Tab, {lock, Key}) -> is_list(Db:lock({record, Tab, Key}, write));
operate(Db, Tab, {delete_first, Key}) ->
    [Db:delete_object(Tab, Record, write) || Record <- lists:sublist(lists:sort(Db:read(Tab, Key)), 1)];
operate(Db, Tab, {purge, Tag}) ->
    Purge = fun(Record, Acc) -> [Db:delete_object(Tab, Record, write) || element(3, Record) =:= Tag] ++ Acc end,
    Db:foldl(Purge, [], Tab, write);
operate(Db, Tab, {chunks, Spec, Limit}) -> chunks(Db, Db:select(Tab, Spec, Limit, read));
%% Mnesia has select_reverse only since OTP 29.
operate(mnesia, Tab, {select_reverse, Spec}) -> lists:reverse(mnesia:select(Tab, Spec));
operate(mnesia, Tab, {reverse_chunks, Spec, _}) -> operate(mnesia, Tab, {select_reverse, Spec});
operate(Db, Tab, {reverse_chunks, Spec, Limit}) -> chunks(Db, Db:select_reverse(Tab, Spec, Limit, read));
operate(Db, Tab, {index_read, Tag, Attribute}) -> lists:sort(Db:index_read(Tab, Tag, Attribute));
operate(Db, Tab, {index_match_object, Pattern}) -> lists:sort(Db:index_match_object(Tab, Pattern, tag, read));
operate(Db, Tab, {match_object, {_, _, Tag, _} = Pattern}) when Tag =/= '_' ->
    lists:sort(Db:match_object(Tab, Pattern, read));
operate(Db, Tab, {fold, Fold}) -> Db:Fold(fun(Record, Acc) -> [Record | Acc] end, [], Tab);
operate(Db, Tab, {walk, Start, Step}) -> walk(Db, Tab, Step, Db:Start(Tab));
operate(Db, Tab, {neighbour, Step, Key}) -> Db:Step(Tab, Key);
operate(Db, Tab, {join, Other, Tag}) ->
    Query = qlc:q([{A, B} || A <- Db:table(Tab), element(3, A) =:= Tag,
                             B <- Db:table(Other), element(4, A) =:= element(2, B)]),
    lists:sort(qlc:e(Query));
operate(Db, Tab, {Verb, Argument}) -> Db:Verb(Tab, Argument, write).

chunks(_Db, '$end_of_table') -> [];
chunks(Db, {Results, Cursor}) -> Results ++ chunks(Db, Db:select(Cursor)).

walk(_Db, _Tab, _Step, '$end_of_table') -> [];
walk(Db, Tab, Step, Key) -> [Key | walk(Db, Tab, Step, Db:Step(Tab, Key))].

-spec order(mnemon:table_type(), term()) -> term().
order(Type, Results) when Type =/= ordered_set, is_list(Results) -> lists:sort(Results);
order(_Type, Result) -> Result.
