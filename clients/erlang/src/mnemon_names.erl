%% The names under which the nodes know tables and attributes.
%%
%% Mnesia accepts any atom. A name that the nodes would refuse is replaced by a readable part of it and a hash.
%% The table's annotation maps such names back.
-module(mnemon_names).

-export([table/1, attribute/1, replaced/2, original/2, is_replaced/1, hash/1]).

-define(PREFIX, "atom.").
-define(READABLE_CHARS, 40).

-spec table(atom()) -> atom().
table(Tab) ->
    IsReserved = re:run(atom_to_binary(Tab), "^db([0-9]|1[0-5])(:[0-9]+)?$", [{capture, none}]) =:= match,
    case is_valid(Tab, "_.:-") andalso not IsReserved of true -> Tab; false -> replace(Tab) end.

-spec attribute(atom()) -> atom().
attribute(Name) ->
    case is_valid(Name, "_.-") of true -> Name; false -> replace(Name) end.

%% The map from replacements to the original names.
-spec replaced(atom(), [atom()]) -> #{atom() => atom()}.
replaced(Tab, Attributes) ->
    Pairs = [{table(Tab), Tab} | [{attribute(Name), Name} || Name <- Attributes]],
    maps:from_list([{Wire, Name} || {Wire, Name} <- Pairs, Wire =/= Name]).

-spec original(atom(), #{atom() => atom()}) -> atom().
original(Wire, Replaced) -> maps:get(Wire, Replaced, Wire).

-spec is_replaced(atom()) -> boolean().
is_replaced(Wire) -> lists:prefix(?PREFIX, atom_to_list(Wire)).

%% Hexadecimal digits that are the same in every OTP release.
-spec hash(iodata()) -> binary().
hash(Text) -> binary:encode_hex(binary:part(erlang:md5(Text), 0, 10)).

is_valid(Name, Signs) ->
    Chars = atom_to_list(Name),
    Chars =/= [] andalso hd(Chars) =/= $- andalso lists:all(fun(Char) -> is_allowed(Char, Signs) end, Chars).

is_allowed(Char, _Signs) when Char >= $a, Char =< $z; Char >= $A, Char =< $Z; Char >= $0, Char =< $9 -> true;
is_allowed(Char, Signs) -> lists:member(Char, Signs).

replace(Name) ->
    Readable = lists:sublist([Char || Char <- atom_to_list(Name), is_allowed(Char, "_")], ?READABLE_CHARS),
    binary_to_atom(iolist_to_binary([?PREFIX, Readable, $., hash(atom_to_binary(Name))])).
