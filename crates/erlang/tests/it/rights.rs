//! Per-table permissions, and behaviour at the memory limit.

use std::sync::Arc;

use mnemon_erlang::Rights;
use mnemon_term::{Record, Term};

use crate::node::Server;

/// `users` is read-only, `log` is write-only, and `own` allows both.
struct Limited;

impl Rights for Limited {
    fn may_read(&self, table: &str) -> bool {
        matches!(table, "users" | "own")
    }

    fn may_write(&self, table: &str) -> bool {
        matches!(table, "log" | "own")
    }

    fn may_call(&self) -> bool {
        true
    }
}

async fn start() -> Option<Server> {
    let server = Server::start_with(Arc::new(Limited), |config| config).await?;
    for name in ["users", "log", "own", "secrets"] {
        let table =
            server.catalog.admin().create(server.catalog.schema(name).build().expect("a schema")).await;
        let record = Record::new(&[Term::from(1), Term::from(1)]).expect("a record");
        table.expect("it is new").write(record.as_ref()).await.expect("it fits");
    }
    Some(server)
}

#[tokio::test]
async fn table_permissions_are_enforced() {
    let Some(server) = start().await else { return };
    server
        .run(
            "{ok, [log, own, users]} = Call(mnemon, tables),
             {ok, [_]} = Call(users, {read, 1}), {ok, [1]} = Call(users, all_keys),
             ok = Call(log, {write, {log, 2, 2}}), ok = Call(log, {delete, 2}),
             {ok, 2} = Call(own, {update_counter, 1, 1}),
             [{error, {no_permission, _}} = Call(Table, Request)
              || {Table, Request} <- [{users, {write, {users, 2, 2}}}, {users, {delete, 1}}, {users, clear_table}, {log, {read, 1}},
                                      {log, {match_object, {log, '_', '_'}}}, {log, first}, {log, table_info},
                                      {log, {update_counter, 1, 1}}, {secrets, {read, 1}}, {secrets, {write, {secrets, 1, 1}}},
                                      {mnemon, {delete_table, users}}, {mnemon, {create_table, new}},
                                      {mnemon, {add_table_index, users, val}}, {mnemon, {wait_for_tables, [secrets], 1}}]],
             Transaction = fun(Reads, Writes) -> Call(mnemon, {transaction_commit, Reads ++ Writes}) end,
             {ok, _, Token} = Call(mnemon, {transaction_open, <<1>>, [], {users, {read, 1}}}),
             {ok, [ok]} = Transaction([{users, {read, 1}, Token}], [{log, {delete, 1}}]),
             {error, {no_permission, _}} = Call(mnemon, {transaction_open, <<1>>, [], {log, {read, 1}}}),
             {error, {no_permission, _}} = Transaction([{log, {read, 1}, Token}], []),
             {error, {no_permission, _}} = Transaction([], [{users, {delete, 1}}]),
             {error, {no_permission, _}} = Transaction([], [{log, {update_counter, 1, 1}}])",
        )
        .await;
}

#[tokio::test]
async fn without_memory_records_are_deleted_and_not_written() {
    let Some(server) = start().await else { return };
    server.catalog.maintenance().memory().set_limits(1, 0);
    server
        .run(
            "[{error, {no_memory, _}} = Call(own, Request)
              || Request <- [{write, {own, 2, 2}}, {insert_new, {own, 2, 2}}, {update_counter, 2, 1}]],
             {error, {no_memory, _}} = Call(mnemon, {transaction_commit, [{own, {delete, 3}}, {own, {write, {own, 2, 2}}}]}),
             {ok, [1]} = Call(own, all_keys),
             ok = Call(own, {delete, 1})",
        )
        .await;
}
