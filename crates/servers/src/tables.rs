//! Opens and places the tables that accompany the states.

use mnemon::servers_support::KeyIdentity;
use mnemon::{Durability, Kind, Node, Placement, Schema, Table, TableBuilder, Term, TypedRecord};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::DeadLetter;
use crate::archive::Archived;
use crate::entry::{Entry, EntryId};
use crate::replies::Replies;

pub(crate) struct Tables {
    /// Sent messages and timers.
    pub(crate) inbox: Table<Entry>,
    /// Effects.
    pub(crate) outbox: Table<Entry>,
    pub(crate) replies: Table<Replies>,
    pub(crate) dead_letters: Table<DeadLetter>,
}

impl Tables {
    /// New tables are placed with the states, so that one log entry commits to all. So are local ones, and all of them if
    /// the program has stated the placement.
    pub(crate) async fn open(
        node: &Node,
        states: &Schema,
        is_placed: bool,
        keys: &KeyIdentity,
    ) -> Result<Self, mnemon::Error> {
        let (name, placement) = (states.name(), states.placement());
        let opener = Opener { node, name, placement, is_placed };
        let inbox = || opener.define("inbox").kind(Kind::OrderedSet);
        let tables = Self {
            inbox: with_identity(inbox, keys, EntryId::LENGTH).await?,
            outbox: opener.define("outbox").await?,
            replies: with_identity(|| opener.define("replies"), keys, 3).await?,
            dead_letters: opener.define("dead_letters").await?,
        };
        if node.table_names().contains(&format!("{name}_{ARCHIVE}")) {
            open_archive(node, name, &tables.replies, is_placed).await?;
        }
        Ok(tables)
    }

    pub(crate) fn of(&self, id: &EntryId) -> &Table<Entry> {
        if id.is_effect() { &self.outbox } else { &self.inbox }
    }
}

const ARCHIVE: &str = "old_replies";

pub(crate) async fn open_archive(
    node: &Node,
    name: &str,
    replies: &Table<Replies>,
    is_placed: bool,
) -> Result<Table<Archived>, mnemon::Error> {
    let schema = replies.schema();
    let table = Opener { node, name, placement: schema.placement(), is_placed }.define(ARCHIVE);
    if node.has_data_directory() { table.disc_only(Durability::Commit).await } else { table.await }
}

struct Opener<'a> {
    node: &'a Node,
    name: &'a str,
    placement: &'a Placement,
    is_placed: bool,
}

impl Opener<'_> {
    fn define<T: TypedRecord + Serialize + DeserializeOwned>(&self, suffix: &str) -> TableBuilder<T> {
        let (node, name) = (self.node, format!("{}_{suffix}", self.name));
        let is_left_behind = *self.placement != Placement::Local
            && node.table::<Vec<Term>>(&name).is_ok_and(|table| is_local(&table.schema()));
        let is_to_place = self.is_placed || is_left_behind || !node.table_names().contains(&name);
        placed(node, node.define(name).keep_undeclared(), is_to_place.then(|| self.placement.clone()))
    }
}

/// Opens a table whose keys start with a server's key, so that equal keys have the same rows.
async fn with_identity<T: Serialize + DeserializeOwned + 'static>(
    define: impl Fn() -> TableBuilder<T>,
    keys: &KeyIdentity,
    key_length: usize,
) -> Result<Table<T>, mnemon::Error> {
    match keys.apply(define(), key_length).await {
        // An earlier release has stored one timer or reply under two spellings of a key. Neither may be lost.
        Err(cause @ mnemon::Error::BadSchema(_)) => {
            let table = define().await?;
            tracing::warn!(table = table.name(), %cause, "equal keys have separate rows until a later start");
            Ok(table)
        }
        opened => opened,
    }
}

pub(crate) fn is_local(schema: &Schema) -> bool {
    *schema.placement() == Placement::Local
}

/// Without a `placement`, the table keeps the placement and storage that it has.
pub(crate) fn placed<T>(
    node: &Node,
    table: TableBuilder<T>,
    placement: Option<Placement>,
) -> TableBuilder<T> {
    let Some(placement) = placement else { return table };
    let table = if node.has_data_directory() { table.disc(Durability::Commit) } else { table };
    // The tables of a standalone node are not meant to stay local if it enters a cluster.
    if placement == Placement::Local && node.cluster().is_standalone() {
        table
    } else {
        table.copies(placement)
    }
}
