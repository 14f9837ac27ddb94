//! Routes requests for a partitioned table, either to the key's partition or to all partitions with the
//! replies merged.
//!
//! Invariants: a result covers all partitions or is an error; it is never partial. A request rejected because
//! a partition is moving had no effect and is retried. A read-only request is also retried if the node
//! serving it stops. Each partition is read at its own point in time.

mod here;

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Bound;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::vec::IntoIter;

use mnemon_store::{Commit, Kind, StoreError, TableOp};
use mnemon_term::key::{self, Keying};
use mnemon_term::{Record, Term};
use tokio::time::{Instant, sleep};

use crate::catalog::{Partitioned, Placer};
use crate::error::TableError;
use crate::object::Object;
use crate::query::{Condition, Query, Route};
use crate::reading::{KeyRange, Step};
use crate::remote::{RemoteError, Reply, Request, join_writes};
use crate::schema::partition_of;
use crate::table_version::TableVersion;

/// How long to wait for a partition that is moving.
const MOVED_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Records per partition held in memory during an ordered fold.
const PAGE_RECORDS: usize = 256;

/// A pending reply. Boxed because a partition may forward the request to another node.
pub(crate) type Answering<T> = Pin<Box<dyn Future<Output = Result<T, TableError>> + Send>>;

/// The order in which records from several partitions are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Any,
    Keys,
    /// The order of the index on the attribute at this position.
    Index(u16),
}

impl TableVersion {
    /// The table's partitioning, if it is partitioned.
    #[must_use]
    pub fn partitions(&self) -> Option<&Arc<Partitioned>> {
        self.remote.as_ref()?.partitions.as_ref()
    }

    /// Routes a request for the table to its partitions.
    pub(crate) async fn ask_partitions(
        &self,
        of: &Partitioned,
        request: Request,
    ) -> Result<Reply, TableError> {
        if self.is_dropped() {
            return Err(TableError::NoTable(self.name()));
        }
        let answer = match &request {
            Request::Schema => Ok(Reply::Changed(false)),
            Request::Write { record, .. } | Request::DeleteObject(record) => {
                let mut key = Vec::new();
                self.schema().key_of(record.as_ref(), &mut key);
                self.ask_partition(of, of.of_key_bytes(&key), request).await
            }
            Request::Delete(key) | Request::Count { key, .. } | Request::Lookup(key) => {
                self.ask_partition(of, of.of_key_bytes(&self.key_bytes(key)), request).await
            }
            Request::Clear => {
                let clear = |partition| self.ask_partition(of, partition, Request::Clear);
                let parts = (0..of.names().len()).map(clear).collect();
                join_writes(parts).await.map(Reply::Count)
            }
            Request::Size => {
                let counts = self.ask_each(of.names(), &request).await;
                counts.and_then(|counts| counts.into_iter().map(Reply::count).sum()).map(Reply::Count)
            }
            Request::Step(step, _) if self.kind() == Kind::OrderedSet => {
                self.outermost_key(of, *step, &request).await
            }
            Request::Step(step, key) => self.key_of_walk(of, *step, key).await,
            Request::Range(_) | Request::IndexRead { .. } | Request::Match(_) | Request::Select(_) => {
                self.records_of_all(of, &request).await
            }
            // These requests must be addressed to a single partition.
            Request::Commit(_)
            | Request::Page { .. }
            | Request::CloseScan(_)
            | Request::Fence(_)
            | Request::Unfence(_)
            | Request::RowsUnder(_)
            | Request::Events { .. } => {
                let cause = "this internal request must be sent to one partition, not to the whole table";
                Err(TableError::Unsupported { table: self.name(), cause })
            }
        };
        answer.map_err(|error| self.as_of_whole(error))
    }

    /// Folds the records one partition at a time, so that only one partition's records are in memory.
    pub(crate) async fn fold_partitions<A>(
        &self,
        of: &Partitioned,
        mut sum: A,
        mut step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        for partition in 0..of.names().len() {
            let found = self.ask_partition(of, partition, Request::Select(Query::all())).await;
            let found = found.map_err(|error| self.as_of_whole(error))?;
            sum = found.objects()?.iter().fold(sum, &mut step);
        }
        Ok(sum)
    }

    /// Folds the records of an `ordered_set` in key order, as a k-way merge with one page per partition in
    /// memory.
    pub(crate) async fn fold_in_order<A>(
        &self,
        of: &Partitioned,
        mut sum: A,
        mut step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        let mut pages = Vec::new();
        // The next record of each partition.
        let mut heads = BTreeMap::new();
        for partition in 0..of.names().len() {
            let mut page = self.page(of, partition, Bound::Unbounded).await?;
            heads.extend(page.next().map(|head| (self.key_bytes_of(&head), (partition, head))));
            pages.push(page);
        }
        while let Some((_, (partition, object))) = heads.pop_first() {
            sum = step(sum, &object);
            let mut next = pages[partition].next();
            if next.is_none()
                && let Some(key) = object.record().key()
            {
                pages[partition] = self.page(of, partition, Bound::Excluded(key.to_term()?)).await?;
                next = pages[partition].next();
            }
            heads.extend(next.map(|head| (self.key_bytes_of(&head), (partition, head))));
        }
        Ok(sum)
    }

    /// Fetches the next page of records from a partition.
    async fn page(
        &self,
        of: &Partitioned,
        partition: usize,
        from: Bound<Term>,
    ) -> Result<IntoIter<Object>, TableError> {
        let range = KeyRange { from, limit: Some(PAGE_RECORDS), ..KeyRange::default() };
        let found = self.ask_partition(of, partition, Request::Range(range)).await;
        Ok(found.and_then(Reply::objects).map_err(|error| self.as_of_whole(error))?.into_iter())
    }

    fn key_bytes_of(&self, object: &Object) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.schema().key_of(object.record(), &mut bytes);
        bytes
    }

    fn ask_partition(&self, of: &Partitioned, partition: usize, request: Request) -> Answering<Reply> {
        let placer = self.remote.as_ref().map(|remote| remote.placer.clone());
        let name = of.names().get(partition).cloned();
        match placer.zip(name) {
            Some((placer, name)) => asking(placer, name, request),
            None => Box::pin(async { Err(StoreError::Closed.into()) }),
        }
    }

    /// Sends a request to these partitions concurrently and collects the replies.
    async fn ask_each(&self, names: &[String], request: &Request) -> Result<Vec<Reply>, TableError> {
        let Some(remote) = &self.remote else { return Ok(Vec::new()) };
        let ask = |name: &String| tokio::spawn(asking(remote.placer.clone(), name.clone(), request.clone()));
        let asked: Vec<_> = names.iter().map(ask).collect();
        let mut replies = Vec::with_capacity(asked.len());
        for answer in asked {
            replies.push(answer.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))??);
        }
        Ok(replies)
    }

    /// Runs a search on every partition that may hold matching records, and merges the results.
    async fn records_of_all(&self, of: &Partitioned, request: &Request) -> Result<Reply, TableError> {
        let (mut order, mut limit, mut reverse) = (Order::Any, None, false);
        let mut names = of.names().to_vec();
        match request {
            Request::Range(_) if self.kind() != Kind::OrderedSet => {
                let cause = "only an ordered_set supports key ranges; use match or select instead";
                return Err(TableError::Unsupported { table: self.name(), cause });
            }
            Request::Range(range) => (order, limit, reverse) = (Order::Keys, range.limit, range.reverse),
            Request::IndexRead { attribute, .. } => {
                order = self.schema().place_of(attribute).map_or(Order::Any, Order::Index);
            }
            Request::Match(pattern) => order = self.narrow(of, &pattern.to_condition(), &mut names),
            Request::Select(query) => {
                (limit, reverse) = (query.max_records(), query.is_reverse());
                let query = query.bound_to(&self.schema())?;
                order = self.narrow(of, query.condition(), &mut names);
            }
            _ => {}
        }
        let mut records = Vec::new();
        for reply in self.ask_each(&names, request).await? {
            records.extend(reply.records()?);
        }
        if order != Order::Any && names.len() > 1 {
            records.sort_by_cached_key(|(_, record)| self.position(order, record));
            if reverse {
                records.reverse();
            }
        }
        records.truncate(limit.unwrap_or(usize::MAX));
        Ok(Reply::Records(records))
    }

    /// Narrows `names` to the partitions that may hold matching records. Returns the order in which each
    /// partition returns them.
    fn narrow(&self, of: &Partitioned, condition: &Condition, names: &mut Vec<String>) -> Order {
        let by_key = if self.kind() == Kind::OrderedSet { Order::Keys } else { Order::Any };
        match Route::choose(condition, self.kind(), self.schema().indexes()) {
            Route::Keys(keys) => {
                let mut wanted: Vec<usize> = keys.iter().map(|key| of.of_key_bytes(key)).collect();
                wanted.sort_unstable();
                wanted.dedup();
                *names = wanted.into_iter().filter_map(|place| of.names().get(place).cloned()).collect();
                by_key
            }
            Route::Spans(0, _) | Route::Scan => by_key,
            Route::Spans(attribute, _) => Order::Index(attribute),
        }
    }

    /// A record's sort key for `order`, as bytes that compare in that order.
    fn position(&self, order: Order, record: &Record) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Order::Index(place) = order
            && let Some(value) = record.as_ref().get(usize::from(place))
        {
            key::encode(value, Keying::Numeric, &mut bytes);
        }
        self.schema().key_of(record.as_ref(), &mut bytes);
        bytes
    }

    /// The smallest or largest of the keys returned by the partitions of an `ordered_set`.
    async fn outermost_key(
        &self,
        of: &Partitioned,
        step: Step,
        request: &Request,
    ) -> Result<Reply, TableError> {
        let mut found = Vec::new();
        for reply in self.ask_each(of.names(), request).await? {
            found.extend(reply.key()?);
        }
        found.sort_by_cached_key(|key| self.key_bytes(key));
        let key =
            if matches!(step, Step::First | Step::Next) { found.into_iter().next() } else { found.pop() };
        Ok(Reply::Keys(key.into_iter().collect()))
    }

    /// The next key in a traversal that visits the partitions in sequence.
    async fn key_of_walk(&self, of: &Partitioned, step: Step, key: &[Term]) -> Result<Reply, TableError> {
        let mut from = 0;
        if let (Step::Next | Step::Prev, Some(key)) = (step, key.first()) {
            let own = of.of_key_bytes(&self.key_bytes(key));
            let next =
                self.ask_partition(of, own, Request::Step(Step::Next, vec![key.clone()])).await?.key()?;
            if next.is_some() {
                return Ok(Reply::Keys(next.into_iter().collect()));
            }
            from = own + 1;
        }
        for partition in from..of.names().len() {
            let first =
                self.ask_partition(of, partition, Request::Step(Step::First, Vec::new())).await?.key()?;
            if first.is_some() {
                return Ok(Reply::Keys(first.into_iter().collect()));
            }
        }
        Ok(Reply::Keys(Vec::new()))
    }

    /// Rewrites a partition's error to name the parent table.
    fn as_of_whole(&self, error: TableError) -> TableError {
        match error {
            TableError::Unsupported { cause, .. } => TableError::Unsupported { table: self.name(), cause },
            kept @ (TableError::Term(_) | TableError::Aborted(_) | TableError::Store(_)) => kept,
            other => RemoteError::from(other).into_error(self.name()),
        }
    }
}

/// Applies operations to the partitions of their keys concurrently, with one commit per partition. If
/// `counts` is set, returns the number of rows replaced.
///
/// # Errors
/// The errors of a write; `OutcomeUnknown` if only some of the commits were applied.
pub(crate) async fn commit_in_partitions(
    placer: &Weak<dyn Placer>,
    of: &Partitioned,
    ops: Vec<TableOp<'_>>,
    counts: bool,
) -> Result<u64, TableError> {
    let mut parts = BTreeMap::<usize, Vec<TableOp<'_>>>::new();
    for op in ops {
        parts.entry(of.of_row(op.op.key().unwrap_or_default())).or_default().push(op);
    }
    let mut under_way = Vec::with_capacity(parts.len());
    for (place, ops) in parts {
        let commit = Commit { ops, with_before: counts, ..Commit::default() }.encode()?;
        let name = of.names().get(place).cloned().unwrap_or_default();
        under_way.push(asking(placer.clone(), name, Request::Commit(commit)));
    }
    Ok(u64::try_from(join_writes(under_way).await?).unwrap_or(0))
}

/// Calls `ask` and boxes the future. Boxing is needed because `ask` looks recursive to the compiler, although
/// a partition is never itself partitioned.
pub(crate) fn asking(placer: Weak<dyn Placer>, name: String, request: Request) -> Answering<Reply> {
    Box::pin(async move { ask(&placer, &name, request).await })
}

/// Sends a request to a node that has the partition, retrying while the partition moves.
async fn ask(placer: &Weak<dyn Placer>, name: &str, request: Request) -> Result<Reply, TableError> {
    let until = Instant::now() + MOVED_WITHIN;
    loop {
        let placer = placer.upgrade().ok_or(StoreError::Closed)?;
        let answer = match placer.table(name) {
            Ok(partition) => partition.answer(request.clone()).await,
            Err(cause) => Err(cause),
        };
        let is_passing = match &answer {
            Err(TableError::Transforming(_) | TableError::Loading { .. } | TableError::NoCopy { .. }) => true,
            // The node stopped before replying. Another node may have a replica.
            Err(TableError::OutcomeUnknown(_)) => request.only_reads(),
            // The partition may be recreated, unless the whole table was dropped.
            Err(TableError::NoTable(_)) => partition_of(name).is_some_and(|(table, _)| {
                placer.table(table).is_ok_and(|table| table.partitions().is_some())
            }),
            _ => false,
        };
        if !is_passing || Instant::now() >= until {
            return answer;
        }
        sleep(LOOK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::{Catalog, GroupPlace, Placing};
    use crate::schema::{Placement, Schema};

    /// A test `Placer` that simulates two nodes with the table: the first stops before replying, and the
    /// second answers.
    struct Ending(Arc<Catalog>, AtomicBool);

    impl Placer for Ending {
        fn table(&self, name: &str) -> Result<Arc<crate::Table>, TableError> {
            if self.1.swap(false, Ordering::SeqCst) {
                return Err(StoreError::OutcomeUnknown("the connection is lost".to_owned()).into());
            }
            self.0.table(name)
        }

        fn group(&self, _: &str, _: &Placement, _: bool) -> Placing<GroupPlace> {
            Box::pin(async { Err(StoreError::Closed.into()) })
        }

        fn create(&self, _: u32, _: Schema) -> Placing<()> {
            Box::pin(async { Err(StoreError::Closed.into()) })
        }

        fn move_group(&self, _: u32, _: &str, _: &Placement) -> Placing<bool> {
            Box::pin(async { Err(StoreError::Closed.into()) })
        }

        fn has_placement(&self, _: u32, _: &Placement) -> bool {
            false
        }

        fn place(&self, _: u32, _: u32, _: &str, _: &Placement) -> Placing<()> {
            Box::pin(async { Err(StoreError::Closed.into()) })
        }

        fn ask(&self, _: u32, _: &str, _: Vec<u8>) -> Placing<Vec<u8>> {
            Box::pin(async { Err(StoreError::Closed.into()) })
        }

        fn all_nodes(&self) -> Vec<String> {
            Vec::new()
        }

        fn has_stopped(&self, _: &str) -> bool {
            false
        }

        fn own_name(&self) -> String {
            String::new()
        }

        fn nodes_up(&self) -> Vec<String> {
            Vec::new()
        }

        fn nodes(&self, _: u32) -> Vec<String> {
            Vec::new()
        }

        fn is_to_be_here(&self, _: u32) -> bool {
            false
        }
    }

    #[tokio::test]
    async fn reads_are_asked_again_when_a_node_ends_and_writes_are_not() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        catalog.create(Schema::builder("t").build().unwrap()).await.unwrap();
        let ending = Arc::new(Ending(catalog, AtomicBool::new(true)));
        let placer: Arc<dyn Placer> = ending.clone();
        let placer = Arc::downgrade(&placer);
        assert_eq!(ask(&placer, "t", Request::Size).await.unwrap().count().unwrap(), 0);
        ending.1.store(true, Ordering::SeqCst);
        let cleared = ask(&placer, "t", Request::Clear).await;
        assert!(matches!(cleared, Err(TableError::OutcomeUnknown(_))), "{cleared:?}");
    }
}
