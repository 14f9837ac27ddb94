%% The Erlang side of terms.rs. `Call` sends a request to a registered name of the server.
-module(terms).
-export([round_trip/1, compare/3]).

values() ->
    [0, 1, 2, -3, 1.0, 2.5, -1.0e30, float(1 bsl 64), (1 bsl 63) - 1, -(1 bsl 63), -(1 bsl 63) - 1,
     1 bsl 64, 1 bsl 128, -(1 bsl 200), 1 bsl 2100, a, t, true, false, '', '$01', '$mnemon:erlang',
     '$u128:000000000000000000018446744073709551616', self(), whereis(init), make_ref(), make_ref(),
     hd(erlang:ports()), fun lists:map/2, closure(1), closure(self()), {}, {a}, {a, 1}, {1, <<1:1>>},
     {a, -(1 bsl 70)}, #{}, #{a => 1}, #{a => 1.0, self() => 2}, [], "ab", [a], [a | b], [a | <<>>],
     [$a, $b | 1], [a, '$mnemon:erlang', b], {['$mnemon:erlang', '8:bits', <<128>>, 1]},
     <<>>, <<"a">>, <<1, 2, 3>>, <<1:1>>, <<"a", 1:3>>].

closure(Value) -> fun() -> Value end.

round_trip(Call) ->
    ok = Call(mnemon, {create_table, t, [{attributes, [k, a, b]}, {index, [a]}]}),
    Values = values() ++ [dict:from_list([{a, 1}]), ets:new(t, []), maps:from_list([{V, V} || V <- values()])],
    Records = [{t, V, V, #{V => [V | V]}} || V <- Values],
    [ok = Call(t, {write, Record}) || Record <- Records],
    [begin
         {ok, [Record]} = Call(t, {read, Key}),
         {ok, Indexed} = Call(t, {index_read, a, Key}),
         {Key, true} = {Key, lists:member(Record, Indexed)}
     end || {t, Key, _, _} = Record <- Records],
    {ok, Keys} = Call(t, all_keys),
    {[], []} = {Keys -- Values, Values -- Keys},
    %% An equal fun from another process is the same key, and the stored fun can be called.
    Self = self(),
    spawn(fun() -> Self ! {created, closure(1)} end),
    {ok, [{t, Fun, _, _}]} = receive {created, Other} -> Call(t, {read, Other}) end,
    1 = Fun().

compare(Call, Seed, Count) ->
    rand:seed(exsss, Seed),
    put(values, values()),
    [compare_table(Call, Type, Count) || Type <- [set, ordered_set, bag]].

compare_table(Call, Type, Count) ->
    ok = Call(mnemon, {create_table, t, [{type, Type}, {attributes, [k, a, b]}, {index, [a]}]}),
    Ets = ets:new(t, [Type, {keypos, 2}]),
    [ets:insert(Ets, {t, value(), value(), value()}) || _ <- lists:seq(1, 80)],
    Records = ets:tab2list(Ets),
    [ok = Call(t, {write, Record}) || Record <- Records],
    [check(Call, Ets, [clause(pick(Records)) || _ <- lists:seq(1, pick([1, 1, 1, 2, 3]))])
     || _ <- lists:seq(1, Count)],
    ok = Call(mnemon, {delete_table, t}).

check(Call, Ets, [{Head, _, _} | _] = Spec) ->
    All = scan(Ets, Spec),
    Limit = rand:uniform(5),
    {Request, Expected, Length} =
        case rand:uniform(6) of
            1 -> {{exact_select, Spec, Limit}, All, min(Limit, length(All))};
            2 -> Objects = scan(Ets, [{Head, [], ['$_']}]), {{exact_select, [{Head, [], ['$_']}]}, Objects, length(Objects)};
            _ -> {{exact_select, Spec}, All, length(All)}
        end,
    Found =
        case Call(mnemon, pick([erlang:insert_element(2, Request, t), {transaction_open, <<"id">>, [], {t, Request}}])) of
            {error, Why} -> error({Request, Why});
            Reply -> element(2, Reply)
        end,
    IsOrdered = ets:info(Ets, type) =:= ordered_set andalso Length =:= length(Expected),
    IsSame = length(Found) =:= Length andalso Found -- unsigned_zeros(Expected) =:= []
        andalso (not IsOrdered orelse Found == Expected),
    IsSame orelse error({ets:info(Ets, type), Request, {missing, Expected -- Found}, {extra, Found -- Expected}}).

%% The extra clause forces a scan. Otherwise ETS looks up a key pattern such as #{} as if it were a value.
scan(Ets, Spec) -> ets:select(Ets, Spec ++ [{'_', [false], [never]}]).

%% OTP 27 distinguishes -0.0 from 0.0.
unsigned_zeros(Float) when is_float(Float), Float == 0 -> 0.0;
unsigned_zeros([Head | Tail]) -> [unsigned_zeros(Head) | unsigned_zeros(Tail)];
unsigned_zeros(Tuple) when is_tuple(Tuple) -> list_to_tuple(unsigned_zeros(tuple_to_list(Tuple)));
unsigned_zeros(Map) when is_map(Map) -> maps:from_list(unsigned_zeros(maps:to_list(Map)));
unsigned_zeros(Other) -> Other.

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

value() ->
    case rand:uniform(8) of
        1 -> {pick([a, 1]), value()};
        2 -> [pick([a, $a, pick(get(values))]) | value()];
        3 -> rand:uniform(5) - 2;
        _ -> pick(get(values))
    end.

clause({t, Key, A, B}) ->
    Head = pick([pick(['_', '$1']), {t, '$1', '$2', '$3'}, {t, '$2', '$1', '_'}, {t, pattern(Key), '_', '$3'},
                 {pattern(t), pattern(Key), pattern(A), pattern(B)}]),
    Variables = ['$_' | variables(Head)],
    Guards = [guard(Variables) || _ <- lists:seq(1, pick([0, 0, 1, 1, 2]))],
    {Head, Guards, [pick(['$_', '$$', expression(Variables, 1), expression(Variables, 2)])]}.

%% Replaces parts of a value with wildcards and variables.
pattern(Value) ->
    case {rand:uniform(5), Value} of
        {1, _} -> '_';
        {2, _} -> pick(['$0', '$1', '$2', '$10']);
        {_, [Head | Tail]} -> [pattern(Head) | pattern(Tail)];
        _ when is_tuple(Value) -> list_to_tuple([pattern(Part) || Part <- tuple_to_list(Value)]);
        _ when is_map(Value) -> maps:map(fun(_, Part) -> pattern(Part) end, Value);
        _ -> Value
    end.

variables([Head | Tail]) -> variables(Head) ++ variables(Tail);
variables(Tuple) when is_tuple(Tuple) -> variables(tuple_to_list(Tuple));
variables(Map) when is_map(Map) -> variables(maps:values(Map));
variables(Other) -> [Other || lists:member(Other, ['$0', '$1', '$2', '$3', '$10'])].

guard(Variables) ->
    Comparison = pick(['<', '=<', '>', '>=', '==', '/=', '=:=', '=/=']),
    case rand:uniform(8) of
        1 -> {pick(['and', 'or', 'xor', 'andalso', 'orelse']), guard(Variables), guard(Variables)};
        2 -> {'not', guard(Variables)};
        3 -> expression(Variables, 1);
        4 -> {Comparison, expression(Variables, 1), pick(Variables)};
        5 -> {Comparison, expression(Variables, 0), pick(Variables)};
        _ -> {Comparison, pick([{element, 2, '$_'} | Variables]), {const, value()}}
    end.

expression(Variables, 0) ->
    pick([pick(Variables), pick(Variables), rand:uniform(4) - 2, {const, value()}]);
expression(Variables, Depth) ->
    [A, B, C] = [expression(Variables, rand:uniform(Depth) - 1) || _ <- [a, b, c]],
    Unary = [is_atom, is_binary, is_float, is_function, is_integer, is_list, is_map, is_number, is_pid, is_port,
             is_reference, is_tuple, 'not', abs, hd, tl, length, map_size, size, bit_size, node, round, trunc,
             float, '+', '-', 'bnot'],
    Binary = ['+', '-', '*', '/', 'div', 'rem', 'band', 'bor', 'bxor', element, map_get, is_map_key, '<', '==',
              'and', 'orelse'],
    %% These are used if the installed OTP has them.
    Newer = [{F, A} || F <- [byte_size, tuple_size, is_boolean, is_bitstring, floor, ceil]]
        ++ [{F, A, B} || F <- [min, max, is_function]] ++ [{binary_part, A, B, C}],
    pick([{{A, B}}, [A | B], #{key => A}, {is_record, A, a, 2}, {is_record, A, B, C}]
         ++ [{F, A, pick([-70, -1, 0, 3, 64])} || F <- ['bsl', 'bsr']]
         ++ [{F, A} || F <- Unary] ++ [{F, A, B} || F <- Binary]
         ++ [New || New <- Newer, element(1, ets:test_ms({}, [{list_to_tuple(Variables), [], [New]}])) =:= ok]).
