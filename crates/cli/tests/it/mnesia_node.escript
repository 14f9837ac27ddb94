#!/usr/bin/env escript
%% An Erlang node with Mnesia, which evaluates the expressions on its standard input and prints their values, a line each:
%% mnesia_node.escript NAME COOKIE DIRECTORY.
%%
%% fill() makes tables, write() has three processes write to them until stop(), and rows(Table) returns what export prints of one.

-mode(compile).

main([Name, Cookie, Directory]) ->
    logger:set_primary_config(level, none),
    application:set_env(kernel, inet_dist_use_interface, {127, 0, 0, 1}),
    {ok, _} = net_kernel:start([list_to_atom(Name), longnames]),
    erlang:set_cookie(node(), list_to_atom(Cookie)),
    application:set_env(mnesia, dir, Directory),
    application:set_env(mnesia, dump_log_write_threshold, 100000),
    ok = io:setopts([{encoding, unicode}]),
    evaluate().

evaluate() ->
    case io:get_line("") of
        eof -> ok;
        Line ->
            {ok, Tokens, _} = erl_scan:string(Line),
            {ok, Expressions} = erl_parse:parse_exprs(Tokens),
            {value, Value, _} = erl_eval:exprs(Expressions, [], {value, fun local/2}),
            io:format("~0tp~n", [Value]),
            evaluate()
    end.

local(fill, []) -> fill();
local(write, []) -> write();
local(stop, []) -> stop();
local(rows, [Table]) -> rows(Table).

fill() ->
    Here = [node()],
    ok = mnesia:create_schema(Here),
    ok = mnesia:start(),
    make(users, [{disc_copies, Here}, {record_name, user}, {attributes, [id, value]}]),
    make(ranks, [{ram_copies, Here}, {type, ordered_set}, {attributes, [id, value]}]),
    make(visits, [{disc_copies, Here}, {type, bag}, {attributes, [id, value]}]),
    make(prices, [{disc_only_copies, Here}, {attributes, [id, value]}]),
    make(orders, [{attributes, [id, value]}, {frag_properties, [{n_fragments, 3}, {node_pool, Here}]}]),
    make(marks, [{ram_copies, Here}, {attributes, [id, value]}]),
    [ok = mnesia:dirty_write(users, {user, Id, 0}) || Id <- lists:seq(1, 20000)],
    [ok = mnesia:dirty_write({Table, Id, 0}) || Table <- [ranks, visits, prices], Id <- lists:seq(1, 2000)],
    Order = fun() -> [ok = mnesia:write({orders, Id, 0}) || Id <- lists:seq(1, 500)], ok end,
    ok = mnesia:activity(transaction, Order, [], mnesia_frag),
    ok = mnesia:dirty_write({marks, 0, 0}).

make(Table, Options) ->
    {atomic, ok} = mnesia:create_table(Table, Options).

%% Two processes of transactions over the same records, and one that writes to a table of its own without.
write() ->
    Writers = [spawn_monitor(fun() -> write(Kind, 1) end) || Kind <- [transactions, transactions, dirty]],
    register(writers, spawn(fun() ->
        receive {stop, From} ->
            [Writer ! stop || {Writer, _} <- Writers],
            [monitor(process, Writer) || {Writer, _} <- Writers],
            [receive {'DOWN', _, process, Writer, _} -> ok end || {Writer, _} <- Writers],
            From ! stopped
        end
    end)),
    ok.

stop() ->
    writers ! {stop, self()},
    receive stopped -> ok end.

write(Kind, Number) ->
    receive stop -> ok
    after 0 ->
        change(Kind, Number),
        %% As busy as a shop, and not as a benchmark.
        Number rem 2 == 0 andalso timer:sleep(1),
        write(Kind, Number + 1)
    end.

change(dirty, Number) ->
    Id = rand:uniform(3000),
    case Number rem 4 of
        0 -> ok = mnesia:dirty_delete(prices, Id);
        1 -> ok = mnesia:dirty_update_counter(ranks, 100000 + Id, 1), ok;
        _ -> ok = mnesia:dirty_write({prices, Id, Number})
    end;
change(transactions, Number) ->
    Id = rand:uniform(3000),
    {atomic, _} = mnesia:transaction(fun() ->
        case Number rem 5 of
            0 ->
                mnesia:delete({users, Id}),
                mnesia:delete({visits, Id});
            1 ->
                [mnesia:delete_object(Visit) || Visit <- lists:sublist(mnesia:read(visits, Id), 2)],
                mnesia:write({ranks, Id, Number});
            2 ->
                mnesia:delete({ranks, Id}),
                [mnesia:delete_object(users, User, write) || User <- mnesia:read(users, Id + 1)];
            _ ->
                mnesia:write(users, {user, Id, Number}, write),
                mnesia:write({visits, Id, Number rem 7})
        end
    end),
    mnesia:activity(transaction, fun() -> mnesia:write({orders, Id, Number}) end, [], mnesia_frag).

rows(Table) ->
    Read = fun() -> mnesia:foldl(fun(Record, Rows) -> [{element(2, Record), element(3, Record)} | Rows] end, [], Table) end,
    lists:sort(mnesia:activity(transaction, Read, [], mnesia_frag)).
