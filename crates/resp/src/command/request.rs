//! Queries that read many rows. A query runs on the I/O thread, on a blocking thread, or in a transaction.

use std::collections::HashSet;
use std::sync::Arc;

use mnemon_store::{Before, Overlay};
use mnemon_table::query::Plan as Access;
use mnemon_table::{Object, Search, State, Table, TableError, limit_searches, limit_searches_in};

use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::command::ambiguity::AMBIGUOUS;
use crate::command::key::walk::KeyQuery;
use crate::command::record;
use crate::error_reply;
use crate::executor::PendingReply;
use crate::host::Host;
use crate::protocol::writer;

/// Maximum number of records read on the I/O thread. Larger reads may be slow and run on a blocking thread.
const MAX_INLINE_RECORDS: usize = 256;

/// A query on one table.
pub(crate) struct Request {
    table: Arc<Table>,
    what: QueryKind,
    /// The search with its arguments read as strings, if they are [ambiguous](super::ambiguity).
    of_strings: Option<Box<Search>>,
    /// Maximum size of the reply in bytes.
    max_bytes: usize,
}

enum QueryKind {
    /// Records of a table.
    Search(Search),
    /// Keys of a database.
    Keys(KeyQuery),
}

/// The error of a query that finds records only with its arguments read as strings.
pub(crate) fn ambiguity(of_strings: &Result<Vec<Object>, TableError>) -> Option<Answer> {
    of_strings.as_ref().is_ok_and(|found| !found.is_empty()).then_some(AMBIGUOUS)
}

impl Request {
    /// A query for records.
    pub(crate) fn search(table: Arc<Table>, search: Search, of_strings: Option<Search>) -> Self {
        Self {
            table,
            what: QueryKind::Search(search),
            of_strings: of_strings.map(Box::new),
            max_bytes: usize::MAX,
        }
    }

    /// A query for keys.
    pub(crate) fn keys(table: Arc<Table>, walk: KeyQuery) -> Self {
        Self { table, what: QueryKind::Keys(walk), of_strings: None, max_bytes: usize::MAX }
    }

    /// Makes the query fail if the records exceed the client's output limit.
    pub(crate) fn within(self, bounds: &Bounds) -> Self {
        let hard = bounds.output_normal.hard;
        Self { max_bytes: if hard == 0 { usize::MAX } else { hard }, ..self }
    }

    /// The queried table.
    pub(crate) fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The search, unless this is a query for keys.
    pub(crate) fn as_search(&self) -> Option<&Search> {
        if let QueryKind::Search(search) = &self.what { Some(search) } else { None }
    }

    /// Whether the query is quick enough to run on the I/O thread.
    pub(crate) fn is_quick(&self) -> bool {
        match &self.what {
            QueryKind::Search(Search::Range(range)) => {
                range.limit.is_some_and(|limit| limit <= MAX_INLINE_RECORDS)
            }
            QueryKind::Search(Search::Select(query)) => {
                match self.table.here().map(|rows| rows.plan(query)) {
                    Some(Access::Key(_)) => true,
                    Some(Access::Keys(keys)) => keys.len() <= MAX_INLINE_RECORDS,
                    _ => false,
                }
            }
            QueryKind::Search(_) => false,
            QueryKind::Keys(walk) => walk.is_quick(&self.table),
        }
    }

    /// The reply, if the query is quick and needs no waiting.
    pub(crate) fn at_once(&self) -> Option<Answer> {
        match &self.what {
            QueryKind::Keys(walk) if walk.is_quick(&self.table) => Some(walk.answer(&self.table)),
            _ => None,
        }
    }

    /// Runs a key query of any size over `table` plus the uncommitted writes in `overlay`. After an
    /// uncommitted `SWAPDB`, `table` may differ from the queried database. Returns `None` for a record query.
    /// The stored keys of the reply that have an expiry are added to `expiring`.
    pub(crate) fn answer_keys(
        &self,
        table: &Table,
        overlay: &Overlay,
        expiring: &mut HashSet<Box<[u8]>>,
    ) -> Option<Answer> {
        match &self.what {
            QueryKind::Keys(walk) => Some(walk.answer_with_overlay(table, overlay, expiring)),
            QueryKind::Search(_) => None,
        }
    }

    /// Runs the query and builds the reply.
    pub(crate) async fn answer(self) -> Answer {
        match &self.what {
            QueryKind::Search(search) => {
                let found = limit_searches(self.max_bytes, search.run(&self.table)).await;
                if let Some(other) = self.search_after(&found)
                    && let Some(refusal) =
                        ambiguity(&Box::pin(limit_searches(self.max_bytes, other.run(&self.table))).await)
                {
                    return refusal;
                }
                self.records(found)
            }
            QueryKind::Keys(walk) => walk.answer(&self.table),
        }
    }

    /// Runs the query where it does not delay the other clients of this I/O thread.
    pub(crate) fn start(self, host: &Host) -> PendingReply {
        let request = self.within(&host.bounds());
        if request.is_quick() {
            Box::pin(request.answer())
        } else {
            Box::pin(host.long_work.searches.clone().read(request.answer()))
        }
    }

    /// Runs the query against the state inside a transaction's commit, after its first `ahead` operations.
    pub(crate) fn answer_in_commit(&self, before: Option<&Before>, ahead: usize) -> Answer {
        let Some(before) = before else {
            let cause = "internal error: a query inside MULTI had no snapshot to read from".to_owned();
            return error_reply::from_table_error(&TableError::Aborted(cause));
        };
        match &self.what {
            QueryKind::Search(search) => {
                let run = |search: &Search| {
                    limit_searches_in(self.max_bytes, || search.run_in_commit(&self.table, before, ahead))
                };
                let found = run(search);
                self.search_after(&found)
                    .and_then(|other| ambiguity(&run(other)))
                    .unwrap_or_else(|| self.records(found))
            }
            QueryKind::Keys(walk) => walk.answer_in(&self.table, State::InCommit(before, ahead)),
        }
    }

    /// The search that must also run, given the result of the first. Pass its result to [`ambiguity`].
    pub(crate) fn search_after(&self, found: &Result<Vec<Object>, TableError>) -> Option<&Search> {
        self.of_strings.as_deref().filter(|_| found.as_ref().is_ok_and(Vec::is_empty))
    }

    pub(crate) fn records(&self, found: Result<Vec<Object>, TableError>) -> Answer {
        let objects = match found {
            Ok(objects) => objects,
            Err(error) => return error_reply::from_table_error(&error),
        };
        // Encode directly. Separate `Reply` values would need several times the memory and many more
        // allocations.
        let mut bytes = Vec::new();
        writer::write_array_header(&mut bytes, objects.len());
        for object in &objects {
            let schema = self.table.schema_of(object.version());
            match record::record_json(&self.table, object.record(), &schema.attribute_names()) {
                Ok(json) => writer::write_bulk(&mut bytes, &json),
                Err(error) => return error_reply::from_table_error(&error),
            }
            if bytes.len() > self.max_bytes {
                return self.too_large(objects.len());
            }
        }
        Answer::Encoded(bytes)
    }

    #[cold]
    fn too_large(&self, records: usize) -> Answer {
        Answer::failure(format!(
            "TOOLARGE the {records} records of table {:?} exceed the client output limit of {} bytes \
             (client-output-buffer-limit); ask for fewer with LIMIT or a narrower condition",
            self.table.name(),
            self.max_bytes
        ))
    }
}
