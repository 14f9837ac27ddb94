%% The database of a program that has configured no nodes. Its embedded node (mnemon_port) serves only this VM.
%%
%% Invariant: the database never involves another application node. Each would have an embedded node of its own, and
%% the program would take these databases for one.
-module(mnemon_embedded).

-export([is_used/0, check_alone/2, executable/0, with_node/2, prepare/0]).
-export([request_schema/1, cancel_schema/0, is_schema_requested/0]).

-spec is_used() -> boolean().
is_used() -> mnemon_app:setting(nodes, []) =:= [].

%% Aborts if the embedded node is used and the list has other nodes than this one.
-spec check_alone(atom(), [node()]) -> ok.
check_alone(Subject, Nodes) ->
    case is_used() andalso [Node || Node <- Nodes, Node =/= node()] of
        [_ | _] = Others ->
            Advice = "the embedded node serves only this VM; list the nodes of a Mnemon cluster in the setting nodes",
            mnemon:abort({bad_config, {Subject, Others, Advice}});
        _ ->
            ok
    end.

-spec executable() -> file:filename_all().
executable() ->
    Packaged = [filename:join(Priv, "mnemon") || App <- [mnemon, mnemon_client], Priv <- [code:priv_dir(App)], is_list(Priv)],
    case {mnemon_app:setting(executable, undefined), lists:filter(fun filelib:is_regular/1, Packaged)} of
        {undefined, [Found | _]} -> Found;
        {undefined, []} -> on_path(os:find_executable("mnemon"));
        {Configured, _} -> Configured
    end.

on_path(false) ->
    mnemon:abort({embedded_node, "the program mnemon is not on the PATH; install it from Mnemon's sources with "
                                 "`cargo install --path crates/cli --locked`, or give its path in the setting executable. "
                                 "To use a cluster, list its nodes in the setting nodes"});
on_path(Found) ->
    Found.

%% Records a create_schema/1 in a file, for the next start of the embedded node. The program may still pass the nodes of a
%% cluster to start/1, so an unusable directory is no error yet.
-spec request_schema([node()]) -> ok.
request_schema(Nodes) ->
    _ = filelib:ensure_dir(request_file()),
    _ = file:write_file(request_file(), term_to_binary(Nodes)),
    ok.

-spec cancel_schema() -> ok.
cancel_schema() ->
    _ = is_used() andalso file:delete(request_file()),
    ok.

-spec is_schema_requested() -> boolean().
is_schema_requested() -> requested() =/= [].

requested() -> case file:read_file(request_file()) of {ok, <<_, _/binary>> = Nodes} -> binary_to_term(Nodes); _ -> [] end.

request_file() -> filename:join(mnemon_system:info(directory), "mnemon-schema").

%% Runs a function that sends requests, also while the client is stopped. Runs IfNew instead if that would create the
%% embedded node's directory.
-spec with_node(fun(() -> Result), fun(() -> Result)) -> Result.
with_node(Run, IfNew) ->
    HasData = filelib:is_dir(filename:join(mnemon_system:info(directory), "mnemon")),
    case is_used() andalso not mnemon_app:is_running() of
        false -> Run();
        true when not HasData -> IfNew();
        true -> mnemon_port:borrow(Run)
    end.

%% Runs when the node has started, before all other requests. Every application node that it lists has ended.
-spec prepare() -> ok.
prepare() ->
    Requested = requested(),
    check_alone(create_schema, Requested),
    {Types, Defs} = {mnemon_nodes:types(), [mnemon_table:describe(Wire) || Wire <- mnemon_table:wire_names()]},
    IsOnDisk = lists:member(disc_copies, maps:values(Types)) orelse
        [Storage || #{replicas := Replicas} <- Defs, {_, Storage} <- Replicas, Storage =/= ram] =/= [],
    case IsOnDisk of
        true -> lists:foreach(fun(Old) -> succeed(Old, map_get(Old, Types), Defs) end, maps:keys(Types) -- [node()]);
        %% As in Mnesia, a schema in RAM ends with its node.
        false -> mnemon_nodes:remove(maps:keys(Types))
    end,
    _ = Requested =:= [] orelse mnemon_nodes:admit(#{node() => disc_copies}),
    cancel_schema().

%% Takes the place of the name that this VM had at an earlier start.
succeed(Old, Type, Defs) ->
    mnemon_nodes:admit(#{node() => Type}),
    _ = [rename(Old, Def) || #{holders := #{Old := _}} = Def <- Defs],
    mnemon_nodes:put_node(Old, nil).

%% Unlike a withdrawal, this keeps the table's local content.
rename(Old, #{name := Tab}) ->
    #{wire := Wire, annotation := Before, holders := Holders} = Def = mnemon_table:describe(Tab),
    Renamed = Def#{holders := maps:merge(#{node() => map_get(Old, Holders)}, maps:remove(Old, Holders))},
    mnemon_rpc:value(Tab, mnemon_rpc:call(schema, {change_table_annotation, Wire, Before, mnemon_table:annotation(Renamed)})).
