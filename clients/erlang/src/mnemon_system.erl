%% system_info, and the settings of Mnesia that programs read or change.
-module(mnemon_system).

-export([info/1, change_config/2, set_debug_level/1, count/1]).

%% These settings have no effect. They report what the program has configured, or Mnesia's default.
-define(SETTINGS, #{
    access_module => mnemon, auto_repair => true, backup_module => mnemon_backup_file, core_dir => false,
    dc_dump_limit => 4, debug => none, dump_log_load_regulation => false, dump_log_time_threshold => 180000,
    dump_log_update_in_place => true, dump_log_write_threshold => 1000, event_module => mnemon_events,
    fallback_error_function => {mnemon, stop}, ignore_fallback_at_startup => false,
    max_transfer_size => 64000, max_wait_for_decision => infinity, no_table_loaders => 2,
    schema_location => opt_disc, send_compressed => 0
}).
%% The versions are those of the Mnesia release whose backup format this client writes.
-define(CONSTANTS, #{
    backend_types => [ram_copies, disc_copies, disc_only_copies], fallback_activated => false,
    log_version => "4.3", master_node_tables => [], protocol_version => {8, 6}, schema_version => {2, 0},
    transaction_log_writes => 0
}).
-define(ALWAYS, [checkpoints, db_nodes, directory, extra_db_nodes, is_running, running_db_nodes, use_dir, version]).
-define(WHILE_RUNNING, [held_locks, local_tables, lock_queue, subscribers, tables, transaction_commits,
                        transaction_failures, transaction_restarts, transactions]).

-spec info(term()) -> term().
info(all) ->
    Items = ?ALWAYS ++ [Item || mnemon_app:is_running(), Item <- ?WHILE_RUNNING],
    [{Item, info(Item)} || Item <- lists:sort(maps:keys(?SETTINGS) ++ maps:keys(?CONSTANTS) ++ Items)];
info(Item) ->
    _ = mnemon_app:is_running() orelse mnemon_app:load(),
    item(Item).

item(is_running) -> case mnemon_app:is_running() of true -> yes; false -> no end;
item(db_nodes) -> mnemon_members:all();
item(running_db_nodes) -> mnemon_members:running();
item(use_dir) -> mnemon_nodes:has_schema();
%% Only the embedded node stores data in it.
item(directory) ->
    try ets:lookup_element(mnemon_cache, directory, 2)
    catch error:badarg ->
        filename:absname(mnemon_app:setting(dir, application:get_env(mnesia, dir, "Mnesia." ++ atom_to_list(node()))))
    end;
item(version) -> element(2, application:get_key(mnemon_client, vsn));
item(tables) -> mnemon_table:names() ++ [schema];
item(local_tables) ->
    [Tab || #{name := Tab, holders := Holders, has_members := HasMembers} <- mnemon_table:available(),
            HasMembers orelse is_map_key(node(), Holders)] ++ [schema];
item(extra_db_nodes) -> lists:uniq(mnemon_app:setting(extra_db_nodes, []) ++ mnemon_nodes:joined());
item(checkpoints) -> mnemon_checkpoints:names();
item(subscribers) -> mnemon_events:subscribers(system);
item(Item) when is_map_key(Item, ?SETTINGS) -> mnemon_app:setting(Item, map_get(Item, ?SETTINGS));
item(Item) when is_map_key(Item, ?CONSTANTS) -> map_get(Item, ?CONSTANTS);
item(Item) ->
    lists:member(Item, ?WHILE_RUNNING) orelse mnemon:abort({badarg, Item}),
    mnemon_app:check_running(),
    activity(Item).

activity(held_locks) -> mnemon_locks:list(held);
activity(lock_queue) -> mnemon_locks:list(waiting);
activity(transactions) ->
    lists:usort([{Age, Pid, coordinator} || {_, _, {tid, Age, Pid}} <- activity(held_locks) ++ activity(lock_queue)]);
activity(Counter) -> lists:sum([Count || {_, Count} <- ets:lookup(mnemon_cache, Counter)]).

-spec count(transaction_commits | transaction_failures | transaction_restarts) -> ok.
count(Counter) ->
    try ets:update_counter(mnemon_cache, Counter, 1, {Counter, 0}) of _ -> ok catch error:badarg -> ok end.

-spec change_config(term(), term()) -> {ok, term()} | {error, term()}.
change_config(extra_db_nodes, Nodes) when is_list(Nodes) ->
    mnemon_nodes:join(Nodes);
change_config(dc_dump_limit, Limit) when is_number(Limit), Limit > 0 ->
    application:set_env(mnemon_client, dc_dump_limit, Limit),
    {ok, Limit};
change_config(Key, _Value) ->
    {error, {badarg, Key}}.

%% Returns the previous level.
-spec set_debug_level(term()) -> term().
set_debug_level(true) -> set_debug_level(debug);
set_debug_level(false) -> set_debug_level(none);
set_debug_level(Level) when Level =:= none; Level =:= verbose; Level =:= debug; Level =:= trace ->
    Old = info(debug),
    application:set_env(mnemon_client, debug, Level),
    Old;
set_debug_level(Level) -> {error, {badarg, Level}}.
