//! Reports requests to the node's audit log, slow log and list of hot keys.

use std::future::poll_fn;
use std::pin::pin;

use mnemon_etf::{Limits, Reader};
use mnemon_platform::waits::{WaitMeter, WaitTimes};
use mnemon_table::diagnostics::{self, PendingAudit, SlowCall, key_text};
use mnemon_term::Term;
use tokio::time::Instant;

use crate::answer::ErrorReply;
use crate::read::parse_name;
use crate::reply::Reply;
use crate::tables::{Tables, split_request};

/// Requests whose purpose is to wait.
const WAITING: [&str; 5] = ["events", "feed", "lock", "wait_for_tables", "continue"];
/// Only the first steps of a transaction are counted.
const STEPS_MAX: usize = 8;

/// A decoded request.
#[derive(Clone, Copy)]
pub(crate) struct Request<'r> {
    /// The encoded pid of the caller.
    pub(crate) process: &'r [u8],
    /// The table to which it was sent, if it was not sent to `mnemon`.
    pub(crate) table: Option<&'r Term>,
    pub(crate) verb: &'r str,
    pub(crate) args: &'r [Term],
}

impl<'r> Request<'r> {
    /// Executes the request.
    pub(crate) async fn answer(self, tables: &Tables) -> Result<Reply, ErrorReply> {
        let (catalog, began) = (&tables.catalog, Instant::now());
        let pending = is_audited(self.verb)
            .then(|| PendingAudit::begin(catalog, tables.rights.user(), &self.node(), self.describe()));
        let mut work = pin!(tables.answer(self.table, self.verb, self.args));
        let (mut meter, mut waits) = (WaitMeter::default(), WaitTimes::default());
        let result = poll_fn(|context| meter.poll(&mut waits, || work.as_mut().poll(context))).await;
        if let Some(pending) = pending {
            let success = if self.verb.ends_with("_begin") { "started" } else { "ok" };
            pending.end(result.as_ref().map_or_else(|refusal| refusal.reason.atom(), |_| success));
        }
        if let Some(weight) = diagnostics::sample().filter(|_| result.is_ok()) {
            for (table, key) in self.subjects() {
                key.into_iter().for_each(|key| catalog.diagnostics.record_access(table.clone(), key, weight));
            }
        }
        if let Some(took) = catalog.diagnostics.slow_since(began).filter(|_| !WAITING.contains(&self.verb)) {
            let (table, key) = self.subjects().into_iter().next().unzip();
            let (time_ms, name, key, client) =
                (catalog.now_ms(), self.verb.to_owned(), key.flatten(), self.node());
            catalog.diagnostics.slow.add(SlowCall { time_ms, took, waits, name, table, key, client });
        }
        result
    }

    /// The name of the caller's Erlang node, which follows the tag of its pid.
    fn node(&self) -> String {
        let name = Reader::new(self.process.get(1..).unwrap_or_default(), Limits::default()).atom();
        name.map(|name| name.as_str().to_owned()).unwrap_or_default()
    }

    /// The request's name and its atoms, which name tables, attributes and nodes. Other arguments may hold records.
    fn describe(&self) -> String {
        let mut terms = self.table.into_iter().chain(self.args);
        let table = terms.next().and_then(|table| parse_name(table, "a table").ok());
        let atoms =
            terms.filter_map(|term| if let Term::Atom(name) = term { Some(name.as_str()) } else { None });
        Vec::from_iter([self.verb].into_iter().chain(table.as_deref()).chain(atoms)).join(" ")
    }

    /// The tables of the request, each with its key if it has one.
    fn subjects(&self) -> Vec<(String, Option<String>)> {
        let step = |step: &Term| {
            let Term::Tuple(parts) = step else { return None };
            // A step with a token repeats an earlier read.
            let [table, request] = &**parts else { return None };
            let (verb, args) = split_request(request).ok()?;
            subject(table, verb, args)
        };
        let steps = |term: &'r Term| {
            if let Term::List(steps) = term { &steps[..] } else { std::slice::from_ref(term) }
        };
        match (self.table, self.args) {
            (Some(table), args) => Vec::from_iter(subject(table, self.verb, args)),
            (None, args) if self.verb.starts_with("transaction") => {
                args.iter().flat_map(steps).filter_map(step).take(STEPS_MAX).collect()
            }
            (None, [table, args @ ..]) => Vec::from_iter(subject(table, self.verb, args)),
            (None, []) => Vec::new(),
        }
    }
}

fn subject(table: &Term, verb: &str, args: &[Term]) -> Option<(String, Option<String>)> {
    let key = match (verb.strip_prefix("dirty_").unwrap_or(verb), args.first()) {
        ("read" | "delete" | "update_counter", key) => key,
        ("write" | "insert_new" | "delete_object", Some(Term::Tuple(record))) => record.get(1),
        _ => None,
    };
    Some((parse_name(table, "a table").ok()?, key.map(|key| key_text(key.view()))))
}

fn is_audited(verb: &str) -> bool {
    let verb = verb.strip_prefix("dirty_").unwrap_or(verb);
    matches!(verb, "create_table" | "delete_table" | "clear_table" | "move_table_copy" | "restore_begin")
        || ["add_table_", "del_table_", "change_table_", "transform_"]
            .iter()
            .any(|start| verb.starts_with(start))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;

    use super::*;
    use crate::rights::Everything;

    #[tokio::test]
    async fn changes_and_slow_requests_name_their_node_table_and_key() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        catalog.diagnostics.set_limits(0, 0);
        let (tables, t) = (Tables::new(catalog.clone(), Arc::new(Everything), 1 << 20), Term::atom("t"));
        let process = &crate::encoding::pid("app@host", 1, 1);
        let write = Term::tuple([Term::atom("write"), Term::tuple([t.clone(), Term::Int(7), Term::Int(0)])]);
        let steps = Term::list([Term::tuple([t.clone(), write])]);
        for (verb, arg) in [("create_table", t.clone()), ("transaction_commit", steps), ("delete_table", t)] {
            assert!(Request { process, table: None, verb, args: &[arg] }.answer(&tables).await.is_ok());
        }
        let changes =
            catalog.diagnostics.audit.take().into_iter().map(|of| [of.client, of.what, of.result].join(" "));
        assert_eq!(Vec::from_iter(changes), ["app@host create_table t ok", "app@host delete_table t ok"]);
        let commit = &catalog.diagnostics.slow.calls()[1];
        assert_eq!((commit.table.as_deref(), commit.key.as_deref()), (Some("t"), Some("7")));
    }
}
