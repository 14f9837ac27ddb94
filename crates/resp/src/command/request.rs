//! Reads of several rows, as data: what they ask, and how they are answered alone, aside or in a transaction.

use std::sync::Arc;

use mnemon_store::{Before, Overlay};
use mnemon_table::query::Plan as Access;
use mnemon_table::{Object, Search, State, Table, TableError};

use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::command::key::walk::KeyWalk;
use crate::command::record;
use crate::error_reply;
use crate::protocol::writer;

/// Up to this many records are read on the I/O thread; more may take long and go to a thread of their own.
const READ_AT_ONCE: usize = 256;

/// A question to one table.
pub(crate) struct Request {
    table: Arc<Table>,
    what: What,
    /// Bytes that the answer may have.
    max_bytes: usize,
}

enum What {
    /// Records of a table.
    Search(Search),
    /// Keys of a database.
    Keys(KeyWalk),
}

impl Request {
    /// A question for records.
    pub(crate) fn search(table: Arc<Table>, search: Search) -> Self {
        Self { table, what: What::Search(search), max_bytes: usize::MAX }
    }

    /// A question for keys.
    pub(crate) fn keys(table: Arc<Table>, walk: KeyWalk) -> Self {
        Self { table, what: What::Keys(walk), max_bytes: usize::MAX }
    }

    /// The same, refused when records take more bytes than the client may be sent.
    pub(crate) fn within(self, bounds: &Bounds) -> Self {
        let hard = bounds.output_normal.hard;
        Self { max_bytes: if hard == 0 { usize::MAX } else { hard }, ..self }
    }

    /// The table that is asked.
    pub(crate) fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Whether the answer takes so little time that others may wait for it.
    pub(crate) fn is_short(&self) -> bool {
        match &self.what {
            What::Search(Search::Range(range)) => range.limit.is_some_and(|limit| limit <= READ_AT_ONCE),
            What::Search(Search::Select(query)) => match self.table.plan(query) {
                Access::Key(_) => true,
                Access::Keys(keys) => keys.len() <= READ_AT_ONCE,
                _ => false,
            },
            What::Search(_) => false,
            What::Keys(walk) => walk.is_short(&self.table),
        }
    }

    /// The answer, if it is short and nobody has to be waited for.
    pub(crate) fn at_once(&self) -> Option<Answer> {
        match &self.what {
            What::Keys(walk) if walk.is_short(&self.table) => Some(walk.answer(&self.table)),
            _ => None,
        }
    }

    /// The answer to a question for keys, however long it takes, when some rows have been written that no commit has yet. `table`: where the
    /// others are at present.
    pub(crate) fn answer_keys(&self, table: &Table, overlay: &Overlay) -> Option<Answer> {
        match &self.what {
            What::Keys(walk) => Some(walk.answer_after(table, overlay)),
            What::Search(_) => None,
        }
    }

    /// Reads and answers.
    pub(crate) async fn answer(self) -> Answer {
        match &self.what {
            What::Search(search) => {
                let found = search.run(&self.table).await;
                self.records(found)
            }
            What::Keys(walk) => walk.answer(&self.table),
        }
    }

    /// The same on a thread of its own, so that the clients of this I/O thread need not wait.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub(crate) async fn answer_aside(self) -> Answer {
        let runtime = tokio::runtime::Handle::current();
        aside(move || runtime.block_on(self.answer())).await
    }

    /// Answers as of the middle of a transaction's commit: after its first `ahead` operations.
    pub(crate) fn answer_in_commit(&self, before: Option<&Before>, ahead: usize) -> Answer {
        let Some(before) = before else {
            let cause = "the state of the transaction's commit was not kept".to_owned();
            return error_reply::of_table(&TableError::Aborted(cause));
        };
        match &self.what {
            What::Search(search) => self.records(search.run_in_commit(&self.table, before, ahead)),
            What::Keys(walk) => walk.answer_in(&self.table, State::InCommit(before, ahead)),
        }
    }

    fn records(&self, found: Result<Vec<Object>, TableError>) -> Answer {
        let objects = match found {
            Ok(objects) => objects,
            Err(error) => return error_reply::of_table(&error),
        };
        // Written here and now: replies of their own would take several times the memory, and as many allocations.
        let mut bytes = Vec::new();
        writer::write_array_header(&mut bytes, objects.len());
        for object in &objects {
            let schema = self.table.schema_of(object.version());
            let json = record::record_json(object.record(), &schema.attribute_names());
            writer::write_bulk(&mut bytes, &json);
            if bytes.len() > self.max_bytes {
                return self.too_large(objects.len());
            }
        }
        Answer::Encoded(bytes)
    }

    #[cold]
    fn too_large(&self, records: usize) -> Answer {
        Answer::failure(format!(
            "TOOLARGE the {records} records of table {:?} take more than the {} bytes that may wait for a client \
             (client-output-buffer-limit); ask for fewer with LIMIT, or by a narrower condition",
            self.table.name(),
            self.max_bytes
        ))
    }
}

/// Makes an answer on a thread that may take its time. Must be awaited inside a tokio runtime.
pub(crate) async fn aside(answer: impl FnOnce() -> Answer + Send + 'static) -> Answer {
    match tokio::task::spawn_blocking(answer).await {
        Ok(answer) => answer,
        Err(stopped) => Answer::failure(format!("ERR the query was given up: {stopped}; ask again")),
    }
}
