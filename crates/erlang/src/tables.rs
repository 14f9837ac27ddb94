//! Table requests, named after Mnesia's functions.
//!
//! Every request checks permissions first, so a caller cannot learn whether a forbidden table exists.

use std::sync::Arc;

use mnemon_table::{Catalog, Table, TableError, TableVersion, check_whole};
use mnemon_term::Term;
use tokio::sync::Mutex;

use crate::answer::{Answer, ErrorReply};
use crate::connections::ConnectedNodes;
use crate::conversation::Conversations;
use crate::read::{Read, parse_name};
use crate::reason::Reason;
use crate::reply::{Found, Reply};
use crate::rights::Rights;
use crate::subscriptions::{self, Subscriptions};
use crate::transaction::open::OpenAttempts;
use crate::write::Write;
use crate::{application_nodes, history, locks, restore, schema, snapshot, transaction};

/// The names of the per-table requests, for error messages.
const TABLE_REQUESTS: &str = "read, read_many, write, insert_new, delete, delete_object, match_object, select, exact_select, index_read, update_counter, first, last, next, prev, \
                          all_keys, clear_table, table_info, page, subscribe, events, feed, versions, reset_consumer, \
                          change_table_history";
/// The names of the requests that are not sent to a table, for error messages.
const GLOBAL_REQUESTS: &str = "tables, create_table, delete_table, add_table_index, del_table_index, wait_for_tables, \
                               transaction_open, transaction_next, transaction_close, transaction_commit, transaction_begin, \
                               transaction_finish, transaction_groups, transaction_outcome, lock, renew_locks, unlock, system_info, \
                               application_nodes, put_application_node, snapshot_begin, restore_begin, continue, add_table_copy, \
                               del_table_copy, move_table_copy, change_table_copy_type, change_table_access_mode, \
                               change_table_load_order, change_table_annotation, change_table_partitions, \
                               transform_table, transform_begin";

/// Requests that examine many records.
const LONG_REQUEST_NAMES: [&str; 8] = [
    "page",
    "partial_page",
    "match_object",
    "select",
    "exact_select",
    "index_read",
    "all_keys",
    "clear_table",
];

/// The tables, with the permissions that apply to Erlang nodes.
pub(crate) struct Tables {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) rights: Arc<dyn Rights>,
    pub(crate) max_answer_bytes: usize,
    pub(crate) attempts: Arc<OpenAttempts>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) conversations: Conversations,
    pub(crate) connected: ConnectedNodes,
    /// Held by the task that clears the lock epoch of a table.
    pub(crate) clearing_lock_epoch: Arc<Mutex<()>>,
}

/// Splits a request such as `{read, Key}`, or a bare atom, into its name and arguments.
pub(crate) fn split_request(request: &Term) -> Result<(&str, &[Term]), ErrorReply> {
    match request {
        Term::Atom(verb) => Ok((verb.as_str(), &[])),
        Term::Tuple(parts) => match parts.split_first() {
            Some((Term::Atom(verb), args)) => Ok((verb.as_str(), args)),
            _ => Err(ErrorReply::request(
                "a request must be a tuple that begins with its name, such as {read, Key}",
            )),
        },
        _ => {
            Err(ErrorReply::request("a request must be a tuple such as {read, Key} or an atom such as first"))
        }
    }
}

/// Whether a request may be slow because it examines many records.
pub(crate) fn is_long(verb: &str) -> bool {
    LONG_REQUEST_NAMES.contains(&verb.strip_prefix("dirty_").unwrap_or(verb))
}

/// Whether the name of a long-running request, such as `select`, occurs anywhere in these encoded requests. A
/// value that contains such a name causes a harmless false positive: the requests run on a separate thread.
pub(crate) fn mentions_long_request(requests: &[u8]) -> bool {
    LONG_REQUEST_NAMES.iter().any(|verb| requests.windows(verb.len()).any(|part| part == verb.as_bytes()))
}

impl Tables {
    pub(crate) fn new(catalog: Arc<Catalog>, rights: Arc<dyn Rights>, max_answer_bytes: usize) -> Self {
        let (attempts, subscriptions, conversations, connected, clearing_lock_epoch) = Default::default();
        Self {
            catalog,
            rights,
            max_answer_bytes,
            attempts,
            subscriptions,
            conversations,
            connected,
            clearing_lock_epoch,
        }
    }

    /// Checks the permission for requests that concern no table.
    ///
    /// # Errors
    /// `no_permission`.
    pub(crate) fn check_may_call(&self) -> Result<(), ErrorReply> {
        let refusal =
            || ErrorReply::new(Reason::NoPermission, "Erlang nodes have no permissions; set erlang_user");
        self.rights.may_call().then_some(()).ok_or_else(refusal)
    }

    /// Whether the table exists, so that its name counts as a registered process. Always `true` if the caller
    /// has no access to the table, to avoid revealing whether it exists.
    pub(crate) fn exists(&self, table: &str) -> bool {
        !self.has_any_access(table) || !matches!(self.catalog.get(table), Err(TableError::NoTable(_)))
    }

    /// Whether the caller has any access to the table.
    pub(crate) fn has_any_access(&self, table: &str) -> bool {
        self.rights.may_read(table) || self.rights.may_write(table)
    }

    /// Returns the table name if the caller has any access to the table.
    ///
    /// # Errors
    /// `no_permission`.
    pub(crate) fn accessible_name(&self, table: &Term) -> Result<String, ErrorReply> {
        let name = parse_name(table, "a table")?;
        if self.has_any_access(&name) { Ok(name) } else { Err(forbidden("use", &name)) }
    }

    /// Opens a table for reading.
    ///
    /// # Errors
    /// `no_permission`, `no_table`, `loading`.
    pub(crate) fn readable(&self, table: &Term) -> Result<Arc<Table>, ErrorReply> {
        self.open(&self.readable_name(table)?)
    }

    /// Returns the table name if the caller may read the table.
    ///
    /// # Errors
    /// `no_permission`.
    pub(crate) fn readable_name(&self, table: &Term) -> Result<String, ErrorReply> {
        let name = parse_name(table, "a table")?;
        if self.rights.may_read(&name) { Ok(name) } else { Err(forbidden("read", &name)) }
    }

    /// Opens a table for the write `verb`, which may also require read permission.
    ///
    /// # Errors
    /// See [`Tables::readable`].
    pub(crate) fn writable(&self, table: &Term, verb: &str) -> Result<Arc<Table>, ErrorReply> {
        let name = self.writable_name(table)?;
        if Write::reveals_data(verb) { self.readable(table) } else { self.open(&name) }
    }

    /// Checks that the node has memory for more records.
    ///
    /// # Errors
    /// `no_memory`.
    pub(crate) fn check_memory(&self) -> Result<(), ErrorReply> {
        let shortage = self.catalog.maintenance().memory().shortage();
        shortage.map_or(Ok(()), |shortage| Err(TableError::OutOfMemory(shortage).into()))
    }

    /// Returns the table name if the caller may write to the table.
    ///
    /// # Errors
    /// `no_permission`; `unsupported` for a partition.
    pub(crate) fn writable_name(&self, table: &Term) -> Result<String, ErrorReply> {
        let name = parse_name(table, "a table")?;
        if !self.rights.may_write(&name) {
            return Err(forbidden("write", &name));
        }
        check_whole(&name)?;
        Ok(name)
    }

    fn open(&self, name: &str) -> Result<Arc<Table>, ErrorReply> {
        self.catalog.directory().check_table(name)?;
        let table = self.catalog.get(name)?;
        if table.is_database() {
            let cause = "the databases db0…db15 hold Redis keys and cannot be accessed as records";
            return Err(TableError::Unsupported { table: name.to_owned(), cause }.into());
        }
        Ok(table)
    }

    /// Executes a request that was sent to `table`, or to no table. If a table is missing, catches up with the
    /// cluster and repeats the request, because another node may have just created the table. A repeated
    /// `transaction_next` fails with `not_open`, so the client sends its steps again.
    ///
    /// # Errors
    /// The error reply for the caller.
    pub(crate) async fn answer(
        &self,
        table: Option<&Term>,
        verb: &str,
        args: &[Term],
    ) -> Result<Reply, ErrorReply> {
        let mut may_lag = self.catalog.has_groups();
        loop {
            let result = match table {
                Some(table) => self.request_to(table, verb, args).await,
                None => self.request(verb, args).await,
            };
            if !may_lag || !matches!(&result, Err(refusal) if refusal.reason == Reason::NoTable) {
                return result;
            }
            self.catalog.router().catch_up_on_tables().await?;
            may_lag = false;
        }
    }

    /// Executes a request that names its table, such as `{read, Table, Key}`, or that concerns no table.
    ///
    /// # Errors
    /// The error reply for the caller.
    async fn request(&self, verb: &str, args: &[Term]) -> Result<Reply, ErrorReply> {
        let answer = match (verb, args) {
            _ if verb.starts_with("transaction") => return transaction::request(self, verb, args).await,
            ("lock", [owner, lock, has_locks]) => {
                Box::pin(locks::acquire(self, owner, lock, has_locks)).await
            }
            ("renew_locks", [owner]) => Box::pin(locks::renew(self, owner)).await,
            ("unlock", [owner, held]) => Box::pin(locks::release(self, owner, held)).await,
            ("application_nodes", []) => application_nodes::list(self).await,
            ("put_application_node", [node, kind]) => application_nodes::put(self, node, kind).await,
            ("snapshot_begin", [id, Term::List(names)]) => snapshot::begin(self, id, names).await,
            ("restore_begin", [id, Term::List(plans)]) => restore::begin(self, id, plans).await,
            ("continue", [id, response]) => self.conversations.resume(id, response).await,
            _ => match (schema::request(self, verb, args).await?, args.split_first()) {
                (Some(answer), _) => Ok(answer),
                (None, Some((table, args))) => return self.request_to(table, verb, args).await,
                (None, None) => Err(unknown_global(verb, 0)),
            },
        };
        answer.map(Reply::from)
    }

    /// Executes a request to a table.
    ///
    /// # Errors
    /// The error reply for the caller.
    async fn request_to(&self, name: &Term, verb: &str, args: &[Term]) -> Result<Reply, ErrorReply> {
        let (verb, is_dirty) = match verb.strip_prefix("dirty_") {
            Some(verb) => (verb, true),
            None => (verb, false),
        };
        match verb {
            "write" | "insert_new" | "delete" | "delete_object" | "update_counter" => {
                let table = self.writable(name, verb)?;
                let write = || async {
                    // Get the table version before parsing the write. If the table is moved before the write
                    // runs, that version forwards the write to the table's new location.
                    let version: &TableVersion = &table;
                    match Write::parse(&table, verb, args) {
                        Ok(Some(write)) => write.run(version).await.map(|written| Ok(Some(written))),
                        unparsed => Ok(unparsed.map(|_| None)),
                    }
                };
                if let Some(written) = table.with_current_schema(write).await?? {
                    return Ok(Answer::from(written).into());
                }
            }
            "subscribe" if args.len() == 1 => {
                return subscriptions::subscribe(self, name, &args[0]).await.map(Reply::from);
            }
            "events" if args.len() == 1 => {
                return subscriptions::poll(self, name, &args[0]).await.map(Reply::from);
            }
            "feed" | "versions" | "reset_consumer" | "change_table_history" => {
                return Box::pin(history::request(self, name, verb, args)).await.map(Reply::from);
            }
            "clear_table" if args.is_empty() => {
                self.writable(name, verb)?.clear().await?;
                return Ok(Answer::ok().into());
            }
            _ => {
                let table = self.readable(name)?;
                if let Some(read) = Read::parse(&table, verb, args)? {
                    let objects = read.run(&table, is_dirty).await?;
                    let max_bytes = self.max_answer_bytes;
                    return Ok(Found { read, table, objects, token: None, max_bytes }.into());
                }
                let neighbour = match (verb, args) {
                    ("first", []) => table.first().await?,
                    ("last", []) => table.last().await?,
                    ("next", [key]) => table.next(key).await?,
                    ("prev", [key]) => table.prev(key).await?,
                    ("table_info", []) => {
                        let description = schema::describe(&self.catalog, &table.name()).await?;
                        return Ok(Answer::value(&description).into());
                    }
                    _ => return Err(unknown(verb, args.len(), TABLE_REQUESTS)),
                };
                return Ok(Answer::value(&neighbour.unwrap_or(Term::atom("$end_of_table"))).into());
            }
        }
        Err(unknown(verb, args.len(), TABLE_REQUESTS))
    }
}

fn forbidden(what: &str, table: &str) -> ErrorReply {
    let text = format!(
        "Erlang nodes may not {what} the table {table:?}; they have the permissions of the user in the erlang_user setting"
    );
    ErrorReply::new(Reason::NoPermission, text)
}

pub(crate) fn unknown_global(verb: &str, count: usize) -> ErrorReply {
    unknown(verb, count, GLOBAL_REQUESTS)
}

fn unknown(verb: &str, count: usize, known: &str) -> ErrorReply {
    ErrorReply::request(format!(
        "unknown request {verb} with {count} arguments; the supported requests are {known}"
    ))
}
