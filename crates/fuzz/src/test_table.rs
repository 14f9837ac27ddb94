//! Test tables, each in a separate store with a frozen clock.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use mnemon_store::{LocalReplica, ManualClock, Store, StoreConfig};
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, Table};

/// An empty table of this schema.
pub(crate) fn table(schema: Schema) -> Arc<Table> {
    let mut config = StoreConfig::new(Box::new(ManualClock::at(1)));
    // Few shards are cheap to create, and a fixed seed makes row placement deterministic.
    config.shards = 2;
    config.hash_seed = [1, 2, 3, 4];
    let catalog = Catalog::with_replica(config, |config| Arc::new(LocalReplica::new(Store::new(config))));
    at_once(catalog.admin().create(schema)).expect("the schema is valid and the catalog is empty")
}

/// Returns the output of a future that is immediately ready, such as an operation on a local table.
pub(crate) fn at_once<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("an operation on a local table must complete immediately"),
    }
}
