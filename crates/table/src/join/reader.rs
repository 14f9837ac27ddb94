//! Reads the records of one table of a join.
//!
//! Invariant: every returned record passes the table's filter, and has its attributes where the plan expects them.

use futures_util::future::try_join_all;
use mnemon_store::{Kind, Scan, Snapshot};
use mnemon_term::Term;

use super::batch::BATCH_ROWS;
use super::memory::{Memory, OVERHEAD_BYTES, record_bytes};
use super::plan::{Place, Source};
use crate::boxed::Boxed;
use crate::cancellation;
use crate::error::TableError;
use crate::local::LocalRef;
use crate::object::{Object, first_object, objects};
use crate::query::{Comparison, MAX_SPANS, Query, Test};
use crate::record_scan::RecordScan;
use crate::router::row_stream::SNAPSHOT_TTL_MS;
use crate::schema::Schema;
use crate::transaction::Transaction;

/// A query compares each record with its list of keys, so long lists pay off only if they save round trips.
const REMOTE_KEYS_PER_QUERY: usize = 128;
const LOCAL_KEYS_PER_QUERY: usize = 32;
/// A string has two spans. With more values, a query would also read the index entries between them.
const INDEX_VALUES_PER_QUERY: usize = MAX_SPANS / 2;
const CONCURRENT_QUERIES: usize = 16;

/// The state that all reads of a join share.
pub(super) struct Context {
    pub(super) transaction: Option<Transaction>,
    pub(super) memory: Memory,
}

/// A pass over the records that satisfy a table's filter.
pub(super) enum Reader {
    /// The result of one query. Its remaining records count towards the memory limit.
    Selected(std::vec::IntoIter<Object>),
    Local(LocalRef<'static>, Box<(Snapshot, Scan)>),
    Remote(Box<RecordScan>),
}

impl Reader {
    pub(super) async fn open(source: &Source, context: &mut Context) -> Result<Self, TableError> {
        if context.transaction.is_some() || !source.needs_scan {
            let found = source.select(source.filter.clone(), context).await?;
            match context.memory.reserve(record_bytes(&found)) {
                Ok(()) => return Ok(Self::Selected(found.into_iter())),
                Err(error) if context.transaction.is_some() => return Err(error),
                // A scan holds only one page.
                Err(_) => {}
            }
        }
        let Some(rows) = source.table.caught_up_rows().await? else {
            return Ok(Self::Remote(Box::new(RecordScan::new(source.table.clone()))));
        };
        let snapshot = rows.settled_snapshot(SNAPSHOT_TTL_MS).await?;
        Ok(Self::Local(rows.kept(), Box::new((snapshot, Scan::all()))))
    }

    /// Returns the next records, which may be none, or `None` at the end.
    pub(super) async fn next_page(
        &mut self,
        source: &Source,
        memory: &mut Memory,
    ) -> Result<Option<Vec<Object>>, TableError> {
        tokio::task::coop::consume_budget().await;
        cancellation::check()?;
        let page = match self {
            Self::Selected(rest) => {
                let page: Vec<Object> = rest.by_ref().take(BATCH_ROWS).collect();
                memory.release(record_bytes(&page));
                (!page.is_empty()).then_some(page)
            }
            Self::Local(version, state) => {
                let (snapshot, scan) = &mut **state;
                let page = scan.next_page(version.store(), version.copy(), Some(&*snapshot));
                let Some(page) = page.map_err(|cause| version.explain(cause))? else { return Ok(None) };
                let mut records = Vec::with_capacity(page.rows.len());
                if version.kind() == Kind::Bag {
                    records.extend(page.rows.iter().flat_map(objects));
                } else {
                    records.extend(page.rows.into_iter().filter_map(first_object));
                }
                Some(records)
            }
            Self::Remote(scan) => scan.next_page().await?,
        };
        source.check_layout(&source.table.schema())?;
        page.map(|page| source.admit(page)).transpose()
    }
}

impl Source {
    /// Reads all records, and reserves their memory.
    pub(super) async fn read_all(&self, context: &mut Context) -> Result<Vec<Object>, TableError> {
        let (mut reader, mut all) = (Reader::open(self, context).await?, Vec::new());
        while let Some(page) = reader.next_page(self, &mut context.memory).await? {
            context.memory.reserve(record_bytes(&page))?;
            all.extend(page);
        }
        Ok(all)
    }

    /// Reads the records whose attribute has one of these distinct values, and reserves their memory.
    pub(super) async fn look_up(
        &self,
        Place { attribute, typing, .. }: &Place,
        values: &[Term],
        context: &mut Context,
    ) -> Result<Vec<Object>, TableError> {
        let may_wait = self.table.is_remote() || self.table.needs_barrier();
        let per_query = match attribute {
            0 if may_wait => REMOTE_KEYS_PER_QUERY,
            0 => LOCAL_KEYS_PER_QUERY,
            _ => INDEX_VALUES_PER_QUERY,
        };
        // A transaction runs one step at a time.
        let concurrency = if may_wait && context.transaction.is_none() { CONCURRENT_QUERIES } else { 1 };
        let mut all = Vec::new();
        for round in values.chunks(per_query * concurrency) {
            let mut queries = Vec::new();
            for values in round.chunks(per_query) {
                // With the filter, the query might use the filter's index instead of this one.
                let comparison =
                    values.iter().map(Term::view).fold(typing.comparison.clone(), Comparison::for_operand);
                let query = Query::on(*attribute, Test::In(values.to_vec()), &comparison)?;
                queries.push(self.select(query, context));
            }
            for found in try_join_all(queries).await? {
                let bytes = record_bytes(&found);
                context.memory.reserve(bytes)?;
                let found = self.admit(found)?;
                context.memory.release(bytes - record_bytes(&found));
                all.extend(found);
            }
        }
        self.check_layout(&self.table.schema())?;
        Ok(all)
    }

    /// Runs a query. The result is truncated only if it exceeds the available memory, so the caller must reserve it.
    fn select(&self, query: Query, context: &Context) -> Boxed<'_, Vec<Object>> {
        let query = query.limit(context.memory.available() / OVERHEAD_BYTES + 1);
        let transaction = context.transaction.clone();
        Box::pin(async move {
            match &transaction {
                Some(transaction) => transaction.select(&self.table, &query).await,
                None => self.table.select(&query).await,
            }
        })
    }

    /// Establishes the invariant of this module.
    fn admit(&self, mut records: Vec<Object>) -> Result<Vec<Object>, TableError> {
        let since = self.table.current_schema_since();
        let is_stable = self.table.shape() == self.shape && self.shape.is_multiple_of(2);
        for object in &records {
            if !is_stable || (since > 0 && object.version() <= since) {
                self.check_layout(&self.table.schema_of(object.version()))?;
            }
        }
        let matches = self.filter.matcher();
        records.retain(|object| matches(object.record()));
        Ok(records)
    }

    fn check_layout(&self, schema: &Schema) -> Result<(), TableError> {
        if schema.attributes().starts_with(self.schema.attributes())
            && schema.migrations() == self.schema.migrations()
        {
            Ok(())
        } else {
            Err(TableError::Transforming(self.table.name()))
        }
    }
}
