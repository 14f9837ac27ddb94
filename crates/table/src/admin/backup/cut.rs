//! A *cut*: snapshots of all tables of a cluster, in which the strong replicated ones show the same instant.
//!
//! 1. The coordinator lists the replicated tables, and opens a session on every reachable node.
//! 2. Each node holds the writes of the groups that it leads.
//! 3. Once all have replied, which is the instant of the cut, the coordinator releases them. Each node reports the
//!    *pieces* (tables or partitions) that it has a snapshot of, including its eventual and local ones.
//! 4. The coordinator lists the tables again. It starts over if one has moved, or if a piece is missing.
//!
//! Invariant: a strong piece has every write that was acknowledged before the instant, and none that began after
//! it. Nothing is logged, so a lost coordinator leaves only sessions behind, and these expire.

mod message;
mod participant;
mod rows;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_store::{StoreError, TableId};
use tokio::time::{Instant, sleep};

use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::router::row_transfer::random_number;
use crate::schema::Schema;
use message::{Captured, Wanted};
use participant::Participant;

pub use rows::{CutRows, RowPart};

/// How long new attempts are started. This covers an election.
const RETRY_FOR: Duration = Duration::from_secs(15);
/// How often a cut is repeated because a local table was unreadable, as it is during a schema change.
const LOCAL_RETRIES: u32 = 3;
/// The shortest pause between attempts. It is randomized, because concurrent cuts spoil each other.
const PAUSE_MS: u64 = 200;

/// The tables of a cluster at one instant. Their nodes retain overwritten rows until this is dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct Cut {
    /// The local tables, by node, and then the replicated tables.
    pub tables: Vec<CutTable>,
    /// The local tables that could not be read, each with its node. `None` stands for all tables of the node.
    pub missing: Vec<(String, Option<String>)>,
    /// The replicated tables that could not be captured. Only [`Cut::partial`] leaves any out.
    pub unavailable: Vec<String>,
    /// The time of the cut, in milliseconds since the epoch.
    pub time_ms: u64,
}

/// A table of a [`Cut`].
#[derive(Debug)]
pub struct CutTable {
    /// Its schema, including its layout.
    pub schema: Schema,
    /// The name of its node, if it is a local table.
    pub node: Option<String>,
    pieces: Vec<Piece>,
}

/// A table or partition, by its position in a participant's session.
#[derive(Clone, Debug)]
struct Piece {
    participant: Arc<Participant>,
    number: usize,
}

/// A replicated table as the main group describes it.
#[derive(PartialEq)]
struct TableLayout {
    /// The names of its pieces, each with an ID that changes when the rows move to another group.
    pieces: Vec<(String, TableId)>,
    /// The schema of a partitioned table. Any other table has its schema in its own group.
    schema: Option<Schema>,
}

impl Admin {
    /// Takes a cut of the given tables, or of all tables. Names that do not exist are ignored. `node` is this
    /// node's name.
    ///
    /// # Errors
    /// `NoQuorum` if a replicated table could not be captured; `Loading`.
    pub fn cut<'f>(&'f self, node: &'f str, names: Option<&'f [String]>) -> Boxed<'f, Cut> {
        Box::pin(async move {
            let cut = Cut::partial(self, node, names).await?;
            match cut.unavailable.first() {
                Some(table) => Err(not_captured(table)),
                None => Ok(cut),
            }
        })
    }

    async fn attempt_cut(&self, node: &str, names: Option<&[String]>) -> Result<Cut, TableError> {
        let layouts = self.layouts(names).await?;
        let pieces = layouts.values().flat_map(|layout| &layout.pieces).map(|(name, _)| name.clone());
        let wanted = Wanted { pieces: pieces.collect(), local: names.map(<[_]>::to_vec) };
        let mut absent = vec![node.to_owned()];
        let mut joining = vec![Participant::join(self.shared(), node.to_owned(), None, wanted.clone())];
        for (name, peer) in self.router.other_members() {
            absent.push(name.clone());
            joining
                .extend(peer.map(|peer| Participant::join(self.shared(), name, Some(peer), wanted.clone())));
        }
        // A node that fails a step takes no part in the later ones.
        let joined = join_all(joining).await;
        let holding = join_all(Vec::from_iter(joined.into_iter().flatten().map(Participant::hold))).await;
        let time_ms = self.local.store().now_ms();
        let released =
            join_all(Vec::from_iter(holding.into_iter().flatten().map(Participant::release))).await;
        let released: Vec<_> = released.into_iter().flatten().collect();

        let after = self.layouts(names).await?;
        if let Some(name) =
            layouts.keys().chain(after.keys()).find(|name| layouts.get(*name) != after.get(*name))
        {
            return Err(TableError::Transforming(name.clone()));
        }
        absent.retain(|name| released.iter().all(|(participant, _)| participant.name != *name));
        let missing = absent.into_iter().map(|name| (name, None)).collect();
        Cut { tables: Vec::new(), missing, unavailable: Vec::new(), time_ms }.with_tables(layouts, released)
    }

    /// The current layouts of the given replicated tables, or of all.
    async fn layouts(&self, names: Option<&[String]>) -> Result<BTreeMap<String, TableLayout>, TableError> {
        if self.directory().awaits_groups() {
            return Err(
                StoreError::NoQuorum("this node has not caught up with its cluster".to_owned()).into()
            );
        }
        self.router.moves.agreed().await?;
        let open =
            self.groups().main("")?.store().copies().into_iter().filter(|copy| !copy.is_write_locked());
        let schemas = open.filter_map(|copy| serde_json::from_slice::<Schema>(&copy.definition()).ok());
        let in_main: BTreeSet<String> = schemas.map(|schema| schema.name().to_owned()).collect();
        let mut layouts = BTreeMap::new();
        for (name, table) in self.directory.tables_as_wholes() {
            if names.is_some_and(|names| !names.contains(&name)) {
                continue;
            }
            let table = table.or_else(|_| self.directory.get(&name))?.newest_handle();
            if !table.is_remote() && !table.is_shared() {
                if in_main.contains(&name) {
                    return Err(hidden_by_local_table(&name));
                }
                continue;
            }
            let piece = |name: &String| {
                (name.clone(), self.directory().placeholder_named(name).unwrap_or(table.id()))
            };
            let layout = match table.partitions() {
                Some(of) => {
                    let pieces = of.names().iter().map(piece).collect();
                    TableLayout { pieces, schema: Some(self.current_schema(&table).await?.0) }
                }
                None => TableLayout { pieces: vec![piece(&name)], schema: None },
            };
            layouts.insert(name, layout);
        }
        Ok(layouts)
    }
}

impl Cut {
    /// Like [`Admin::cut`], but leaves out the replicated tables that cannot be captured in time.
    ///
    /// # Errors
    /// `NoQuorum` if the cluster has none; `Loading`.
    pub fn partial<'f>(admin: &'f Admin, node: &'f str, names: Option<&'f [String]>) -> Boxed<'f, Self> {
        Box::pin(async move {
            let (deadline, mut local_retries) = (Instant::now() + RETRY_FOR, LOCAL_RETRIES);
            loop {
                match admin.attempt_cut(node, names).await {
                    Err(cause) if cause.is_retryable() && Instant::now() < deadline => {
                        tracing::debug!(%cause, "retrying a cut");
                    }
                    Ok(cut) if !cut.unavailable.is_empty() && Instant::now() < deadline => {
                        tracing::debug!(tables = cut.unavailable.join(", "), "retrying a cut");
                    }
                    Ok(cut) if local_retries > 0 && cut.missing.iter().any(|(_, table)| table.is_some()) => {
                        local_retries -= 1
                    }
                    cut => return cut,
                }
                sleep(Duration::from_millis(PAUSE_MS + random_number() % PAUSE_MS)).await;
            }
        })
    }

    /// Adds the tables that the participants have captured. An eventual piece is read from the first that has it.
    fn with_tables(
        mut self,
        layouts: BTreeMap<String, TableLayout>,
        released: Vec<(Arc<Participant>, Captured)>,
    ) -> Result<Self, TableError> {
        let mut shared = BTreeMap::new();
        for (participant, Captured { pieces, unreadable }) in released {
            self.missing.extend(unreadable.into_iter().map(|table| (participant.name.clone(), Some(table))));
            for (number, captured) in pieces.into_iter().enumerate() {
                let (schema, piece) =
                    (captured.schema()?, Piece { participant: participant.clone(), number });
                if captured.is_local {
                    self.tables.push(CutTable {
                        schema,
                        node: Some(participant.name.clone()),
                        pieces: Vec::from_iter((!captured.is_unused).then_some(piece)),
                    });
                } else {
                    shared.entry(schema.name().to_owned()).or_insert((schema, piece));
                }
            }
        }
        for (table, TableLayout { pieces: names, schema: mut whole }) in layouts {
            let Some(captured) =
                names.iter().map(|(name, _)| shared.remove(name)).collect::<Option<Vec<_>>>()
            else {
                self.unavailable.push(table);
                continue;
            };
            let mut pieces = Vec::new();
            for (schema, piece) in captured {
                if whole.get_or_insert_with(|| schema.clone()).attributes() != schema.attributes() {
                    return Err(TableError::Transforming(table));
                }
                pieces.push(piece);
            }
            self.tables.extend(whole.map(|schema| CutTable { schema, node: None, pieces }));
        }
        Ok(self)
    }
}

fn hidden_by_local_table(name: &str) -> TableError {
    TableError::Aborted(format!(
        "a local table hides the replicated table {name:?} on this node; take the backup on another node"
    ))
}

fn not_captured(table: &str) -> TableError {
    let cause = format!(
        "cannot capture table {table:?} together with the other tables, because it is unavailable, or the nodes \
         reply too slowly; check `mnemon ctl alarms`"
    );
    StoreError::NoQuorum(cause).into()
}
