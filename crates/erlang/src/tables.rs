//! Requests by the names that Mnesia's functions have: to one table, and to all of them.
//!
//! Each asks for the rights first, so that nobody learns of a table that is not for him whether it exists.

use std::sync::Arc;

use mnemon_table::{Catalog, Table, TableError, TableVersion, check_whole};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::read::{Read, text_of};
use crate::reply::{Found, Reply};
use crate::rights::Rights;
use crate::write::Write;
use crate::{schema, transaction};

/// The requests to one table.
const OF_A_TABLE: &str = "read, write, insert_new, delete, delete_object, match_object, select, index_read, update_counter, first, last, next, prev, \
                          all_keys, clear_table, table_info";
/// The requests that concern no single table.
const OF_ALL: &str = "tables, create_table, delete_table, add_table_index, del_table_index, wait_for_tables, transaction, transaction_read";

/// Requests that look at many records.
const LONG: [&str; 5] = ["match_object", "select", "index_read", "all_keys", "clear_table"];

/// The tables as Erlang nodes may use them.
pub(crate) struct Tables {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) rights: Arc<dyn Rights>,
    pub(crate) max_answer_bytes: usize,
}

/// The name of a request and what it is about: `{read, Key}`, or the name alone.
pub(crate) fn verb_of(request: &Term) -> Result<(&str, &[Term]), ErrorReply> {
    match request {
        Term::Atom(verb) => Ok((verb.as_str(), &[])),
        Term::Tuple(parts) => match parts.split_first() {
            Some((Term::Atom(verb), args)) => Ok((verb.as_str(), args)),
            _ => Err(ErrorReply::request("a request is a tuple that begins with its name, as {read, Key}")),
        },
        _ => Err(ErrorReply::request("a request is a tuple as {read, Key}, or an atom as first")),
    }
}

/// Whether a request may take long, as it looks at many records.
pub(crate) fn is_long(verb: &str) -> bool {
    LONG.contains(&verb.strip_prefix("dirty_").unwrap_or(verb))
}

/// Whether the name of such a request stands anywhere in these encoded ones. It may do so as a value; then they are only given more room
/// than they need.
pub(crate) fn has_long(requests: &[u8]) -> bool {
    LONG.iter().any(|verb| requests.windows(verb.len()).any(|part| part == verb.as_bytes()))
}

impl Tables {
    /// Whether there is a process of this name. Of a table that may not be known it says yes.
    pub(crate) fn is_there(&self, table: &str) -> bool {
        !self.may_know(table) || !matches!(self.catalog.table_anywhere(table), Err(TableError::NoTable(_)))
    }

    /// Whether anything may be done with the table.
    pub(crate) fn may_know(&self, table: &str) -> bool {
        self.rights.may_read(table) || self.rights.may_write(table)
    }

    /// The name of a table with which something may be done.
    ///
    /// # Errors
    /// `no_permission`.
    pub(crate) fn known_name(&self, table: &Term) -> Result<String, ErrorReply> {
        let name = text_of(table, "a table")?;
        if self.may_know(&name) { Ok(name) } else { Err(forbidden("use", &name)) }
    }

    /// # Errors
    /// `no_permission`, `no_table`, `loading`.
    pub(crate) fn readable(&self, table: &Term) -> Result<Arc<Table>, ErrorReply> {
        let name = text_of(table, "a table")?;
        if self.rights.may_read(&name) { self.open(&name) } else { Err(forbidden("read", &name)) }
    }

    /// The table for a write of this name, which may also need the right to read.
    ///
    /// # Errors
    /// As [`Tables::readable`].
    pub(crate) fn writable(&self, table: &Term, verb: &str) -> Result<Arc<Table>, ErrorReply> {
        let name = self.writable_name(table)?;
        if Write::tells(verb) { self.readable(table) } else { self.open(&name) }
    }

    /// The write that a request is, if it is one.
    ///
    /// # Errors
    /// What is wrong with it; `no_memory`.
    pub(crate) fn write(
        &self,
        table: &Table,
        verb: &str,
        args: &[Term],
    ) -> Result<Option<Write>, ErrorReply> {
        let write = Write::parse(table, verb, args)?;
        if write.as_ref().is_some_and(Write::needs_memory) {
            self.check_memory()?;
        }
        Ok(write)
    }

    /// # Errors
    /// `no_memory`.
    pub(crate) fn check_memory(&self) -> Result<(), ErrorReply> {
        if self.rights.has_memory() {
            return Ok(());
        }
        let text = "the records take more memory than the setting max_memory allows; nothing was done, delete some first";
        Err(ErrorReply::new("no_memory", text))
    }

    /// # Errors
    /// `no_permission`; `unsupported` for a partition.
    pub(crate) fn writable_name(&self, table: &Term) -> Result<String, ErrorReply> {
        let name = text_of(table, "a table")?;
        if !self.rights.may_write(&name) {
            return Err(forbidden("write", &name));
        }
        check_whole(&name)?;
        Ok(name)
    }

    fn open(&self, name: &str) -> Result<Arc<Table>, ErrorReply> {
        let table = self.catalog.table_anywhere(name)?;
        if table.is_database() {
            let cause = "the databases db0…db15 hold what Redis clients write, which are no records";
            return Err(TableError::Unsupported { table: name.to_owned(), cause }.into());
        }
        Ok(table)
    }

    /// Answers a request that names its table, `{read, Table, Key}`, or concerns none.
    ///
    /// # Errors
    /// What the caller is told.
    pub(crate) async fn request(&self, verb: &str, args: &[Term]) -> Result<Reply, ErrorReply> {
        match (verb, args) {
            ("transaction", [reads, writes]) => {
                transaction::commit(self, reads, writes).await.map(Reply::from)
            }
            ("transaction_read", [reads, writes, wanted]) => {
                transaction::read(self, reads, writes, wanted).await
            }
            _ => {
                if let Some(answer) = schema::request(self, verb, args).await? {
                    return Ok(answer.into());
                }
                match args.split_first() {
                    Some((table, args)) => self.request_to(table, verb, args).await,
                    None => Err(unknown(verb, 0, OF_ALL)),
                }
            }
        }
    }

    /// Answers a request to a table.
    ///
    /// # Errors
    /// What the caller is told.
    pub(crate) async fn request_to(
        &self,
        name: &Term,
        verb: &str,
        args: &[Term],
    ) -> Result<Reply, ErrorReply> {
        let (verb, is_dirty) = match verb.strip_prefix("dirty_") {
            Some(verb) => (verb, true),
            None => (verb, false),
        };
        match verb {
            "write" | "insert_new" | "delete" | "delete_object" | "update_counter" => {
                let table = self.writable(name, verb)?;
                // Taken before the write is prepared, so that it forwards the write if the table moves in between.
                let version: &TableVersion = &table;
                if let Some(write) = self.write(&table, verb, args)? {
                    return Ok(Answer::from(write.run(version).await?).into());
                }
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
                    ("table_info", []) => return Ok(Answer::value(&schema::describe(&table)).into()),
                    _ => return Err(unknown(verb, args.len(), OF_A_TABLE)),
                };
                return Ok(Answer::value(&neighbour.unwrap_or(Term::atom("$end_of_table"))).into());
            }
        }
        Err(unknown(verb, args.len(), OF_A_TABLE))
    }
}

fn forbidden(what: &str, table: &str) -> ErrorReply {
    let text = format!(
        "Erlang nodes may not {what} the table {table:?}; the node's setting erlang_user names the user whose rights they have"
    );
    ErrorReply::new("no_permission", text)
}

fn unknown(verb: &str, count: usize, known: &str) -> ErrorReply {
    ErrorReply::request(format!("there is no request {verb} with {count} arguments here; there are {known}"))
}
