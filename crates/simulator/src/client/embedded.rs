//! A client that is part of a node's process and uses table handles, as an embedding program does.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use mnemon_table::{Catalog, Table, TableError};
use parking_lot::Mutex;

use super::{Failure, NOT_CONNECTED};
use crate::invariants::availability::check_routed;
use crate::machine::Machine;
use crate::shop::program::Shop;

/// How long a call may run before it is cancelled.
const PATIENCE: Duration = Duration::from_secs(15);

/// A machine's program, while its node accepts calls. It is weak so that destructors run only in the process.
pub(crate) type ProgramSlot = Arc<Mutex<Weak<Program>>>;

/// The state that an embedding program keeps between calls.
pub(crate) struct Program {
    pub(crate) catalog: Arc<Catalog>,
    /// Set once the durable servers have started.
    pub(crate) shop: OnceLock<Shop>,
    /// A handle is kept until its table is dropped, so it has to follow moves and transformations.
    tables: Mutex<BTreeMap<String, Arc<Table>>>,
}

impl Program {
    pub(crate) fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, shop: OnceLock::new(), tables: Mutex::default() }
    }

    pub(crate) fn has_fenced_table(&self) -> bool {
        self.catalog.directory().tables().iter().any(|table| table.is_write_locked())
    }

    pub(crate) fn is_moving(&self, table: &str) -> bool {
        self.catalog.is_moving(table)
    }

    async fn open(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let kept = self.tables.lock().get(name).cloned();
        if let Some(table) = kept {
            return Ok(table);
        }
        let table = self.catalog.open(name).await?;
        self.tables.lock().insert(name.to_owned(), table.clone());
        Ok(table)
    }
}

/// Runs `work` on a table in a machine's process. The outcome is unknown if the process ends first.
pub(crate) async fn call<T, F, A>(machine: &Machine, name: &str, work: F) -> Result<T, Failure>
where
    T: Send + 'static,
    F: FnOnce(Arc<Catalog>, Arc<Table>) -> A + Send + 'static,
    A: Future<Output = Result<T, TableError>> + Send + 'static,
{
    let program = machine.program.lock().upgrade();
    let program = program.ok_or_else(|| Failure::new(NOT_CONNECTED, "the node is not running"))?;
    let name = name.to_owned();
    let task = async move {
        let run = async {
            let table = program.open(&name).await?;
            work(program.catalog.clone(), table).await
        };
        let result = tokio::time::timeout(PATIENCE, run).await;
        if matches!(result, Ok(Err(TableError::NoTable(_)))) {
            program.tables.lock().remove(&name);
        }
        result
    };
    let result = machine.execute(task).await.ok_or_else(|| Failure::unanswered("the process ended"))?;
    let result = result.map_err(|_| Failure::unanswered("no result in time"))?;
    result.map_err(failure).inspect_err(|failure| check_routed(machine.index, "a call on a handle", failure))
}

fn failure(error: TableError) -> Failure {
    match error {
        TableError::OutcomeUnknown(_) => Failure::unanswered(error),
        TableError::NoCopy { .. } => Failure::new("NOCOPY", error),
        TableError::CrossGroup(_) => Failure::new("CROSSGROUP", error),
        TableError::CrossPartition(_) => Failure::new("CROSSSLOT", error),
        TableError::Store(mnemon_store::StoreError::TooLarge { .. }) => Failure::new("TOOLARGE", error),
        _ => Failure::new("ERR", error),
    }
}
