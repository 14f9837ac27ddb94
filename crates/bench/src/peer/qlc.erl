%% QLC: joins of two ram_copies tables outside a transaction. Prints one line of JSON with the seconds per join.
%%
%% QLC has no hash join. Without a key or an index, it sorts both tables and merges them.
-module(mnemon_bench_qlc).
-export([main/2]).
-compile({parse_transform, qlc}).

main(Orders, Users) ->
    case application:load(mnesia) of
        ok -> measure(Orders, Users);
        {error, _} -> io:format("{\"absent\":\"this Erlang has no mnesia\"}~n")
    end.

measure(Orders, Users) ->
    ok = mnesia:start(),
    {atomic, ok} = mnesia:create_table(users, [{attributes, [id, code, age]}]),
    {atomic, ok} = mnesia:create_table(orders, [{attributes, [id, user, code]}, {index, [user]}]),
    [ok = mnesia:dirty_write({users, N, N, N rem 80}) || N <- lists:seq(0, Users - 1)],
    [ok = mnesia:dirty_write({orders, N, N rem Users, N rem Users}) || N <- lists:seq(0, Orders - 1)],
    Key = qlc:q([{Id, Age} || {_, Id, _, A} <- mnesia:table(orders), {_, B, _, Age} <- mnesia:table(users), A =:= B],
                {join, lookup}),
    Index = qlc:q([{Id, Age} || {_, _, B, Age} <- mnesia:table(users), {_, Id, A, _} <- mnesia:table(orders), A =:= B],
                  {join, lookup}),
    Merge = qlc:q([{Id, Age} || {_, Id, _, A} <- mnesia:table(orders), {_, _, B, Age} <- mnesia:table(users), A =:= B],
                  {join, merge}),
    {ok, Version} = application:get_key(mnesia, vsn),
    io:format("{\"otp\":\"~s\",\"mnesia\":\"~s\",\"key\":~f,\"index\":~f,\"hash\":~f}~n",
              [erlang:system_info(otp_release), Version | [seconds(Query, Orders) || Query <- [Key, Index, Merge]]]).

%% The fastest of three evaluations.
seconds(Query, Rows) ->
    Run = fun() -> Rows = length(mnesia:async_dirty(fun() -> qlc:e(Query) end)) end,
    lists:min([element(1, timer:tc(Run)) || _ <- [1, 2, 3]]) / 1000000.
