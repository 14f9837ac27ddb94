//! Fast path for reading a partition that has a replica on this node. It avoids the copy that a request would
//! make.

use std::sync::Arc;

use mnemon_term::Term;

use crate::error::TableError;
use crate::object::Object;
use crate::table::Table;
use crate::table_version::TableVersion;

impl TableVersion {
    /// Runs [`lookup`](Self::lookup) locally if the key's partition is on this node. `None` means that the
    /// caller must send a request, which also waits for a moving partition.
    pub(crate) async fn lookup_here(&self, key: &Term) -> Option<Result<Vec<Object>, TableError>> {
        let partition = self.partition_here(key)?;
        let found = match partition.caught_up_version().await.and_then(TableVersion::local) {
            Ok(rows) if rows.has_prepared_writes() && rows.is_locked_by_writer(Some(&self.key(key))) => {
                return None;
            }
            Ok(rows) => {
                let found = rows.dirty_lookup(key);
                // An eventual partition gains attributes before this handle, which could not decode its records yet.
                if rows.shape() % 2 == 1 || rows.schema().arity() > self.schema().arity() {
                    return None;
                }
                found
            }
            // This call has already waited for a quorum, so do not fall back to a request that would wait
            // again.
            Err(refused @ TableError::NoQuorum(_)) => return Some(Err(refused)),
            Err(refused) => Err(refused),
        };
        let (found, offset) = (found.ok()?, self.version_offset(Some(self.partitions()?.epoch)));
        let with_offset = |object: &Object| Ok(Object::own(object.to_record()?, object.version() + offset));
        Some(if offset == 0 { Ok(found) } else { found.iter().map(with_offset).collect() })
    }

    fn partition_here(&self, key: &Term) -> Option<Arc<Table>> {
        let of = self.partitions().filter(|of| !self.router.lacks_lease(of))?;
        // During a migration, other nodes may already write to the new rows. Use the
        // normal request path then, which detects this.
        if self.is_dropped() || self.router.moves.has(&self.name()) || self.has_gone_on() {
            return None;
        }
        let name = of.names().get(of.of_key_bytes(&self.key(key)))?;
        let partition = self.router.catalog()?.directory().partition_here(name)?;
        (!partition.is_remote()).then_some(partition)
    }
}
