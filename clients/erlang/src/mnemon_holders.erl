%% The copies that application nodes have asked for. An application node that has one is a holder of the table.
%%
%% Holders store nothing. They are listed in the table's annotation, and the cluster keeps three replicas for them,
%% or one on each of fewer nodes, on disk if any holder asked for that. `has_members' is true if the table was also placed
%% on Mnemon nodes by name, or was created through another interface.
%%
%% Invariants: the replicas exist before a holder is listed, and no change of a holder removes a replica or
%% moves it from disk to RAM. A table is marked with `is_dropping' before it is dropped, so that nothing joins
%% it. Its last holders stay listed, and only their withdrawal can finish an interrupted drop.
-module(mnemon_holders).

-export([place/3, storage/1, admit/2, add/3, change_type/3, remove/2, add_members/1, check_replicas/2, withdraw/1,
         update/2]).
-export_type([replica/0]).

-type holders() :: #{node() => mnemon:storage_type()}.
-type replica() :: {binary() | nil, ram | disc | disc_only}.

-define(REPLICAS, 3).
-define(ATTEMPTS, 50).
-define(PAUSE_MS, 100).

%% The replicas of a new table: the named ones, and those that its holders need.
-spec place(atom(), holders(), [replica()]) -> [replica()].
place(_Tab, Holders, Named) when map_size(Holders) =:= 0 ->
    Named;
place(Tab, Holders, Named) ->
    admit(Tab, Holders),
    Storage = storage(Holders),
    [{Name, at_least(Storage, Own)} || {Name, Own} <- Named] ++
        [{Name, Storage} || Name <- choose(Named)].

-spec add(atom(), node(), mnemon:storage_type()) -> ok.
add(Tab, Node, Type) ->
    _ = mnemon_options:storage(Type),
    admit(Tab, #{Node => Type}),
    Add = fun(#{holders := Holders} = Def) ->
        is_map_key(Node, Holders) andalso mnemon:abort({already_exists, Tab, Node}),
        provide(Def#{holders := Holders#{Node => Type}})
    end,
    case Node =:= node() of
        true -> mnemon_volatile:join(Tab, fun() -> update(Tab, Add) end);
        false -> update(Tab, Add)
    end.

%% A node without a copy becomes a holder if it reads the replicas of Mnemon nodes as its own.
-spec change_type(atom(), node(), mnemon:storage_type()) -> ok.
change_type(Tab, Node, Type) ->
    _ = mnemon_options:storage(Type),
    update(Tab, fun(#{holders := Holders} = Def) ->
        case mnemon_info:storage_type(Def, Node) of
            unknown -> mnemon:abort({badarg, Tab, unknown});
            Type -> mnemon:abort({already_exists, Tab, Node, Type});
            _ ->
                admit(Tab, #{Node => Type}),
                _ = [update(Content, fun(Of) -> provide(Of#{holders := #{Node => Type}}) end)
                     || Content <- mnemon_local_content:tables(Def, Node)],
                provide(Def#{holders := Holders#{Node => Type}})
        end
    end).

%% Drops the table if this was its last holder.
-spec remove(atom(), node()) -> ok.
remove(Tab, Node) ->
    update(Tab, fun(#{holders := Holders} = Def) ->
        is_map_key(Node, Holders) orelse mnemon:abort({badarg, Tab, unknown}),
        without([Node], Def)
    end).

%% Records that the table is placed on a Mnemon node by name, so that it outlasts its holders.
-spec add_members(atom()) -> ok.
add_members(Tab) -> update(Tab, fun(Def) -> (check_open(Def))#{has_members := true} end).

%% Aborts unless these replicas would be enough for the table's holders.
-spec check_replicas(mnemon_table:definition(), [replica()]) -> true.
check_replicas(#{name := Tab, holders := Holders, replicas := Current}, Replicas) ->
    Needs = fun(Types) -> case Types of [] -> 0; _ -> ?REPLICAS end end,
    Counts = fun(Of) -> {length(Of), length([Own || {_, Own} <- Of, Own =/= ram])} end,
    {{All, OnDisk}, {AllBefore, OnDiskBefore}} = {Counts(Replicas), Counts(Current)},
    All >= min(AllBefore, Needs(maps:values(Holders))) andalso
        OnDisk >= min(OnDiskBefore, Needs([Type || Type <- maps:values(Holders), Type =/= ram_copies])) orelse
        mnemon:abort({active, Tab, maps:keys(Holders)}).

%% Removes these nodes from the holders of all tables.
-spec withdraw([node()]) -> ok.
withdraw(Nodes) ->
    _ = [
        try update(Tab, fun(Current) -> without(Nodes, Current) end) catch exit:{aborted, {no_exists, Tab}} -> ok end
     || #{name := Tab, holders := Holders} <- mnemon_table:all(), maps:with(Nodes, Holders) =/= #{}
    ],
    ok.

without(Nodes, #{name := Tab, holders := Holders, has_members := HasMembers} = Def) ->
    case maps:without(Nodes, Holders) of
        %% The table was recreated meanwhile.
        Holders -> mnemon:abort({no_exists, Tab});
        Left when map_size(Left) =:= 0, not HasMembers -> Def#{is_dropping := true};
        Left -> Def#{holders := Left, is_dropping := false}
    end.

check_open(#{name := Tab, is_dropping := true}) -> mnemon:abort({no_exists, Tab});
check_open(Def) -> Def.

%% Lists future holders as application nodes. A misspelt or unconfigured Mnemon node must not become one.
-spec admit(atom(), holders()) -> ok.
admit(Tab, Holders) ->
    mnemon_embedded:check_alone(Tab, maps:keys(Holders)),
    IsKnown = fun(Node) ->
        Node =:= node() orelse net_adm:ping(Node) =:= pong andalso not mnemon_rpc:is_usable(Node) orelse
            lists:member(Node, mnemon_nodes:all())
    end,
    _ = [mnemon:abort({not_active, Tab, Node}) || Node <- maps:keys(Holders), not IsKnown(Node)],
    mnemon_nodes:admit(Holders).

%% Replaces the annotation if it is unchanged, and starts again if another client was faster.
-spec update(atom(), fun((mnemon_table:definition()) -> mnemon_table:definition())) -> ok.
update(Tab, Change) -> update(Tab, Change, ?ATTEMPTS).

update(Tab, Change, Attempts) ->
    #{wire := Wire, annotation := Old, holders := Before} = Def = mnemon_table:describe(Tab),
    try
        #{holders := After, is_dropping := IsDropping} = New = Change(Def),
        Annotation = case New of Def -> Old; _ -> mnemon_table:annotation(New) end,
        _ = New =:= Def orelse request(Tab, {change_table_annotation, Wire, Old, Annotation}),
        %% With the annotation, this cannot drop a new table of the same name.
        _ = IsDropping andalso request(Tab, {delete_table, Wire, Annotation}),
        Withdrawn = case IsDropping of true -> all; false -> maps:keys(Before) -- maps:keys(After) end,
        mnemon_local_content:drop(Def, Withdrawn)
    catch
        throw:{refused, {Code, _} = Reason} ->
            Layout = fun(Of) -> maps:with([annotation, replicas], Of) end,
            IsRace = lists:member(Code, [conflict, transforming]) orelse Layout(mnemon_table:describe(Tab)) =/= Layout(Def),
            IsRace andalso Attempts > 1 orelse mnemon_rpc:fail(Tab, Reason),
            timer:sleep(erlang:phash2(make_ref(), 2 * ?PAUSE_MS)),
            update(Tab, Change, Attempts - 1)
    end.

request(Tab, Request) ->
    case mnemon_rpc:call(schema, Request) of
        ok -> ok;
        {error, {outcome_unknown, _} = Unknown} -> mnemon_rpc:fail(Tab, Unknown);
        {error, Reason} -> throw({refused, Reason})
    end.

%% Gives the table the replicas that its holders need, and returns the definition.
provide(#{name := Tab, wire := Wire, holders := Holders, has_members := HasMembers, replicas := Replicas} = Def) ->
    _ = check_open(Def),
    Storage = storage(Holders),
    Wanted = fun(Own) when HasMembers; Storage =:= ram -> at_least(Storage, Own); (_) -> Storage end,
    _ = [request(Tab, {change_table_copy_type, Wire, Name, Wanted(Own)})
         || {Name, Own} <- Replicas, Wanted(Own) =/= Own],
    _ = [request(Tab, {add_table_copy, Wire, Name, Storage}) || Name <- choose(Replicas)],
    Def.

%% The storage of the replicas that these holders need.
-spec storage(holders()) -> ram | disc | disc_only.
storage(Holders) ->
    case lists:usort([mnemon_options:storage(Type) || Type <- maps:values(Holders)]) of
        [Same] -> Same;
        _ -> disc
    end.

at_least(Storage, ram) -> Storage;
at_least(_Storage, Own) -> Own.

%% The running members that must get a replica for the table to have enough.
choose(Replicas) ->
    Taken = [Name || {Name, _} <- Replicas],
    lists:sublist(mnemon_cluster:candidates() -- Taken, max(0, ?REPLICAS - length(Taken))).
