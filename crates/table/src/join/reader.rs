//! Reads the records of one table of a join.
//!
//! Invariant: every returned record passes the table's filter, and has its attributes where the plan expects them.

use super::batch::BATCH_ROWS;
use super::memory::{Memory, OVERHEAD_BYTES, record_bytes};
use super::plan::Source;
use crate::error::TableError;
use crate::object::Object;
use crate::pinned::Pinned;
use crate::query::Query;
use crate::record_scan::RecordScan;
use crate::schema::Schema;
use crate::search_limit::limit_searches;
use crate::transaction::Transaction;

/// The state that all reads of a join share.
pub(super) struct Context {
    pub(super) transaction: Option<Transaction>,
    /// Outside a transaction, the state of each table. It is empty until the first read.
    pub(super) pinned: Vec<Pinned>,
    pub(super) memory: Memory,
}

impl Context {
    /// Runs a query whose result must fit in the available memory.
    pub(super) async fn select(&self, source: &Source, query: &Query) -> Result<Vec<Object>, TableError> {
        let select = async {
            match &self.transaction {
                Some(transaction) => transaction.select(&source.table, query).await,
                None => self.pinned[source.input].select(&source.table, query).await,
            }
        };
        match limit_searches(self.memory.available(), select).await {
            Err(TableError::SearchTooLarge(_)) => Err(self.memory.exceeded()),
            found => found,
        }
    }
}

/// A read of the records that satisfy a query and the table's filter.
pub(super) enum Reader {
    Scan(Box<RecordScan>),
    /// The result of a query, where a scan is not possible. Its remaining records count towards the memory limit.
    Selected(std::vec::IntoIter<Object>),
}

impl Reader {
    /// Opens a reader. The caller must then [`reserve`](Self::reserve) its memory.
    pub(super) async fn open(source: &Source, query: Query, context: &Context) -> Result<Self, TableError> {
        let table = &source.table;
        let scan = match &context.transaction {
            Some(transaction) => RecordScan::within(transaction, table, &query).await?,
            None => RecordScan::at(&context.pinned[source.input], table, &query).await?,
        };
        if let Some(scan) = scan {
            return Self::scan(scan).await;
        }
        // The result is truncated only if it cannot be reserved.
        let query = query.limit(context.memory.available() / OVERHEAD_BYTES + 1);
        Ok(Self::Selected(context.select(source, &query).await?.into_iter()))
    }

    async fn scan(mut scan: RecordScan) -> Result<Self, TableError> {
        scan.open().await.map(|()| Self::Scan(Box::new(scan)))
    }

    pub(super) fn reserve(self, memory: &mut Memory) -> Result<Self, TableError> {
        if let Self::Selected(found) = &self {
            memory.reserve(record_bytes(found.as_slice()))?;
        }
        Ok(self)
    }

    /// Returns the next records, which may be none, or `None` at the end.
    pub(super) async fn next_page(
        &mut self,
        source: &Source,
        memory: &mut Memory,
    ) -> Result<Option<Vec<Object>>, TableError> {
        let page = match self {
            Self::Scan(scan) => scan.next_page().await?,
            Self::Selected(rest) => {
                let page: Vec<Object> = rest.by_ref().take(BATCH_ROWS).collect();
                memory.release(record_bytes(&page));
                (!page.is_empty()).then_some(page)
            }
        };
        match page {
            Some(page) => source.admit(page).map(Some),
            None => source.check_layout(&source.table.schema()).map(|()| None),
        }
    }
}

impl Source {
    /// Opens a reader of all records that pass the filter.
    pub(super) async fn open(&self, context: &mut Context) -> Result<Reader, TableError> {
        Reader::open(self, self.filter.clone(), context).await?.reserve(&mut context.memory)
    }

    /// Reads all records, and reserves their memory.
    pub(super) async fn read_all(&self, context: &mut Context) -> Result<Vec<Object>, TableError> {
        let (mut reader, mut all) = (self.open(context).await?, Vec::new());
        while let Some(page) = reader.next_page(self, &mut context.memory).await? {
            context.memory.reserve(record_bytes(&page))?;
            all.extend(page);
        }
        Ok(all)
    }

    /// Establishes the invariant of this module.
    pub(super) fn admit(&self, mut records: Vec<Object>) -> Result<Vec<Object>, TableError> {
        self.check_layout(&self.table.schema())?;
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
