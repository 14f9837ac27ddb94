//! Reads several keys of a remote or partitioned table at one instant. As for `MGET`, an attempt fetches the rows and
//! then validates them, so only writers of these keys conflict with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_term::Term;

use super::groups::Groups;
use super::rows::Extent;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::object::{Object, objects};
use crate::table::Table;
use crate::transaction::retry::{Again, Rejection, Retried, Stop, retry};
use crate::transaction::{Attempt, Turn};

struct KeyReads {
    catalog: Arc<Catalog>,
    handle: Arc<Table>,
    keys: Vec<Term>,
}

impl Catalog {
    /// The records under each key of a strong replicated table.
    pub(crate) fn lookup_across_groups(
        self: Arc<Self>,
        handle: Arc<Table>,
        keys: Vec<Term>,
    ) -> Boxed<'static, Vec<Vec<Object>>> {
        Box::pin(async move {
            retry(&self, Turn::default(), KeyReads { catalog: self.clone(), handle, keys }).await
        })
    }
}

impl Retried for KeyReads {
    type Output = Vec<Vec<Object>>;

    async fn attempt(&mut self, turn: Turn) -> Result<Self::Output, Rejection> {
        if self.handle.is_dropped() {
            return Err(Rejection::failed(self.handle.dropped_error()));
        }
        let mut attempt = Attempt::across_groups(self.catalog.clone(), turn).map_err(Rejection::failed)?;
        let found = self.fetch(attempt.groups_mut()).await.map_err(|stop| attempt.reject(stop))?;
        let Err(mut rejection) = attempt.commit(&self.catalog, Vec::new()).await else { return Ok(found) };
        // The commit writes nothing, so it is safe to repeat.
        if matches!(rejection.stop, Stop::Failed(TableError::OutcomeUnknown(_))) {
            rejection.stop = Again::Conflict(None).into();
        }
        Err(rejection)
    }
}

impl KeyReads {
    async fn fetch(&self, groups: &mut Groups) -> Result<Vec<Vec<Object>>, Stop> {
        let id = groups.add_table(&self.handle)?;
        let handle = groups.table(id).expect("it was just added").clone();
        let table = handle.first_version();
        let keys = Vec::from_iter(self.keys.iter().map(|key| table.key_bytes(key)));
        let wanted = Vec::from_iter(keys.iter().map(|key| (id, key.clone(), Extent::Whole)));
        groups.fetch(wanted).await?;

        let offset = table.version_offset(table.partitions().map(|of| of.epoch));
        let mut found = BTreeMap::<&[u8], Vec<Object>>::new();
        for key in &keys {
            // A repeated key has already been taken.
            let Some(Some(row)) = groups.take_row(id, key) else { continue };
            // The version selects the schema that decodes the records.
            let version = groups.version(id, key).map_or(0, |(version, _)| version + offset);
            let restamp = |object: &Object| Ok::<_, TableError>(Object::own(object.to_record()?, version));
            found.insert(key, objects(&row).iter().map(restamp).collect::<Result<_, _>>()?);
        }
        Ok(keys.iter().map(|key| found.get(key.as_slice()).cloned().unwrap_or_default()).collect())
    }
}
