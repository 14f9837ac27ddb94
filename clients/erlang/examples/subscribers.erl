%% A subscriber database. To run it on Mnesia, change the module name in the calls and pass Mnesia's nodes.
-module(subscribers).

-export([run/1]).

-include_lib("stdlib/include/qlc.hrl").

-record(subscriber, {number, name, plan, balance}).
-record(plan, {name, cents_per_minute}).

-spec run([node(), ...]) -> [{atom(), term()}].
run(Nodes) ->
    create_tables(Nodes),
    Records = [
        #plan{name = basic, cents_per_minute = 10},
        #plan{name = premium, cents_per_minute = 2},
        #subscriber{number = 1001, name = "Ada", plan = basic, balance = 500},
        #subscriber{number = 1002, name = "Joe", plan = premium, balance = 100},
        #subscriber{number = 1003, name = "Mike", plan = basic, balance = 30}
    ],
    {atomic, ok} = mnemon:transaction(fun() -> lists:foreach(fun mnemon:write/1, Records) end),
    Calls = [charge(Number, Minutes) || {Number, Minutes} <- [{1001, 5}, {1002, 60}, {1003, 3}]],
    Basic = numbers_on(basic),
    Closed = close_empty_accounts(),
    [{calls, Calls}, {basic, Basic}, {closed, Closed}, {minutes_left, minutes_left()}].

%% The first node keeps the subscribers in RAM only, and the others also on disk.
create_tables([Cache | Durable] = Nodes) ->
    {atomic, ok} = mnemon:create_table(subscriber, [
        {attributes, record_info(fields, subscriber)},
        {index, [plan]},
        {disc_copies, Durable},
        {ram_copies, [Cache]}
    ]),
    {atomic, ok} = mnemon:create_table(plan, [{attributes, record_info(fields, plan)}, {disc_copies, Nodes}]),
    ok = mnemon:wait_for_tables([subscriber, plan], 10000).

charge(Number, Minutes) ->
    mnemon:transaction(fun() ->
        [#subscriber{plan = Plan, balance = Balance} = Subscriber] = mnemon:wread({subscriber, Number}),
        [#plan{cents_per_minute = Rate}] = mnemon:read(plan, Plan),
        Left = Balance - Minutes * Rate,
        Left >= 0 orelse mnemon:abort(no_credit),
        ok = mnemon:write(Subscriber#subscriber{balance = Left}),
        Left
    end).

numbers_on(Plan) ->
    Found = mnemon:activity(transaction, fun() -> mnemon:index_read(subscriber, Plan, #subscriber.plan) end),
    lists:sort([Number || #subscriber{number = Number} <- Found]).

close_empty_accounts() ->
    Close = fun
        (#subscriber{number = Number, balance = 0}, Closed) ->
            ok = mnemon:delete({subscriber, Number}),
            [Number | Closed];
        (_, Closed) ->
            Closed
    end,
    mnemon:activity(transaction, fun() -> mnemon:foldl(Close, [], subscriber, write) end).

minutes_left() ->
    Query = qlc:q([
        {S#subscriber.name, S#subscriber.balance div P#plan.cents_per_minute}
     || S <- mnemon:table(subscriber), P <- mnemon:table(plan), S#subscriber.plan =:= P#plan.name
    ]),
    mnemon:activity(transaction, fun() -> qlc:e(qlc:sort(Query)) end).
