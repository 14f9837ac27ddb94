%% @doc Mnesia's API for the tables of Mnemon nodes. Each function has the arguments and results of the
%% function with the same name in mnesia. docs/reference/erlang-module.md lists the differences.
-module(mnemon).

-export([start/0, start/1, stop/0, lkill/0, create_schema/1, create_schema/2, delete_schema/1, change_config/2]).
-export([system_info/0, system_info/1, info/0, schema/0, schema/1, error_description/1, set_debug_level/1]).
-export([set_master_nodes/1, set_master_nodes/2, force_load_table/1, change_table_majority/2, dump_log/0, sync_log/0]).
-export([transaction/1, transaction/2, transaction/3, sync_transaction/1, sync_transaction/2,
         sync_transaction/3, async_dirty/1, async_dirty/2, sync_dirty/1, sync_dirty/2, ets/1, ets/2,
         activity/2, activity/3, activity/4, abort/1, is_transaction/0, lock/2, lock_table/2,
         read_lock_table/1, write_lock_table/1]).
-export([read/1, read/2, read/3, wread/1, write/1, s_write/1, write/3, delete_object/1, s_delete_object/1,
         delete_object/3, delete/1, s_delete/1, delete/3, match_object/1, match_object/3, select/1, select/2,
         select/3, select/4, select_reverse/1, select_reverse/2, select_reverse/3, select_reverse/4,
         all_keys/1, index_read/3, index_match_object/2, index_match_object/4, first/1,
         last/1, next/2, prev/2, foldl/3, foldl/4, foldr/3, foldr/4, table/1, table/2]).
-export([dirty_read/1, dirty_read/2, dirty_write/1, dirty_write/2, dirty_delete_object/1,
         dirty_delete_object/2, dirty_delete/1, dirty_delete/2, dirty_update_counter/2,
         dirty_update_counter/3, dirty_match_object/1, dirty_index_match_object/2, dirty_match_object/2,
         dirty_index_match_object/3, dirty_index_read/3, dirty_select/2, dirty_select_reverse/2,
         dirty_all_keys/1, dirty_first/1, dirty_last/1, dirty_next/2, dirty_prev/2, dirty_slot/2]).
-export([create_table/1, create_table/2, delete_table/1, clear_table/1, add_table_index/2, del_table_index/2,
         add_table_copy/3, del_table_copy/2, move_table_copy/3, change_table_copy_type/3,
         change_table_access_mode/2, change_table_load_order/2, transform_table/3, transform_table/4,
         write_table_property/2, delete_table_property/2, read_table_property/2, table_info/2,
         wait_for_tables/2, change_table_frag/2]).
-export([backup/1, backup/2, restore/2, traverse_backup/4, traverse_backup/6, load_textfile/1, dump_to_textfile/1,
         activate_checkpoint/1, deactivate_checkpoint/1, backup_checkpoint/2, backup_checkpoint/3, dump_tables/1]).
-export([install_fallback/1, install_fallback/2, uninstall_fallback/0, uninstall_fallback/1, add_backend_type/2,
         snmp_open_table/2, snmp_close_table/1, snmp_get_row/2, snmp_get_next_index/2, snmp_get_mnesia_key/2]).
-export([subscribe/1, unsubscribe/1, report_event/1]).
-export([change_table_history/2, feed/2, feed/3, ack/2, reset_consumer/3, versions/2]).
-export_type([table/0, table_type/0, storage_type/0, attribute/0, result/1]).

-type table() :: atom().
-type table_type() :: set | ordered_set | bag.
-type storage_type() :: ram_copies | disc_copies | disc_only_copies.
-type attribute() :: atom() | pos_integer().
-type result(Value) :: {atomic, Value} | {aborted, term()}.
-type lock_kind() :: read | write | sticky_write.
-type retries() :: non_neg_integer() | infinity.
-type activity() ::
    ets | async_dirty | sync_dirty | transaction | sync_transaction | {transaction | sync_transaction, retries()}.
-type unsupported() :: {unsupported, Feature :: atom(), Alternative :: string()}.
-type subscription() :: system | activity | {table, table()} | {table, table(), simple | detailed}.

%%% The application

%% @doc Starts the client, and the embedded node if no nodes are configured.
-spec start() -> ok | {error, term()}.
start() -> start([]).

%% @doc Like {@link start/0}, with settings such as `{nodes, Nodes}'.
-spec start([{atom(), term()}]) -> ok | {error, term()}.
start(Options) when is_list(Options) -> mnemon_app:start_both(Options);
start(Other) -> {error, {badarg, Other}}.

%% @doc Stops the client and its embedded node. A cluster keeps running.
-spec stop() -> stopped.
stop() -> mnemon_app:stop_both().

%% @doc Like {@link stop/0}.
-spec lkill() -> ok.
lkill() ->
    stopped = stop(),
    ok.

%% @doc Records that these application nodes have a schema on disk. Fails with `already_exists' if one has.
-spec create_schema([node()]) -> ok | {error, term()}.
create_schema(Nodes) -> mnemon_nodes:create_schema(Nodes).

%% @doc Like {@link create_schema/1}. The properties register plug-ins, and only a table that uses one is refused.
-spec create_schema([node()], list()) -> ok | {error, term()}.
create_schema(Nodes, _Properties) -> create_schema(Nodes).

%% @doc Withdraws all copies of these stopped application nodes. A table is dropped with its last copy.
-spec delete_schema([node()]) -> ok | {error, term()}.
delete_schema(Nodes) -> mnemon_nodes:delete_schema(Nodes).

%% @doc Joins the application nodes in `extra_db_nodes', or sets `dc_dump_limit', which has no effect.
-spec change_config(atom(), term()) -> {ok, term()} | {error, term()}.
change_config(Key, Value) -> mnemon_system:change_config(Key, Value).

%% @doc Records the level, which has no effect, and returns the previous one.
-spec set_debug_level(atom()) -> term().
set_debug_level(Level) -> mnemon_system:set_debug_level(Level).

%% @doc Prints an overview, and returns whether the client runs.
-spec system_info() -> yes | no.
system_info() ->
    _ = mnemon_app:is_running() andalso info(),
    system_info(is_running).

%% @doc Returns a fact or setting. The item `all' lists them.
-spec system_info(atom()) -> term().
system_info(Item) -> mnemon_system:info(Item).

%% @doc Prints the Mnemon nodes and the tables.
-spec info() -> ok.
info() -> mnemon_reports:print_overview().

%% @doc Prints the definitions of all tables.
-spec schema() -> ok.
schema() -> mnemon_reports:print_tables(system_info(tables)).

%% @doc Prints the definition of a table.
-spec schema(table()) -> ok.
schema(Tab) -> mnemon_reports:print_tables([Tab]).

%% @doc Describes an abort reason.
-spec error_description(term()) -> term().
error_description(Reason) -> mnemon_reports:describe_error(Reason).

%%% Calls that consensus makes unnecessary

%% @doc Has no effect, because the nodes never diverge.
-spec set_master_nodes([node()]) -> ok | {error, term()}.
set_master_nodes(Nodes) when is_list(Nodes) -> ok;
set_master_nodes(Other) -> {error, {bad_type, Other}}.

%% @doc See {@link set_master_nodes/1}.
-spec set_master_nodes(table(), [node()]) -> ok | {error, term()}.
set_master_nodes(_Tab, Nodes) -> set_master_nodes(Nodes).

%% @doc Only reports whether the table is available. An outdated replica is never used.
-spec force_load_table(table()) -> yes | {error, term()}.
force_load_table(Tab) ->
    try Tab =:= schema orelse mnemon_table:fetch(Tab) of _ -> yes catch exit:{aborted, Reason} -> {error, Reason} end.

%% @doc Has no effect, because every write needs a quorum.
-spec change_table_majority(table(), boolean()) -> result(ok).
change_table_majority(Tab, Flag) when is_boolean(Flag) -> mnemon_schema:change(Tab, majority);
change_table_majority(Tab, Flag) -> {aborted, {bad_type, Tab, {majority, Flag}}}.

%% @doc Has no effect, because the nodes compact their logs by themselves.
-spec dump_log() -> dumped.
dump_log() -> dumped.

%% @doc Has no effect. A cluster syncs each commit to disk before it replies.
-spec sync_log() -> ok.
sync_log() -> ok.

%%% Activities

%% @doc Runs the function as one serializable transaction. After a conflict, it runs again.
-spec transaction(function()) -> result(term()).
transaction(Fun) -> transaction(Fun, [], infinity).

%% @doc Like {@link transaction/1}, with the function's arguments or a limit on the retries.
-spec transaction(function(), list() | retries()) -> result(term()).
transaction(Fun, Args) when is_list(Args) -> transaction(Fun, Args, infinity);
transaction(Fun, Retries) -> transaction(Fun, [], Retries).

%% @doc Like {@link transaction/1}, with the function's arguments and a limit on the retries.
-spec transaction(function(), list(), retries()) -> result(term()).
transaction(Fun, Args, Retries) -> mnemon_activity:transaction(Fun, Args, Retries).

%% @doc Like {@link transaction/1}, but returns only when the mirrors of all running nodes have the writes.
-spec sync_transaction(function()) -> result(term()).
sync_transaction(Fun) -> sync_transaction(Fun, []).

%% @doc See {@link sync_transaction/1}.
-spec sync_transaction(function(), list() | retries()) -> result(term()).
sync_transaction(Fun, ArgsOrRetries) -> mnemon_mirror:synchronously(fun() -> transaction(Fun, ArgsOrRetries) end).

%% @doc See {@link sync_transaction/1}.
-spec sync_transaction(function(), list(), retries()) -> result(term()).
sync_transaction(Fun, Args, Retries) -> mnemon_mirror:synchronously(fun() -> transaction(Fun, Args, Retries) end).

%% @doc Runs the function with dirty reads and writes, each of which is atomic by itself.
-spec async_dirty(function()) -> term().
async_dirty(Fun) -> async_dirty(Fun, []).

%% @doc See {@link async_dirty/1}.
-spec async_dirty(function(), list()) -> term().
async_dirty(Fun, Args) -> mnemon_activity:dirty(Fun, Args).

%% @doc Like {@link async_dirty/1}, but each write also waits for the mirrors of all running nodes.
-spec sync_dirty(function()) -> term().
sync_dirty(Fun) -> sync_dirty(Fun, []).

%% @doc See {@link sync_dirty/1}.
-spec sync_dirty(function(), list()) -> term().
sync_dirty(Fun, Args) -> mnemon_activity:run(sync_dirty, Fun, Args).

%% @doc The same as {@link async_dirty/1}.
-spec ets(function()) -> term().
ets(Fun) -> ets(Fun, []).

%% @doc See {@link ets/1}.
-spec ets(function(), list()) -> term().
ets(Fun, Args) -> mnemon_activity:dirty(Fun, Args).

%% @doc Runs the function in the given kind of activity. Returns its result, or exits with `{aborted, Reason}'.
-spec activity(activity(), function()) -> term().
activity(Kind, Fun) -> activity(Kind, Fun, []).

%% @doc See {@link activity/2}.
-spec activity(activity(), function(), list() | module()) -> term().
activity(Kind, Fun, Args) when is_list(Args) -> mnemon_activity:run(Kind, Fun, Args);
activity(Kind, Fun, Module) -> activity(Kind, Fun, [], Module).

%% @doc Like {@link activity/2}. The access module must be `mnemon' or `mnemon_frag', or their names in Mnesia.
-spec activity(activity(), function(), list(), module()) -> term().
activity(Kind, Fun, Args, Module) when
    Module =:= mnesia; Module =:= mnemon; Module =:= mnesia_frag; Module =:= mnemon_frag
->
    activity(Kind, Fun, Args);
activity(_Kind, _Fun, _Args, Module) ->
    abort({unsupported, Module, "call the access module's logic around the functions of mnemon"}).

%% @doc Ends the transaction, which returns `{aborted, Reason}'.
-spec abort(term()) -> no_return().
abort(Reason) -> exit({aborted, Reason}).

%% @doc Whether the caller is in a transaction.
-spec is_transaction() -> boolean().
is_transaction() -> mnemon_activity:is_transaction().

%% @doc Locks `{record, Tab, Key}', `{table, Tab}' or `{global, Name, Nodes}' until the transaction ends.
-spec lock(tuple(), lock_kind() | load) -> [node() | tuple()].
lock(Item, Kind) ->
    case mnemon_activity:mode() of
        transaction -> mnemon_locks:request(Item, Kind);
        dirty -> []
    end.

%% @doc Locks a table until the transaction ends.
-spec lock_table(table(), lock_kind() | load) -> [node() | tuple()].
lock_table(Tab, Kind) -> lock({table, Tab}, Kind).

%% @doc Takes a shared lock on a table.
-spec read_lock_table(table()) -> ok.
read_lock_table(Tab) ->
    _ = lock({table, Tab}, read),
    ok.

%% @doc Takes an exclusive lock on a table.
-spec write_lock_table(table()) -> ok.
write_lock_table(Tab) ->
    _ = lock({table, Tab}, write),
    ok.

%%% Records in an activity

%% @doc Returns the records that have the key.
-spec read({table(), term()}) -> [tuple()].
read({Tab, Key}) -> read(Tab, Key, read);
read(Oid) -> abort({bad_type, Oid}).

%% @doc See {@link read/1}.
-spec read(table(), term()) -> [tuple()].
read(Tab, Key) -> read(Tab, Key, read).

%% @doc See {@link read/1}.
-spec read(table(), term(), lock_kind()) -> [tuple()].
read(Tab, Key, Lock) -> mnemon_records:read(lock_for(Tab, Lock, {key, Key}), Tab, Key).

%% @doc Like {@link read/1}, but first takes the write lock on the key, so that other transactions on it wait.
-spec wread({table(), term()}) -> [tuple()].
wread({Tab, Key}) -> read(Tab, Key, write);
wread(Oid) -> abort({bad_type, Oid}).

%% @doc Stores a record in the table that its first element names.
-spec write(tuple()) -> ok.
write(Record) -> write(table_of(Record), Record, write).

%% @doc The same as {@link write/1}.
-spec s_write(tuple()) -> ok.
s_write(Record) -> write(Record).

%% @doc Stores a record in a table. It replaces the one with the same key, except in a bag.
-spec write(table(), tuple(), lock_kind()) -> ok.
write(Tab, Record, Lock) -> mnemon_records:change(mode(Tab, Lock), Tab, {write, Record}).

%% @doc Deletes the record that equals this one.
-spec delete_object(tuple()) -> ok.
delete_object(Record) -> delete_object(table_of(Record), Record, write).

%% @doc The same as {@link delete_object/1}.
-spec s_delete_object(tuple()) -> ok.
s_delete_object(Record) -> delete_object(Record).

%% @doc See {@link delete_object/1}.
-spec delete_object(table(), tuple(), lock_kind()) -> ok.
delete_object(Tab, Record, Lock) -> mnemon_records:change(mode(Tab, Lock), Tab, {delete_object, Record}).

%% @doc Deletes the records that have the key.
-spec delete({table(), term()}) -> ok.
delete({Tab, Key}) -> delete(Tab, Key, write);
delete(Oid) -> abort({bad_type, Oid}).

%% @doc The same as {@link delete/1}.
-spec s_delete({table(), term()}) -> ok.
s_delete(Oid) -> delete(Oid).

%% @doc See {@link delete/1}.
-spec delete(table(), term(), lock_kind()) -> ok.
delete(Tab, Key, Lock) -> mnemon_records:change(mode(Tab, Lock), Tab, {delete, Key}).

%% @doc Returns the records that match a pattern, in which the atom `_' matches anything.
-spec match_object(tuple()) -> [tuple()].
match_object(Pattern) -> match_object(table_of(Pattern), Pattern, read).

%% @doc See {@link match_object/1}.
-spec match_object(table(), tuple(), lock_kind()) -> [tuple()].
match_object(Tab, Pattern, Lock) -> mnemon_search:match_object(lock_for(Tab, Lock, {pattern, Pattern}), Tab, Pattern).

%% @doc Returns the next chunk of {@link select/4}.
-spec select(mnemon_cursor:cursor() | '$end_of_table') -> mnemon_cursor:chunk().
select(Cursor) -> mnemon_cursor:continue(mnemon_activity:mode(), Cursor).

%% @doc Returns the results of a match specification.
-spec select(table(), ets:match_spec()) -> list().
select(Tab, Spec) -> select(Tab, Spec, read).

%% @doc See {@link select/2}.
-spec select(table(), ets:match_spec(), lock_kind()) -> list().
select(Tab, Spec, Lock) -> mnemon_search:select(lock_for(Tab, Lock, {spec, Spec}), Tab, Spec).

%% @doc Returns the first chunk of the results, and a continuation for {@link select/1}.
-spec select(table(), ets:match_spec(), pos_integer(), lock_kind()) -> mnemon_cursor:chunk().
select(Tab, Spec, Limit, Lock) -> mnemon_cursor:select(lock_for(Tab, Lock, {spec, Spec}), Tab, Spec, Limit, next).

%% @doc Returns the next chunk of {@link select_reverse/4}.
-spec select_reverse(mnemon_cursor:cursor() | '$end_of_table') -> mnemon_cursor:chunk().
select_reverse(Cursor) -> select(Cursor).

%% @doc Like {@link select/2}, but begins with the last key of an `ordered_set'.
-spec select_reverse(table(), ets:match_spec()) -> list().
select_reverse(Tab, Spec) -> select_reverse(Tab, Spec, read).

%% @doc See {@link select_reverse/2}.
-spec select_reverse(table(), ets:match_spec(), lock_kind()) -> list().
select_reverse(Tab, Spec, Lock) -> mnemon_search:select_reverse(lock_for(Tab, Lock, {spec, Spec}), Tab, Spec).

%% @doc Like {@link select/4}, but begins with the last key of an `ordered_set'.
-spec select_reverse(table(), ets:match_spec(), pos_integer(), lock_kind()) -> mnemon_cursor:chunk().
select_reverse(Tab, Spec, Limit, Lock) -> mnemon_cursor:select(lock_for(Tab, Lock, {spec, Spec}), Tab, Spec, Limit, prev).

%% @doc Returns the keys of a table.
-spec all_keys(table()) -> list().
all_keys(Tab) -> mnemon_search:all_keys(mode(Tab, read), Tab).

%% @doc Returns the records that have a value in an indexed attribute.
-spec index_read(table(), term(), attribute()) -> [tuple()].
index_read(Tab, Value, Attribute) -> mnemon_search:index_read(mode(Tab, read), Tab, Value, Attribute).

%% @doc Like {@link match_object/1}, but aborts unless the attribute has an index.
-spec index_match_object(tuple(), attribute()) -> [tuple()].
index_match_object(Pattern, Attribute) -> index_match_object(table_of(Pattern), Pattern, Attribute, read).

%% @doc See {@link index_match_object/2}.
-spec index_match_object(table(), tuple(), attribute(), lock_kind()) -> [tuple()].
index_match_object(Tab, Pattern, Attribute, Lock) ->
    mnemon_search:index_match_object(lock_for(Tab, Lock, table), Tab, Pattern, Attribute).

%% @doc Returns the first key, or the atom `$end_of_table'.
-spec first(table()) -> term().
first(Tab) -> mnemon_keys:step(mode(Tab, read), Tab, next, []).

%% @doc Returns the last key, or the atom `$end_of_table'.
-spec last(table()) -> term().
last(Tab) -> mnemon_keys:step(mode(Tab, read), Tab, prev, []).

%% @doc Returns the key after this one, or the atom `$end_of_table'.
-spec next(table(), term()) -> term().
next(Tab, Key) -> mnemon_keys:step(mode(Tab, read), Tab, next, [Key]).

%% @doc Returns the key before this one, or the atom `$end_of_table'.
-spec prev(table(), term()) -> term().
prev(Tab, Key) -> mnemon_keys:step(mode(Tab, read), Tab, prev, [Key]).

%% @doc Folds over all records, from the first key.
-spec foldl(function(), term(), table()) -> term().
foldl(Fun, Acc, Tab) -> foldl(Fun, Acc, Tab, read).

%% @doc See {@link foldl/3}.
-spec foldl(function(), term(), table(), lock_kind()) -> term().
foldl(Fun, Acc, Tab, Lock) -> mnemon_cursor:fold(lock_for(Tab, Lock, table), Fun, Acc, Tab, next).

%% @doc Folds over all records, from the last key.
-spec foldr(function(), term(), table()) -> term().
foldr(Fun, Acc, Tab) -> foldr(Fun, Acc, Tab, read).

%% @doc See {@link foldr/3}.
-spec foldr(function(), term(), table(), lock_kind()) -> term().
foldr(Fun, Acc, Tab, Lock) -> mnemon_cursor:fold(lock_for(Tab, Lock, table), Fun, Acc, Tab, prev).

%% @doc Returns a handle for QLC queries, which must run in an activity.
-spec table(table()) -> qlc:query_handle().
table(Tab) -> table(Tab, []).

%% @doc See {@link table/1}.
-spec table(table(), [{atom(), term()}]) -> qlc:query_handle().
table(Tab, Options) -> mnemon_qlc:table(Tab, Options).

%%% Dirty operations

%% @doc Like {@link read/1}, outside any transaction.
-spec dirty_read({table(), term()}) -> [tuple()].
dirty_read({Tab, Key}) -> dirty_read(Tab, Key);
dirty_read(Oid) -> abort({bad_type, Oid}).

%% @doc Like {@link read/1}, outside any transaction.
-spec dirty_read(table(), term()) -> [tuple()].
dirty_read(Tab, Key) ->
    try mnemon_records:read(dirty, Tab, Key)
    catch exit:{aborted, {no_exists, Tab}} -> abort({no_exists, [Tab, Key]})
    end.

%% @doc Like {@link write/1}, outside any transaction.
-spec dirty_write(tuple()) -> ok.
dirty_write(Record) -> dirty_write(table_of(Record), Record).

%% @doc Like {@link write/1}, outside any transaction.
-spec dirty_write(table(), tuple()) -> ok.
dirty_write(Tab, Record) -> mnemon_records:change(dirty, Tab, {write, Record}).

%% @doc Like {@link delete_object/1}, outside any transaction.
-spec dirty_delete_object(tuple()) -> ok.
dirty_delete_object(Record) -> dirty_delete_object(table_of(Record), Record).

%% @doc Like {@link delete_object/1}, outside any transaction.
-spec dirty_delete_object(table(), tuple()) -> ok.
dirty_delete_object(Tab, Record) -> mnemon_records:change(dirty, Tab, {delete_object, Record}).

%% @doc Like {@link delete/1}, outside any transaction.
-spec dirty_delete({table(), term()}) -> ok.
dirty_delete({Tab, Key}) -> dirty_delete(Tab, Key);
dirty_delete(Oid) -> abort({bad_type, Oid}).

%% @doc Like {@link delete/1}, outside any transaction.
-spec dirty_delete(table(), term()) -> ok.
dirty_delete(Tab, Key) -> mnemon_records:change(dirty, Tab, {delete, Key}).

%% @doc Adds to the integer in a record `{Tab, Key, Integer}' atomically, and returns the sum. It stops at zero.
-spec dirty_update_counter({table(), term()}, integer()) -> integer().
dirty_update_counter({Tab, Key}, Increment) -> dirty_update_counter(Tab, Key, Increment);
dirty_update_counter(Oid, _Increment) -> abort({bad_type, Oid}).

%% @doc See {@link dirty_update_counter/2}.
-spec dirty_update_counter(table(), term(), integer()) -> integer().
dirty_update_counter(Tab, Key, Increment) -> mnemon_records:update_counter(Tab, Key, Increment).

%% @doc Like {@link match_object/1}, outside any transaction.
-spec dirty_match_object(tuple()) -> [tuple()].
dirty_match_object(Pattern) -> dirty_match_object(table_of(Pattern), Pattern).

%% @doc Like {@link index_match_object/2}, outside any transaction.
-spec dirty_index_match_object(tuple(), attribute()) -> [tuple()].
dirty_index_match_object(Pattern, Attribute) ->
    dirty_index_match_object(table_of(Pattern), Pattern, Attribute).

%% @doc Like {@link match_object/1}, outside any transaction.
-spec dirty_match_object(table(), tuple()) -> [tuple()].
dirty_match_object(Tab, Pattern) -> mnemon_search:match_object(dirty, Tab, Pattern).

%% @doc Like {@link index_match_object/2}, outside any transaction.
-spec dirty_index_match_object(table(), tuple(), attribute()) -> [tuple()].
dirty_index_match_object(Tab, Pattern, Attribute) ->
    mnemon_search:index_match_object(dirty, Tab, Pattern, Attribute).

%% @doc Like {@link index_read/3}, outside any transaction.
-spec dirty_index_read(table(), term(), attribute()) -> [tuple()].
dirty_index_read(Tab, Value, Attribute) -> mnemon_search:index_read(dirty, Tab, Value, Attribute).

%% @doc Like {@link select/2}, outside any transaction.
-spec dirty_select(table(), ets:match_spec()) -> list().
dirty_select(Tab, Spec) -> mnemon_search:select(dirty, Tab, Spec).

%% @doc Like {@link select_reverse/2}, outside any transaction.
-spec dirty_select_reverse(table(), ets:match_spec()) -> list().
dirty_select_reverse(Tab, Spec) -> mnemon_search:select_reverse(dirty, Tab, Spec).

%% @doc Like {@link all_keys/1}, outside any transaction.
-spec dirty_all_keys(table()) -> list().
dirty_all_keys(Tab) -> mnemon_search:all_keys(dirty, Tab).

%% @doc Like {@link first/1}, outside any transaction.
-spec dirty_first(table()) -> term().
dirty_first(Tab) -> mnemon_keys:step(dirty, Tab, next, []).

%% @doc Like {@link last/1}, outside any transaction.
-spec dirty_last(table()) -> term().
dirty_last(Tab) -> mnemon_keys:step(dirty, Tab, prev, []).

%% @doc Like {@link next/2}, outside any transaction.
-spec dirty_next(table(), term()) -> term().
dirty_next(Tab, Key) -> mnemon_keys:step(dirty, Tab, next, [Key]).

%% @doc Like {@link prev/2}, outside any transaction.
-spec dirty_prev(table(), term()) -> term().
dirty_prev(Tab, Key) -> mnemon_keys:step(dirty, Tab, prev, [Key]).

%% @doc Returns all records for slot 0, and the atom `$end_of_table' for the others.
-spec dirty_slot(table(), non_neg_integer()) -> [tuple()] | '$end_of_table'.
dirty_slot(Tab, 0) -> dirty_select(Tab, [{'_', [], ['$_']}]);
dirty_slot(Tab, Slot) when is_integer(Slot), Slot > 0 -> _ = mnemon_table:lookup(Tab), '$end_of_table';
dirty_slot(Tab, Slot) -> abort({bad_type, Tab, Slot}).

%%% Tables

%% @doc Like {@link create_table/2}, with the option `{name, Tab}'.
-spec create_table([{atom(), term()}]) -> result(ok).
create_table(Options) ->
    case is_list(Options) andalso lists:keytake(name, 1, Options) of
        {value, {name, Tab}, Others} -> create_table(Tab, Others);
        _ -> {aborted, {badarg, Options}}
    end.

%% @doc Creates a table. It takes Mnesia's options, and Mnemon's, such as `{copies, all}' and `ttl_ms'.
-spec create_table(table(), [{atom(), term()}]) -> result(ok).
create_table(Tab, Options) -> mnemon_schema:change(Tab, {create, Options}).

%% @doc Drops a table and its records.
-spec delete_table(table()) -> result(ok).
delete_table(Tab) -> mnemon_schema:change(Tab, delete_table).

%% @doc Deletes all records of a table.
-spec clear_table(table()) -> result(ok).
clear_table(Tab) ->
    is_transaction() andalso abort(nested_transaction),
    mnemon_schema:change(Tab, clear_table).

%% @doc Adds an index on an attribute.
-spec add_table_index(table(), attribute()) -> result(ok).
add_table_index(Tab, Attribute) -> mnemon_schema:change(Tab, {add_index, Attribute}).

%% @doc Removes the index on an attribute.
-spec del_table_index(table(), attribute()) -> result(ok).
del_table_index(Tab, Attribute) -> mnemon_schema:change(Tab, {del_index, Attribute}).

%% @doc Makes an application node a holder of the table, or gives a Mnemon node a replica.
-spec add_table_copy(table(), node(), storage_type()) -> result(ok).
add_table_copy(Tab, Node, Type) -> mnemon_schema:change(Tab, {add_copy, Node, Type}).

%% @doc Removes a holder or a replica. The table is dropped with its last copy.
-spec del_table_copy(table(), node()) -> result(ok).
del_table_copy(Tab, Node) -> mnemon_schema:change(Tab, {del_copy, Node}).

%% @doc Moves a copy from one node to another.
-spec move_table_copy(table(), node(), node()) -> result(ok).
move_table_copy(Tab, From, To) -> mnemon_schema:change(Tab, {move_copy, From, To}).

%% @doc Changes where a node's copy is stored.
-spec change_table_copy_type(table(), node(), storage_type()) -> result(ok).
change_table_copy_type(Tab, Node, Type) -> mnemon_schema:change(Tab, {copy_type, Node, Type}).

%% @doc Makes a table read-only, or writable again.
-spec change_table_access_mode(table(), read_only | read_write) -> result(ok).
change_table_access_mode(Tab, Mode) -> mnemon_schema:change(Tab, {access_mode, Mode}).

%% @doc Sets the table's priority when a node loads its tables.
-spec change_table_load_order(table(), integer()) -> result(ok).
change_table_load_order(Tab, Order) -> mnemon_schema:change(Tab, {load_order, Order}).

%% @doc Replaces each record with the function's result, and gives the table the new attributes.
-spec transform_table(table(), function() | ignore, [atom()]) -> result(ok).
transform_table(Tab, Transform, Attributes) ->
    mnemon_schema:change(Tab, {transform, Transform, #{attributes => Attributes}}).

%% @doc Like {@link transform_table/3}, with a new record name.
-spec transform_table(table(), function() | ignore, [atom()], atom()) -> result(ok).
transform_table(Tab, Transform, Attributes, Name) ->
    mnemon_schema:change(Tab, {transform, Transform, #{attributes => Attributes, record_name => Name}}).

%% @doc Stores a tuple in the table's definition, under its first element.
-spec write_table_property(table(), tuple()) -> result(ok).
write_table_property(Tab, Property) when tuple_size(Property) > 0 ->
    mnemon_schema:change(Tab, {property, element(1, Property), [Property]});
write_table_property(Tab, Property) ->
    {aborted, {bad_type, Tab, Property}}.

%% @doc Deletes a stored property.
-spec delete_table_property(table(), term()) -> result(ok).
delete_table_property(Tab, Key) -> mnemon_schema:change(Tab, {property, Key, []}).

%% @doc Returns a stored property.
-spec read_table_property(table(), term()) -> tuple().
read_table_property(Tab, Key) ->
    case lists:keyfind(Key, 1, table_info(Tab, user_properties)) of
        false -> abort({no_exists, {Tab, user_property, Key}});
        Property -> Property
    end.

%% @doc Returns a fact about a table. The item `all' lists them.
-spec table_info(table(), atom()) -> term().
table_info(Tab, Item) -> mnemon_info:table(Tab, Item).

%% @doc Waits until the tables can be read.
-spec wait_for_tables([table()], timeout()) -> ok | {timeout, [table()]} | {error, term()}.
wait_for_tables(Tabs, Timeout) -> mnemon_schema:wait(Tabs, Timeout).

%% @doc Changes the fragments of a table, which are Mnemon's partitions.
-spec change_table_frag(table(), term()) -> result(ok).
change_table_frag(Tab, Change) -> mnemon_schema:change(Tab, {fragments, Change}).

%%% Backups and text files

%% @doc Writes all tables to a file in Mnesia's backup format.
-spec backup(term()) -> ok | {error, term()}.
backup(Target) -> backup(Target, default).

%% @doc See {@link backup/1}.
-spec backup(term(), module()) -> ok | {error, term()}.
backup(Target, Module) -> mnemon_backup:write(Target, Module).

%% @doc Loads tables from a file in Mnesia's backup format.
-spec restore(term(), [{atom(), term()}]) -> result([table()]).
restore(Source, Args) -> mnemon_restore:run(Source, Args).

%% @doc Copies a backup, and passes each item through the function.
-spec traverse_backup(term(), term(), function(), term()) -> {ok, term()} | {error, term()}.
traverse_backup(Source, Target, Fun, Acc) -> traverse_backup(Source, default, Target, default, Fun, Acc).

%% @doc See {@link traverse_backup/4}.
-spec traverse_backup(term(), module(), term(), module(), function(), term()) -> {ok, term()} | {error, term()}.
traverse_backup(Source, SourceModule, Target, TargetModule, Fun, Acc) ->
    mnemon_backup:traverse(Source, SourceModule, Target, TargetModule, Fun, Acc).

%% @doc Creates tables and stores records from a text file.
-spec load_textfile(file:name_all()) -> result(ok) | {error, term()}.
load_textfile(File) -> mnemon_text:load(File).

%% @doc Writes the tables in the form that {@link load_textfile/1} reads.
-spec dump_to_textfile(file:name_all()) -> ok | error | {error, term()}.
dump_to_textfile(File) -> mnemon_text:dump(File).

%% @doc Keeps the current state of some tables for {@link backup_checkpoint/2}.
-spec activate_checkpoint(list()) -> {ok, term(), [node()]} | {error, term()}.
activate_checkpoint(Args) -> mnemon_checkpoints:activate(Args).

%% @doc Releases a checkpoint.
-spec deactivate_checkpoint(term()) -> ok | {error, term()}.
deactivate_checkpoint(Name) -> mnemon_checkpoints:deactivate(Name).

%% @doc Writes a checkpoint to a backup file.
-spec backup_checkpoint(term(), term()) -> ok | {error, term()}.
backup_checkpoint(Name, Target) -> backup_checkpoint(Name, Target, default).

%% @doc See {@link backup_checkpoint/2}.
-spec backup_checkpoint(term(), term(), module()) -> ok | {error, term()}.
backup_checkpoint(Name, Target, Module) -> mnemon_checkpoints:backup(Name, Target, Module).

%% @doc Moves the tables' replicas to disk, where they stay.
-spec dump_tables([table()]) -> result(ok).
dump_tables([]) ->
    {atomic, ok};
dump_tables([Tab | Tabs]) ->
    case mnemon_schema:change(Tab, dump) of
        {atomic, ok} -> dump_tables(Tabs);
        Aborted -> Aborted
    end;
dump_tables(Other) ->
    {aborted, {bad_type, Other}}.

%%% Calls whose error names an alternative

%% @doc Not supported. Use {@link restore/2}.
-spec install_fallback(term()) -> {error, unsupported()}.
install_fallback(_Source) -> {error, {unsupported, fallbacks, "use restore/2, which needs no restart"}}.

%% @doc See {@link install_fallback/1}.
-spec install_fallback(term(), term()) -> {error, unsupported()}.
install_fallback(Source, _Args) -> install_fallback(Source).

%% @doc Has no effect, because there is never a fallback.
-spec uninstall_fallback() -> ok.
uninstall_fallback() -> ok.

%% @doc See {@link uninstall_fallback/0}.
-spec uninstall_fallback(list()) -> ok.
uninstall_fallback(_Args) -> ok.

%% @doc Not supported. Use `disc_only_copies' for large tables.
-spec add_backend_type(atom(), module()) -> {aborted, unsupported()}.
add_backend_type(_Alias, _Module) -> {aborted, {unsupported, backends, "use disc_only_copies for large tables"}}.

%% @doc Not supported.
-spec snmp_open_table(table(), list()) -> {aborted, unsupported()}.
snmp_open_table(_Tab, _Struct) ->
    {aborted, {unsupported, snmp, "write SNMP instrumentation functions that read an ordered_set"}}.

%% @doc Not supported.
-spec snmp_close_table(table()) -> {aborted, unsupported()}.
snmp_close_table(Tab) -> snmp_open_table(Tab, []).

%% @doc Not supported.
-spec snmp_get_row(table(), [integer()]) -> no_return().
snmp_get_row(Tab, _Index) -> exit(snmp_open_table(Tab, [])).

%% @doc Not supported.
-spec snmp_get_next_index(table(), [integer()]) -> no_return().
snmp_get_next_index(Tab, Index) -> snmp_get_row(Tab, Index).

%% @doc Not supported.
-spec snmp_get_mnesia_key(table(), [integer()]) -> no_return().
snmp_get_mnesia_key(Tab, Index) -> snmp_get_row(Tab, Index).

%%% Events

%% @doc Sends the caller Mnesia's messages for `system', `activity' or `{table, Tab, simple | detailed}' events.
-spec subscribe(subscription()) -> {ok, node()} | {error, term()}.
subscribe(What) -> mnemon_events:subscribe(What).

%% @doc Ends a subscription.
-spec unsubscribe(subscription()) -> {ok, node()} | {error, term()}.
unsubscribe(What) -> mnemon_events:unsubscribe(What).

%% @doc Sends `{mnesia_user, Event}' to this node's subscribers of system events.
-spec report_event(term()) -> ok.
report_event(Event) -> mnemon_events:notify(system, {mnesia_system_event, {mnesia_user, Event}}).

%%% History, which Mnesia does not have

%% @doc Makes the table keep its changes, by default for 24 hours and up to 64 MiB. `off' deletes them.
-spec change_table_history(table(), mnemon_history:setting()) -> result(ok).
change_table_history(Tab, Setting) -> mnemon_history:set(Tab, Setting).

%% @doc Returns the next changes after a cursor or a named consumer's position, without waiting.
-spec feed(table(), mnemon_history:start() | {consumer, mnemon_history:consumer()}) ->
    {ok, mnemon_history:batch()} | {error, term()}.
feed(Tab, From) -> feed(Tab, From, #{}).

%% @doc Like {@link feed/2}, with a batch size and a time to wait for changes.
-spec feed(table(), mnemon_history:start() | {consumer, mnemon_history:consumer()}, mnemon_history:options()) ->
    {ok, mnemon_history:batch()} | {error, term()}.
feed(Tab, From, Options) -> mnemon_history:feed(Tab, From, Options).

%% @doc Moves a consumer past its batch, as part of the current transaction. Aborts with `{consumer_moved, Tab, Name}'
%% if the batch was acknowledged already.
-spec ack(mnemon_history:consumer(), mnemon_history:batch()) -> ok.
ack(Name, Batch) -> mnemon_history:ack(Name, Batch).

%% @doc Creates, moves or deletes a named consumer.
-spec reset_consumer(table(), mnemon_history:consumer(), mnemon_history:start() | delete) -> ok | {error, term()}.
reset_consumer(Tab, Name, Start) -> mnemon_history:reset_consumer(Tab, Name, Start).

%% @doc The changes of a key that the table's history has, newest first.
-spec versions(table(), term()) -> {ok, [mnemon_history:change()]} | {error, term()}.
versions(Tab, Key) -> mnemon_history:versions(Tab, Key).

%%% Arguments

mode(_Tab, Lock) when Lock =:= read; Lock =:= write; Lock =:= sticky_write -> mnemon_activity:mode();
mode(Tab, Lock) -> abort({bad_type, Tab, Lock}).

%% Like mode/2, and takes the lock that a read asks for.
lock_for(Tab, Lock, Subject) ->
    Mode = mode(Tab, Lock),
    _ = Mode =:= transaction andalso mnemon_locks:for_read(Tab, Subject, Lock),
    Mode.

table_of(Record) when tuple_size(Record) > 2 -> element(1, Record);
table_of(Other) -> abort({bad_type, Other}).
