%% Mnesia's API for the tables of Mnemon nodes. Each function has the arguments and results of the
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
         select/3, select/4, all_keys/1, index_read/3, index_match_object/2, index_match_object/4, first/1,
         last/1, next/2, prev/2, foldl/3, foldl/4, foldr/3, foldr/4, table/1, table/2]).
-export([dirty_read/1, dirty_read/2, dirty_write/1, dirty_write/2, dirty_delete_object/1,
         dirty_delete_object/2, dirty_delete/1, dirty_delete/2, dirty_update_counter/2,
         dirty_update_counter/3, dirty_match_object/1, dirty_index_match_object/2, dirty_match_object/2,
         dirty_index_match_object/3, dirty_index_read/3, dirty_select/2, dirty_all_keys/1, dirty_first/1,
         dirty_last/1, dirty_next/2, dirty_prev/2, dirty_slot/2]).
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

-spec start() -> ok | {error, term()}.
start() -> start([]).

%% Options set the application environment, such as {nodes, Nodes}.
-spec start([{atom(), term()}]) -> ok | {error, term()}.
start(Options) when is_list(Options) -> mnemon_app:start_both(Options);
start(Other) -> {error, {badarg, Other}}.

-spec stop() -> stopped.
stop() -> mnemon_app:stop_both().

-spec lkill() -> ok.
lkill() ->
    stopped = stop(),
    ok.

-spec create_schema([node()]) -> ok | {error, term()}.
create_schema(Nodes) -> mnemon_nodes:create_schema(Nodes).

%% The properties register plug-ins. Only a table that uses one is refused.
-spec create_schema([node()], list()) -> ok | {error, term()}.
create_schema(Nodes, _Properties) -> create_schema(Nodes).

-spec delete_schema([node()]) -> ok | {error, term()}.
delete_schema(Nodes) -> mnemon_nodes:delete_schema(Nodes).

-spec change_config(atom(), term()) -> {ok, term()} | {error, term()}.
change_config(Key, Value) -> mnemon_system:change_config(Key, Value).

-spec set_debug_level(atom()) -> term().
set_debug_level(Level) -> mnemon_system:set_debug_level(Level).

-spec system_info() -> yes | no.
system_info() ->
    _ = mnemon_app:is_running() andalso info(),
    system_info(is_running).

-spec system_info(atom()) -> term().
system_info(Item) -> mnemon_system:info(Item).

-spec info() -> ok.
info() -> mnemon_reports:print_overview().

-spec schema() -> ok.
schema() -> mnemon_reports:print_tables(system_info(tables)).

-spec schema(table()) -> ok.
schema(Tab) -> mnemon_reports:print_tables([Tab]).

-spec error_description(term()) -> term().
error_description(Reason) -> mnemon_reports:describe_error(Reason).

%%% Calls that consensus makes unnecessary

-spec set_master_nodes([node()]) -> ok | {error, term()}.
set_master_nodes(Nodes) when is_list(Nodes) -> ok;
set_master_nodes(Other) -> {error, {bad_type, Other}}.

-spec set_master_nodes(table(), [node()]) -> ok | {error, term()}.
set_master_nodes(_Tab, Nodes) -> set_master_nodes(Nodes).

%% Only reports whether the table is available. An outdated replica is never used.
-spec force_load_table(table()) -> yes | {error, term()}.
force_load_table(Tab) ->
    try Tab =:= schema orelse mnemon_table:fetch(Tab) of _ -> yes catch exit:{aborted, Reason} -> {error, Reason} end.

%% Every write needs a quorum.
-spec change_table_majority(table(), boolean()) -> result(ok).
change_table_majority(Tab, Flag) when is_boolean(Flag) -> mnemon_schema:change(Tab, majority);
change_table_majority(Tab, Flag) -> {aborted, {bad_type, Tab, {majority, Flag}}}.

%% The nodes compact their logs by themselves.
-spec dump_log() -> dumped.
dump_log() -> dumped.

%% A cluster syncs each commit on disk before it replies.
-spec sync_log() -> ok.
sync_log() -> ok.

%%% Activities

-spec transaction(function()) -> result(term()).
transaction(Fun) -> transaction(Fun, [], infinity).

-spec transaction(function(), list() | retries()) -> result(term()).
transaction(Fun, Args) when is_list(Args) -> transaction(Fun, Args, infinity);
transaction(Fun, Retries) -> transaction(Fun, [], Retries).

-spec transaction(function(), list(), retries()) -> result(term()).
transaction(Fun, Args, Retries) -> mnemon_activity:transaction(Fun, Args, Retries).

-spec sync_transaction(function()) -> result(term()).
sync_transaction(Fun) -> sync_transaction(Fun, []).

-spec sync_transaction(function(), list() | retries()) -> result(term()).
sync_transaction(Fun, ArgsOrRetries) -> mnemon_mirror:synchronously(fun() -> transaction(Fun, ArgsOrRetries) end).

-spec sync_transaction(function(), list(), retries()) -> result(term()).
sync_transaction(Fun, Args, Retries) -> mnemon_mirror:synchronously(fun() -> transaction(Fun, Args, Retries) end).

-spec async_dirty(function()) -> term().
async_dirty(Fun) -> async_dirty(Fun, []).

-spec async_dirty(function(), list()) -> term().
async_dirty(Fun, Args) -> mnemon_activity:dirty(Fun, Args).

-spec sync_dirty(function()) -> term().
sync_dirty(Fun) -> sync_dirty(Fun, []).

-spec sync_dirty(function(), list()) -> term().
sync_dirty(Fun, Args) -> mnemon_activity:run(sync_dirty, Fun, Args).

-spec ets(function()) -> term().
ets(Fun) -> ets(Fun, []).

-spec ets(function(), list()) -> term().
ets(Fun, Args) -> mnemon_activity:dirty(Fun, Args).

-spec activity(activity(), function()) -> term().
activity(Kind, Fun) -> activity(Kind, Fun, []).

-spec activity(activity(), function(), list() | module()) -> term().
activity(Kind, Fun, Args) when is_list(Args) -> mnemon_activity:run(Kind, Fun, Args);
activity(Kind, Fun, Module) -> activity(Kind, Fun, [], Module).

-spec activity(activity(), function(), list(), module()) -> term().
activity(Kind, Fun, Args, Module) when
    Module =:= mnesia; Module =:= mnemon; Module =:= mnesia_frag; Module =:= mnemon_frag
->
    activity(Kind, Fun, Args);
activity(_Kind, _Fun, _Args, Module) ->
    abort({unsupported, Module, "call the access module's logic around the functions of mnemon"}).

-spec abort(term()) -> no_return().
abort(Reason) -> exit({aborted, Reason}).

-spec is_transaction() -> boolean().
is_transaction() -> mnemon_activity:is_transaction().

-spec lock(tuple(), lock_kind() | load) -> [node() | tuple()].
lock(Item, Kind) ->
    case mnemon_activity:mode() of
        transaction -> mnemon_locks:request(Item, Kind);
        dirty -> []
    end.

-spec lock_table(table(), lock_kind() | load) -> [node() | tuple()].
lock_table(Tab, Kind) -> lock({table, Tab}, Kind).

-spec read_lock_table(table()) -> ok.
read_lock_table(Tab) ->
    _ = lock({table, Tab}, read),
    ok.

-spec write_lock_table(table()) -> ok.
write_lock_table(Tab) ->
    _ = lock({table, Tab}, write),
    ok.

%%% Records in an activity

-spec read({table(), term()}) -> [tuple()].
read({Tab, Key}) -> read(Tab, Key, read);
read(Oid) -> abort({bad_type, Oid}).

-spec read(table(), term()) -> [tuple()].
read(Tab, Key) -> read(Tab, Key, read).

-spec read(table(), term(), lock_kind()) -> [tuple()].
read(Tab, Key, Lock) -> mnemon_records:read(mode(Tab, Lock), Tab, Key).

-spec wread({table(), term()}) -> [tuple()].
wread({Tab, Key}) -> read(Tab, Key, write);
wread(Oid) -> abort({bad_type, Oid}).

-spec write(tuple()) -> ok.
write(Record) -> write(table_of(Record), Record, write).

-spec s_write(tuple()) -> ok.
s_write(Record) -> write(Record).

-spec write(table(), tuple(), lock_kind()) -> ok.
write(Tab, Record, Lock) -> mnemon_records:change(mode(Tab, Lock), Tab, {write, Record}).

-spec delete_object(tuple()) -> ok.
delete_object(Record) -> delete_object(table_of(Record), Record, write).

-spec s_delete_object(tuple()) -> ok.
s_delete_object(Record) -> delete_object(Record).

-spec delete_object(table(), tuple(), lock_kind()) -> ok.
delete_object(Tab, Record, Lock) -> mnemon_records:change(mode(Tab, Lock), Tab, {delete_object, Record}).

-spec delete({table(), term()}) -> ok.
delete({Tab, Key}) -> delete(Tab, Key, write);
delete(Oid) -> abort({bad_type, Oid}).

-spec s_delete({table(), term()}) -> ok.
s_delete(Oid) -> delete(Oid).

-spec delete(table(), term(), lock_kind()) -> ok.
delete(Tab, Key, Lock) -> mnemon_records:change(mode(Tab, Lock), Tab, {delete, Key}).

-spec match_object(tuple()) -> [tuple()].
match_object(Pattern) -> match_object(table_of(Pattern), Pattern, read).

-spec match_object(table(), tuple(), lock_kind()) -> [tuple()].
match_object(Tab, Pattern, Lock) -> mnemon_search:match_object(mode(Tab, Lock), Tab, Pattern).

-spec select(mnemon_cursor:cursor() | '$end_of_table') -> mnemon_cursor:chunk().
select(Cursor) -> mnemon_cursor:continue(mnemon_activity:mode(), Cursor).

-spec select(table(), ets:match_spec()) -> list().
select(Tab, Spec) -> select(Tab, Spec, read).

-spec select(table(), ets:match_spec(), lock_kind()) -> list().
select(Tab, Spec, Lock) -> mnemon_search:select(mode(Tab, Lock), Tab, Spec).

-spec select(table(), ets:match_spec(), pos_integer(), lock_kind()) -> mnemon_cursor:chunk().
select(Tab, Spec, Limit, Lock) -> mnemon_cursor:select(mode(Tab, Lock), Tab, Spec, Limit).

-spec all_keys(table()) -> list().
all_keys(Tab) -> mnemon_search:all_keys(mode(Tab, read), Tab).

-spec index_read(table(), term(), attribute()) -> [tuple()].
index_read(Tab, Value, Attribute) -> mnemon_search:index_read(mode(Tab, read), Tab, Value, Attribute).

-spec index_match_object(tuple(), attribute()) -> [tuple()].
index_match_object(Pattern, Attribute) -> index_match_object(table_of(Pattern), Pattern, Attribute, read).

-spec index_match_object(table(), tuple(), attribute(), lock_kind()) -> [tuple()].
index_match_object(Tab, Pattern, Attribute, Lock) ->
    mnemon_search:index_match_object(mode(Tab, Lock), Tab, Pattern, Attribute).

-spec first(table()) -> term().
first(Tab) -> mnemon_keys:step(mode(Tab, read), Tab, next, []).

-spec last(table()) -> term().
last(Tab) -> mnemon_keys:step(mode(Tab, read), Tab, prev, []).

-spec next(table(), term()) -> term().
next(Tab, Key) -> mnemon_keys:step(mode(Tab, read), Tab, next, [Key]).

-spec prev(table(), term()) -> term().
prev(Tab, Key) -> mnemon_keys:step(mode(Tab, read), Tab, prev, [Key]).

-spec foldl(function(), term(), table()) -> term().
foldl(Fun, Acc, Tab) -> foldl(Fun, Acc, Tab, read).

-spec foldl(function(), term(), table(), lock_kind()) -> term().
foldl(Fun, Acc, Tab, Lock) -> mnemon_cursor:fold(mode(Tab, Lock), Fun, Acc, Tab, next).

-spec foldr(function(), term(), table()) -> term().
foldr(Fun, Acc, Tab) -> foldr(Fun, Acc, Tab, read).

-spec foldr(function(), term(), table(), lock_kind()) -> term().
foldr(Fun, Acc, Tab, Lock) -> mnemon_cursor:fold(mode(Tab, Lock), Fun, Acc, Tab, prev).

-spec table(table()) -> qlc:query_handle().
table(Tab) -> table(Tab, []).

-spec table(table(), [{atom(), term()}]) -> qlc:query_handle().
table(Tab, Options) -> mnemon_qlc:table(Tab, Options).

%%% Dirty operations

-spec dirty_read({table(), term()}) -> [tuple()].
dirty_read({Tab, Key}) -> dirty_read(Tab, Key);
dirty_read(Oid) -> abort({bad_type, Oid}).

-spec dirty_read(table(), term()) -> [tuple()].
dirty_read(Tab, Key) ->
    try mnemon_records:read(dirty, Tab, Key)
    catch exit:{aborted, {no_exists, Tab}} -> abort({no_exists, [Tab, Key]})
    end.

-spec dirty_write(tuple()) -> ok.
dirty_write(Record) -> dirty_write(table_of(Record), Record).

-spec dirty_write(table(), tuple()) -> ok.
dirty_write(Tab, Record) -> mnemon_records:change(dirty, Tab, {write, Record}).

-spec dirty_delete_object(tuple()) -> ok.
dirty_delete_object(Record) -> dirty_delete_object(table_of(Record), Record).

-spec dirty_delete_object(table(), tuple()) -> ok.
dirty_delete_object(Tab, Record) -> mnemon_records:change(dirty, Tab, {delete_object, Record}).

-spec dirty_delete({table(), term()}) -> ok.
dirty_delete({Tab, Key}) -> dirty_delete(Tab, Key);
dirty_delete(Oid) -> abort({bad_type, Oid}).

-spec dirty_delete(table(), term()) -> ok.
dirty_delete(Tab, Key) -> mnemon_records:change(dirty, Tab, {delete, Key}).

-spec dirty_update_counter({table(), term()}, integer()) -> integer().
dirty_update_counter({Tab, Key}, Increment) -> dirty_update_counter(Tab, Key, Increment);
dirty_update_counter(Oid, _Increment) -> abort({bad_type, Oid}).

-spec dirty_update_counter(table(), term(), integer()) -> integer().
dirty_update_counter(Tab, Key, Increment) -> mnemon_records:update_counter(Tab, Key, Increment).

-spec dirty_match_object(tuple()) -> [tuple()].
dirty_match_object(Pattern) -> dirty_match_object(table_of(Pattern), Pattern).

-spec dirty_index_match_object(tuple(), attribute()) -> [tuple()].
dirty_index_match_object(Pattern, Attribute) ->
    dirty_index_match_object(table_of(Pattern), Pattern, Attribute).

-spec dirty_match_object(table(), tuple()) -> [tuple()].
dirty_match_object(Tab, Pattern) -> mnemon_search:match_object(dirty, Tab, Pattern).

-spec dirty_index_match_object(table(), tuple(), attribute()) -> [tuple()].
dirty_index_match_object(Tab, Pattern, Attribute) ->
    mnemon_search:index_match_object(dirty, Tab, Pattern, Attribute).

-spec dirty_index_read(table(), term(), attribute()) -> [tuple()].
dirty_index_read(Tab, Value, Attribute) -> mnemon_search:index_read(dirty, Tab, Value, Attribute).

-spec dirty_select(table(), ets:match_spec()) -> list().
dirty_select(Tab, Spec) -> mnemon_search:select(dirty, Tab, Spec).

-spec dirty_all_keys(table()) -> list().
dirty_all_keys(Tab) -> mnemon_search:all_keys(dirty, Tab).

-spec dirty_first(table()) -> term().
dirty_first(Tab) -> mnemon_keys:step(dirty, Tab, next, []).

-spec dirty_last(table()) -> term().
dirty_last(Tab) -> mnemon_keys:step(dirty, Tab, prev, []).

-spec dirty_next(table(), term()) -> term().
dirty_next(Tab, Key) -> mnemon_keys:step(dirty, Tab, next, [Key]).

-spec dirty_prev(table(), term()) -> term().
dirty_prev(Tab, Key) -> mnemon_keys:step(dirty, Tab, prev, [Key]).

%% All records are in the first slot.
-spec dirty_slot(table(), non_neg_integer()) -> [tuple()] | '$end_of_table'.
dirty_slot(Tab, 0) -> dirty_select(Tab, [{'_', [], ['$_']}]);
dirty_slot(Tab, Slot) when is_integer(Slot), Slot > 0 -> _ = mnemon_table:lookup(Tab), '$end_of_table';
dirty_slot(Tab, Slot) -> abort({bad_type, Tab, Slot}).

%%% Tables

-spec create_table([{atom(), term()}]) -> result(ok).
create_table(Options) ->
    case is_list(Options) andalso lists:keytake(name, 1, Options) of
        {value, {name, Tab}, Others} -> create_table(Tab, Others);
        _ -> {aborted, {badarg, Options}}
    end.

-spec create_table(table(), [{atom(), term()}]) -> result(ok).
create_table(Tab, Options) -> mnemon_schema:change(Tab, {create, Options}).

-spec delete_table(table()) -> result(ok).
delete_table(Tab) -> mnemon_schema:change(Tab, delete_table).

-spec clear_table(table()) -> result(ok).
clear_table(Tab) ->
    is_transaction() andalso abort(nested_transaction),
    mnemon_schema:change(Tab, clear_table).

-spec add_table_index(table(), attribute()) -> result(ok).
add_table_index(Tab, Attribute) -> mnemon_schema:change(Tab, {add_index, Attribute}).

-spec del_table_index(table(), attribute()) -> result(ok).
del_table_index(Tab, Attribute) -> mnemon_schema:change(Tab, {del_index, Attribute}).

-spec add_table_copy(table(), node(), storage_type()) -> result(ok).
add_table_copy(Tab, Node, Type) -> mnemon_schema:change(Tab, {add_copy, Node, Type}).

-spec del_table_copy(table(), node()) -> result(ok).
del_table_copy(Tab, Node) -> mnemon_schema:change(Tab, {del_copy, Node}).

-spec move_table_copy(table(), node(), node()) -> result(ok).
move_table_copy(Tab, From, To) -> mnemon_schema:change(Tab, {move_copy, From, To}).

-spec change_table_copy_type(table(), node(), storage_type()) -> result(ok).
change_table_copy_type(Tab, Node, Type) -> mnemon_schema:change(Tab, {copy_type, Node, Type}).

-spec change_table_access_mode(table(), read_only | read_write) -> result(ok).
change_table_access_mode(Tab, Mode) -> mnemon_schema:change(Tab, {access_mode, Mode}).

-spec change_table_load_order(table(), integer()) -> result(ok).
change_table_load_order(Tab, Order) -> mnemon_schema:change(Tab, {load_order, Order}).

-spec transform_table(table(), function() | ignore, [atom()]) -> result(ok).
transform_table(Tab, Transform, Attributes) ->
    mnemon_schema:change(Tab, {transform, Transform, #{attributes => Attributes}}).

-spec transform_table(table(), function() | ignore, [atom()], atom()) -> result(ok).
transform_table(Tab, Transform, Attributes, Name) ->
    mnemon_schema:change(Tab, {transform, Transform, #{attributes => Attributes, record_name => Name}}).

-spec write_table_property(table(), tuple()) -> result(ok).
write_table_property(Tab, Property) when tuple_size(Property) > 0 ->
    mnemon_schema:change(Tab, {property, element(1, Property), [Property]});
write_table_property(Tab, Property) ->
    {aborted, {bad_type, Tab, Property}}.

-spec delete_table_property(table(), term()) -> result(ok).
delete_table_property(Tab, Key) -> mnemon_schema:change(Tab, {property, Key, []}).

-spec read_table_property(table(), term()) -> tuple().
read_table_property(Tab, Key) ->
    case lists:keyfind(Key, 1, table_info(Tab, user_properties)) of
        false -> abort({no_exists, {Tab, user_property, Key}});
        Property -> Property
    end.

-spec table_info(table(), atom()) -> term().
table_info(Tab, Item) -> mnemon_info:table(Tab, Item).

-spec wait_for_tables([table()], timeout()) -> ok | {timeout, [table()]} | {error, term()}.
wait_for_tables(Tabs, Timeout) -> mnemon_schema:wait(Tabs, Timeout).

-spec change_table_frag(table(), term()) -> result(ok).
change_table_frag(Tab, Change) -> mnemon_schema:change(Tab, {fragments, Change}).

%%% Backups and text files

-spec backup(term()) -> ok | {error, term()}.
backup(Target) -> backup(Target, default).

-spec backup(term(), module()) -> ok | {error, term()}.
backup(Target, Module) -> mnemon_backup:write(Target, Module).

-spec restore(term(), [{atom(), term()}]) -> result([table()]).
restore(Source, Args) -> mnemon_restore:run(Source, Args).

-spec traverse_backup(term(), term(), function(), term()) -> {ok, term()} | {error, term()}.
traverse_backup(Source, Target, Fun, Acc) -> traverse_backup(Source, default, Target, default, Fun, Acc).

-spec traverse_backup(term(), module(), term(), module(), function(), term()) -> {ok, term()} | {error, term()}.
traverse_backup(Source, SourceModule, Target, TargetModule, Fun, Acc) ->
    mnemon_backup:traverse(Source, SourceModule, Target, TargetModule, Fun, Acc).

-spec load_textfile(file:name_all()) -> result(ok) | {error, term()}.
load_textfile(File) -> mnemon_text:load(File).

-spec dump_to_textfile(file:name_all()) -> ok | error | {error, term()}.
dump_to_textfile(File) -> mnemon_text:dump(File).

-spec activate_checkpoint(list()) -> {ok, term(), [node()]} | {error, term()}.
activate_checkpoint(Args) -> mnemon_checkpoints:activate(Args).

-spec deactivate_checkpoint(term()) -> ok | {error, term()}.
deactivate_checkpoint(Name) -> mnemon_checkpoints:deactivate(Name).

-spec backup_checkpoint(term(), term()) -> ok | {error, term()}.
backup_checkpoint(Name, Target) -> backup_checkpoint(Name, Target, default).

-spec backup_checkpoint(term(), term(), module()) -> ok | {error, term()}.
backup_checkpoint(Name, Target, Module) -> mnemon_checkpoints:backup(Name, Target, Module).

%% Moves the tables' replicas to disk, where they stay.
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

-spec install_fallback(term()) -> {error, unsupported()}.
install_fallback(_Source) -> {error, {unsupported, fallbacks, "use restore/2, which needs no restart"}}.

-spec install_fallback(term(), term()) -> {error, unsupported()}.
install_fallback(Source, _Args) -> install_fallback(Source).

%% There is never a fallback to remove.
-spec uninstall_fallback() -> ok.
uninstall_fallback() -> ok.

-spec uninstall_fallback(list()) -> ok.
uninstall_fallback(_Args) -> ok.

-spec add_backend_type(atom(), module()) -> {aborted, unsupported()}.
add_backend_type(_Alias, _Module) -> {aborted, {unsupported, backends, "use disc_only_copies for large tables"}}.

-spec snmp_open_table(table(), list()) -> {aborted, unsupported()}.
snmp_open_table(_Tab, _Struct) ->
    {aborted, {unsupported, snmp, "write SNMP instrumentation functions that read an ordered_set"}}.

-spec snmp_close_table(table()) -> {aborted, unsupported()}.
snmp_close_table(Tab) -> snmp_open_table(Tab, []).

-spec snmp_get_row(table(), [integer()]) -> no_return().
snmp_get_row(Tab, _Index) -> exit(snmp_open_table(Tab, [])).

-spec snmp_get_next_index(table(), [integer()]) -> no_return().
snmp_get_next_index(Tab, Index) -> snmp_get_row(Tab, Index).

-spec snmp_get_mnesia_key(table(), [integer()]) -> no_return().
snmp_get_mnesia_key(Tab, Index) -> snmp_get_row(Tab, Index).

%%% Events

-spec subscribe(subscription()) -> {ok, node()} | {error, term()}.
subscribe(What) -> mnemon_events:subscribe(What).

-spec unsubscribe(subscription()) -> {ok, node()} | {error, term()}.
unsubscribe(What) -> mnemon_events:unsubscribe(What).

-spec report_event(term()) -> ok.
report_event(Event) -> mnemon_events:notify(system, {mnesia_system_event, {mnesia_user, Event}}).

%%% Arguments

mode(_Tab, Lock) when Lock =:= read; Lock =:= write; Lock =:= sticky_write -> mnemon_activity:mode();
mode(Tab, Lock) -> abort({bad_type, Tab, Lock}).

table_of(Record) when tuple_size(Record) > 2 -> element(1, Record);
table_of(Other) -> abort({bad_type, Other}).
