//! Folds over a partitioned `ordered_set` without holding all its records in memory.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::vec::IntoIter;

use mnemon_term::Term;

use crate::directory::Partitioned;
use crate::error::TableError;
use crate::local::reading::KeyRange;
use crate::object::Object;
use crate::pinned::Pinned;
use crate::query::Query;
use crate::router::Destination;
use crate::router::remote::Read;
use crate::table_version::TableVersion;

/// Records per partition held in memory during an ordered fold.
const PAGE_RECORDS: usize = 256;

impl TableVersion {
    /// Folds the records of an `ordered_set` in key order, as a k-way merge with one page per partition in
    /// memory.
    pub(crate) async fn fold_in_order<A>(
        &self,
        of: &Partitioned,
        mut sum: A,
        mut step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        let pinned = Pinned::open(vec![(self.owner(), Query::all())]).await?.remove(0);
        let mut pages = Vec::new();
        // The next record of each partition.
        let mut heads = BTreeMap::new();
        for partition in 0..of.names().len() {
            let mut page = self.page(&pinned, of.destination(partition), Bound::Unbounded).await?;
            heads.extend(page.next().map(|head| (self.key_bytes_of(&head), (partition, head))));
            pages.push(page);
        }
        while let Some((_, (partition, object))) = heads.pop_first() {
            sum = step(sum, &object);
            let mut next = pages[partition].next();
            if next.is_none()
                && let Some(key) = object.record().key()
            {
                pages[partition] =
                    self.page(&pinned, of.destination(partition), Bound::Excluded(key.to_term()?)).await?;
                next = pages[partition].next();
            }
            heads.extend(next.map(|head| (self.key_bytes_of(&head), (partition, head))));
        }
        Ok(sum)
    }

    /// Fetches the next page of records from a partition.
    async fn page(
        &self,
        pinned: &Pinned,
        to: Destination,
        from: Bound<Term>,
    ) -> Result<IntoIter<Object>, TableError> {
        let range = KeyRange { from, limit: Some(PAGE_RECORDS), ..KeyRange::default() };
        match pinned.read_at(self, to, Read::Range(range)).await {
            Err(_) if self.is_dropped() => Err(TableError::NoTable(self.name())),
            reply => Ok(reply?.objects()?.into_iter()),
        }
    }

    fn key_bytes_of(&self, object: &Object) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.schema().key_of(object.record(), &mut bytes);
        bytes
    }
}
