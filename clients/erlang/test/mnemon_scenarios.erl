%% Fixed programs for the behaviour that random programs do not reach. Most are compared with Mnesia.
-module(mnemon_scenarios).

-export([tests/2]).

-include_lib("stdlib/include/qlc.hrl").

-spec tests([node()], [node()]) -> [{atom(), fun(() -> term())}].
tests(Peers, Nodes) ->
    Compared = [{errors, fun errors/2}, {activities, fun activities/2}, {schema, fun schema/2},
                {transformations, fun transformations/2}, {replicas, fun replicas/2}, {events, fun events/2},
                {start_up, fun start_up/2}, {any_atom, fun any_atom/2}, {fragments, fun fragments/2},
                {pages, fun pages/2}, {contention, fun contention/2}],
    [{Name, fun() -> mnemon_suite:same(Name, Run(mnesia, Peers), Run(mnemon, Nodes)) end} || {Name, Run} <- Compared]
    ++ [{linear_cost, fun linear_cost/0}, {conflict_with_own_dirty_write, fun own_conflict/0},
        {long_transactions, fun() -> long_transactions(Nodes) end}].

%% Each run of a transaction lasts until another node has changed both of its tables, or is blocked by its locks.
long_transactions([First, Second, Third] = Nodes) ->
    {atomic, ok} = mnemon:create_table(hot_ram, [{ram_copies, [First, Second]}]),
    {atomic, ok} = mnemon:create_table(hot_disc, [{disc_copies, Nodes}]),
    Tabs = [hot_ram, hot_disc],
    Elixir = 'Elixir.Mnemon',
    Add = fun() -> [{ok, _} = Elixir:update_counter(Third, Tab, k, 1) || Tab <- Tabs] end,
    Add(),
    Outlast = fun() ->
        {_, Writer} = spawn_monitor(Add),
        receive {'DOWN', Writer, _, _, normal} -> none after 500 -> Writer end
    end,
    InErlang = fun() ->
        Rows = [Row || Tab <- Tabs, Row <- mnemon:read(Tab, k)],
        Writer = Outlast(),
        [ok = mnemon:write({Tab, k, Count + 1000}) || {Tab, k, Count} <- Rows],
        Writer
    end,
    InElixir = fun(Tx) ->
        Rows = [Row || Tab <- Tabs, {ok, [Row]} <- [Elixir:read(Tx, Tab, k)]],
        Writer = Outlast(),
        [ok = Elixir:write(Tx, {Tab, k, Count + 1000}) || {Tab, k, Count} <- Rows],
        Writer
    end,
    Await = fun(Writer) -> receive {'DOWN', Writer, _, _, Reason} -> normal = Reason end end,
    {atomic, AfterErlang} = mnemon:transaction(InErlang, [], 20),
    Await(AfterErlang),
    {ok, AfterElixir} = Elixir:transaction(Nodes, InElixir),
    Await(AfterElixir),
    [2, 2] = [Count div 1000 || Tab <- Tabs, {_, k, Count} <- mnemon:dirty_read(Tab, k)].

own_conflict() ->
    {atomic, ok} = mnemon:create_table(own, []),
    Count = fun() -> mnemon:read(own, k), mnemon:write({own, x, mnemon:dirty_update_counter(own, k, 1)}) end,
    {aborted, nomore} = mnemon:transaction(Count).

%% Runs calls of the form {Function, Argument...} in order.
calls(Db, Calls) ->
    [{Name, mnemon_suite:caught(fun() -> apply(Db, Name, Args) end)} || Call <- Calls, [Name | Args] <- [tuple_to_list(Call)]].

errors(Db, _Nodes) ->
    {atomic, ok} = Db:create_table(e, []),
    Inside = [{read, e, 1}, {read, absent, 1}, {read, 7}, {write, {absent, 1, 2}}, {write, {e, 1, 2, 3}},
              {write, 7}, {write, e, {other, 1, 2}, write}, {delete, {absent, 1}},
              {match_object, {e, '_', '_', '_'}}, {index_read, e, 1, val}, {index_read, e, 1, nothing},
              {select, '$end_of_table'}, {write_lock_table, e}, {read_lock_table, absent}, {lock, strange, read},
              {lock, {table, e}, strange}, {lock, {global, name, nodes}, read}, {lock, {record, e, 1}, read}],
    Options = [{type, list}, {attributes, [key]}, {colour, red}, {index, [nothing]}, {record_name, 7}],
    {atomic, Results} = Db:transaction(fun() ->
        calls(Db, [{read, e, 1, strange}, {delete_object, {e, '_', 1}}, {create_table, e2, []}, {clear_table, e} | Inside])
    end),
    Results ++ calls(Db, Inside ++ [{create_table, e2, [Option]} || Option <- Options] ++ [
        {create_table, e, []}, {delete_table, absent}, {clear_table, absent}, {dirty_read, absent, 1},
        {dirty_write, {absent, 1, 2}}, {dirty_write, {e, 1, 2, 3}}, {dirty_select, e, [bad]},
        {table_info, absent, type}, {table_info, absent, size}, {table_info, e, colour},
        {wait_for_tables, [e, absent], 10}, {del_table_index, e, val}, {subscribe, weather},
        {write_table_property, e, {}}, {create_table, e2, [{user_properties, [{}]}]}, {set_debug_level, none},
        {system_info, colour}, {deactivate_checkpoint, absent}
    ]).

activities(Db, _Nodes) ->
    {atomic, ok} = Db:create_table(a, [{type, ordered_set}]),
    Inside = fun(Calls) -> fun() -> calls(Db, Calls) end end,
    Cursor = fun() ->
        ok = Db:write({a, cursor, Db:is_transaction()}),
        Opened = qlc:cursor(qlc:q([Record || Record <- Db:table(a, [{n_objects, 1}])])),
        try qlc:next_answers(Opened, all_remaining) after qlc:delete_cursor(Opened) end
    end,
    Endings = [fun Db:is_transaction/0, fun() -> throw(ball) end, fun() -> exit(door) end,
               fun() -> Db:write({a, aborted, 1}), Db:abort(why) end],
    Nested = [{activity, Kind, Fun} || Kind <- [transaction, {sync_transaction, 3}, async_dirty], Fun <- Endings],
    {aborted, {oops, [_ | _]}} = Db:transaction(fun() -> error(oops) end),
    Db:activity(transaction, Inside(Nested)) ++ calls(Db, [{dirty_all_keys, a} | Nested] ++ [
        {transaction, fun lists:reverse/1, [[1, 2]]}, {activity, strange, hd(Endings)},
        {dirty_update_counter, a, n, 5}, {dirty_update_counter, {a, n}, -9}, {dirty_update_counter, a, m, -1},
        {transaction, Inside([{write, {a, 1, x}}, {dirty_read, a, 1}, {dirty_update_counter, a, m, -1}, {read, a, 1}])},
        {transaction, Inside([{write, {a, 1.0, y}}])}, {dirty_read, a, 1},
        {transaction, Cursor}, {async_dirty, Cursor}, {dirty_first, a}, {dirty_prev, a, n}
    ]).

schema(Db, _Nodes) ->
    Items = [type, arity, attributes, index, record_name, wild_pattern, size, access_mode, load_order, user_properties],
    Info = [{table_info, s, Item} || Item <- Items],
    calls(Db, [
        {create_table, s, [{type, bag}, {record_name, r}, {attributes, [k, a, b]}, {user_properties, [{p, 1}]}]},
        {dirty_write, s, {r, 1, 2, 3}}, {dirty_write, s, {r, 1, 2, 4}}, {dirty_update_counter, s, 1, 1},
        {add_table_index, s, 4}, {add_table_index, s, b}, {dirty_index_read, s, 3, b}
    ] ++ Info ++ [
        {del_table_index, s, b}, {change_table_load_order, s, 5}, {write_table_property, s, {q, 2}},
        {read_table_property, s, q}, {delete_table_property, s, p}, {read_table_property, s, p},
        {change_table_access_mode, s, read_only}, {change_table_access_mode, s, read_only},
        {transaction, fun() -> Db:write(s, {r, 2, 2, 2}, write) end}, {delete_table, s}, {del_table_copy, s, node()},
        {transform_table, s, fun(Record) -> Record end, [k, a, b]}
    ] ++ Info ++ [{change_table_access_mode, s, read_write}, {delete_table, s}, {dirty_read, s, 1}]).

start_up(Db, _Nodes) ->
    [] = proplists:get_keys(mnesia:system_info(all)) -- proplists:get_keys(Db:system_info(all)),
    {[_ | _], u} = Db:error_description({aborted, {no_exists, u}}),
    calls(Db, [
        {create_table, [{name, u}, {type, bag}]}, {table_info, u, type}, {change_config, extra_db_nodes, [node()]},
        {change_config, colour, red}, {system_info, directory}, {set_master_nodes, []}, {set_master_nodes, u, []},
        {force_load_table, u}, {change_table_majority, u, true}, {dump_log},
        {error_description, {error, strange}}, {info}, {schema, u}, {delete_table, u}
    ]).

any_atom(Db, _Nodes) ->
    lists:append([calls(Db, [
        {create_table, Tab, [{attributes, [id, 'admin?', '']}, {index, ['admin?']}]}, {dirty_write, {Tab, 1, true, x}},
        {transaction, fun() -> Db:index_read(Tab, true, 'admin?') end}, {table_info, Tab, attributes},
        {transform_table, Tab, ignore, [id, 'a b', c]}, {dirty_match_object, {Tab, '_', true, '_'}},
        {async_dirty, fun() -> lists:member(Tab, Db:system_info(tables)) end}, {delete_table, Tab}
    ]) || Tab <- ['Elixir.Shop.Größe', db0]]).

fragments(Db, _Nodes) ->
    Inside = fun(Fun) -> Db:activity(sync_transaction, Fun, [], mnesia_frag) end,
    Read = fun() -> {Db:table_info(f, n_fragments), Db:read(f, 7), lists:sort(Db:all_keys(f))} end,
    {atomic, ok} = Db:create_table(f, [{frag_properties, [{n_fragments, 2}, {node_pool, [node()]}]}]),
    Inside(fun() -> [Db:write({f, Key, Key}) || Key <- lists:seq(1, 20)] end),
    [Inside(Read), Db:change_table_frag(f, {add_frag, [node()]}), Inside(Read), Db:delete_table(f)].

transformations(Db, Nodes) ->
    calls(Db, [
        {create_table, t, [{index, [val]}, {ram_copies, tl(Nodes)}]}, {sync_dirty, fun() -> Db:write({t, 1, 2}) end},
        {transform_table, t, fun({t, K, V}) -> {u, K, V + 1, new} end, [key, renamed, added], u},
        {dirty_read, t, 1}, {dirty_index_read, t, 3, renamed}, {table_info, t, wild_pattern},
        {transform_table, t, ignore, [a, b, c]}, {table_info, t, attributes}, {dirty_read, t, 1}
    ]).

replicas(Db, [A, B, C] = Nodes) ->
    Numbers = fun(Listed) -> [N || {N, Node} <- lists:enumerate(Nodes), lists:member(Node, Listed)] end,
    Change = fun(Call) ->
        [{_, Result}] = calls(Db, [Call]),
        lists:member(Result, [ok, {atomic, ok}]) orelse error({Call, Result}),
        {Db:dirty_read(r, 1), [Numbers(Db:table_info(r, Type)) || Type <- [ram_copies, disc_copies]]}
    end,
    [Change(Call) || Call <- [
        {create_table, r, [{disc_copies, [A]}]}, {dirty_write, {r, 1, 2}}, {add_table_copy, r, B, ram_copies},
        {change_table_copy_type, r, B, disc_copies}, {move_table_copy, r, B, C}, {del_table_copy, r, A}
    ]].

events(Db, _Nodes) ->
    Local = calls(Db, [{subscribe, system}, {subscribe, system}, {report_event, hello}, {subscribe, activity}]),
    Reported = receive {mnesia_system_event, {mnesia_user, _} = Event} -> Event after 10000 -> timeout end,
    {atomic, ok} = Db:transaction(fun() -> Db:delete({plan, none}) end),
    receive {mnesia_activity_event, {complete, {tid, _, _}}} -> ok after 10000 -> error(timeout) end,
    Ended = calls(Db, [{unsubscribe, system}, {unsubscribe, activity}]),
    [Reported | Local] ++ Ended ++
        lists:append([table_events(Db, Type, Detail) || Type <- [set, bag], Detail <- [simple, detailed]]).

table_events(Db, Type, Detail) ->
    {atomic, ok} = Db:create_table(v, [{type, Type}, {record_name, w}]),
    {ok, _} = Db:subscribe({table, v, Detail}),
    Changes = [{write, {w, 1, a}}, {write, {w, 1, b}}] ++ [{delete_object, {w, 1, a}} || Type =:= bag] ++ [{delete, 1}],
    [{atomic, ok} = Db:transaction(fun() -> Db:Verb(v, What, write) end) || {Verb, What} <- Changes],
    Events = [table_event() || _ <- Changes],
    {ok, _} = Db:unsubscribe({table, v, Detail}),
    {atomic, ok} = Db:delete_table(v),
    Events.

%% The next event, without its activity ID.
table_event() ->
    receive {mnesia_table_event, Event} -> erlang:delete_element(tuple_size(Event), Event)
    after 10000 -> error(timeout)
    end.

%% Tables that span several pages, read through a node without a replica.
pages(Db, Nodes) -> lists:append([pages(Db, tl(Nodes), Type) || Type <- [ordered_set, bag]]).

pages(Db, Nodes, Type) ->
    {atomic, ok} = Db:create_table(p, [{type, Type}, {ram_copies, Nodes}]),
    {atomic, _} = Db:sync_transaction(fun() -> [Db:write({p, 2 * N, V}) || N <- lists:seq(1, 300), V <- [a, b]] end),
    Run = fun(Operation) -> mnemon_differential:order(Type, mnemon_differential:operate(Db, p, Operation)) end,
    Dirty = Db:async_dirty(Run, [{fold, foldr}]),
    {atomic, Results} = Db:transaction(fun() ->
        [ok = Db:write({p, Key, new}) || Key <- [1, 513, 514, 2000]],
        ok = Db:delete({p, 512}),
        [Run({chunks, [{{p, '_', '_'}, [], ['$_']}], 7}), Run({walk, first, next})]
    end),
    {atomic, ok} = Db:delete_table(p),
    [Dirty | Results].

%% No increment is lost, although each is made in a nested transaction whose exits are caught.
contention(Db, Nodes) ->
    {atomic, ok} = Db:create_table(c, [{ram_copies, Nodes}]),
    Add = fun(Key) -> Db:write({c, Key, 1 + lists:sum([N || {_, _, N} <- Db:wread({c, Key})])}) end,
    Nested = fun() -> Db:transaction(Add, [b]) end,
    Both = fun() -> Add(a), case Db of mnemon -> mnemon_suite:caught(Nested); mnesia -> Nested() end end,
    Work = fun() -> [{atomic, _} = Db:sync_transaction(Both) || _ <- lists:seq(1, 10)] end,
    Workers = [spawn_monitor(Work) || _ <- lists:seq(1, 4)],
    Exits = [receive {'DOWN', Monitor, _, _, Reason} -> Reason end || {_, Monitor} <- Workers],
    Exits ++ calls(Db, [{dirty_read, c, a}, {dirty_read, c, b}]).

%% Counts reductions and bytes sent, which do not depend on the machine's load.
linear_cost() ->
    {atomic, ok} = mnemon:create_table(queue, [{type, ordered_set}, {index, [val]}]),
    [Small, Large] = [cost(Size) || Size <- [50, 400]],
    [] = [{A, B} || {A, B} <- lists:zip(Small, Large), B > 16 * A].

cost(Size) ->
    Each = fun(Step) -> {atomic, ok} = mnemon:transaction(fun lists:foreach/2, [Step, lists:seq(1, Size)]) end,
    Before = counters(),
    Each(fun(N) -> mnemon:write({queue, N, N}), [_] = mnemon:index_read(queue, N, val) end),
    Each(fun(N) ->
        {aborted, no} = mnemon:transaction(fun() -> mnemon:delete({queue, N}), mnemon:abort(no) end),
        N = mnemon:first(queue),
        mnemon:delete({queue, N})
    end),
    lists:zipwith(fun erlang:'-'/2, counters(), Before).

counters() ->
    {_, {output, Bytes}} = statistics(io),
    [Bytes, element(2, process_info(self(), reductions))].
