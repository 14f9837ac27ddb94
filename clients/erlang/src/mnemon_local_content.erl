%% Tables with local_content. The table itself has only the definition and the holders. The records of each
%% application node are in a content table, which that node creates on first use and is the only holder of.
-module(mnemon_local_content).

-export([resolve/1, tables/1, tables/2, available/0, drop/2, is_content/1]).

-define(PREFIX, "local_content.").

%% The definition with which this node reads and writes the table.
-spec resolve(mnemon_table:definition()) -> mnemon_table:definition().
resolve(#{local_content := true, holders := Holders, has_members := HasMembers} = Def) when
    is_map_key(node(), Holders); HasMembers
->
    Name = name(Def, node()),
    Content = try mnemon_table:describe(Name) catch exit:{aborted, {no_exists, _}} -> create(Def, Name) end,
    maps:merge(Def, maps:with([wire, size, memory_bytes, schema_version], Content));
resolve(#{local_content := true} = Def) ->
    Def#{is_absent => true};
resolve(Def) ->
    Def.

create(Def, Name) ->
    Type = case mnemon_info:storage_type(Def, node()) of unknown -> disc_copies; Known -> Known end,
    Options = maps:to_list(maps:with([type, attributes, record_name, index, access_mode], Def)),
    #{annotation := Annotation} = Request = mnemon_options:translate(Name, [{Type, [node()]} | Options]),
    Annotated = maps:merge(mnemon_table:annotated(Annotation), maps:with([transformations], Def)),
    case mnemon_rpc:call(schema, {create_table, Name, Request#{annotation := mnemon_table:annotation(Annotated)}}) of
        {error, {Reason, _} = Error} when Reason =/= already_exists -> mnemon_rpc:fail(map_get(name, Def), Error);
        _ -> mnemon_table:describe(Name)
    end.

%% The names of a table's content tables.
-spec tables(mnemon_table:definition()) -> [atom()].
tables(#{local_content := true} = Def) ->
    [Name || Name <- mnemon_table:wire_names(), lists:prefix(prefix(Def), atom_to_list(Name))];
tables(_Def) ->
    [].

%% The name of one node's content table, if it exists.
-spec tables(mnemon_table:definition(), node()) -> [atom()].
tables(Def, Node) -> [Name || Name <- tables(Def), Name =:= name(Def, Node)].

%% The definitions of this node's content tables, except those that cannot be read at present.
-spec available() -> [mnemon_table:definition()].
available() ->
    Own = [Name || Name <- mnemon_table:wire_names(), is_content(Name), lists:suffix(suffix(node()), atom_to_list(Name))],
    lists:flatmap(fun(Name) -> try [mnemon_table:describe(Name)] catch exit:{aborted, _} -> [] end end, Own).

%% Drops the content of these nodes, or of all.
-spec drop(mnemon_table:definition(), [node()] | all) -> ok.
drop(Def, Nodes) ->
    IsDropped = fun(Name) -> Nodes =:= all orelse lists:any(fun(Node) -> name(Def, Node) =:= Name end, Nodes) end,
    _ = [mnemon_rpc:call(schema, {delete_table, Name}) || Name <- tables(Def), IsDropped(Name)],
    ok.

-spec is_content(atom()) -> boolean().
is_content(Name) -> lists:prefix(?PREFIX, atom_to_list(Name)).

name(Def, Node) -> list_to_atom(prefix(Def) ++ suffix(Node)).

%% The VM of an embedded node may have another name at each start.
suffix(Node) ->
    Owner = case mnemon_embedded:is_used() of true -> embedded; false -> Node end,
    binary_to_list(mnemon_names:hash(atom_to_binary(Owner))).

%% The cookie keeps a new table from inheriting the content of a dropped one.
prefix(#{cookie := {{Time, Unique, _}, _}}) -> lists:concat([?PREFIX, Time, ".", abs(Unique), "."]).
