//! Configures a type of server, and opens its tables.

use std::sync::Arc;
use std::time::Duration;

use mnemon::{Consistency, Durability, Kind, Node, Placement, Schema, TableBuilder, Term};

use crate::replies::CALL_LIFETIME;
use crate::service::{Service, Settings, Tables};
use crate::{Error, Server, Servers};

/// The default number of copies.
const COPIES: u16 = 3;

/// The settings of a type of server. Use the same ones on all nodes. Returned by [`Servers::builder`].
#[must_use = "a builder does nothing until `open` or `start` is called"]
pub struct Builder<S> {
    node: Node,
    name: String,
    copies: Option<Placement>,
    configure: Box<dyn FnOnce(TableBuilder<S>) -> TableBuilder<S> + Send>,
    settings: Settings,
}

impl<S: Server> Builder<S> {
    pub(crate) fn new(node: &Node, name: String) -> Self {
        Self {
            node: node.clone(),
            name,
            copies: None,
            configure: Box::new(|table| table),
            settings: Settings::default(),
        }
    }

    /// The nodes that store the tables. Default for new ones: the cluster's default placement. If that is local, all
    /// nodes of a cluster that has up to three, and three nodes of a larger one. Existing tables gain copies as
    /// [`TableBuilder::on_difference`] describes. In a cluster, local tables are refused unless they are requested with
    /// [`Placement::Local`], because every node would run its own server for a key.
    pub fn copies(mut self, placement: Placement) -> Self {
        self.copies = Some(placement);
        self
    }

    /// Configures the table of states, for example with migrations, partitions or a time to live.
    pub fn table(
        mut self,
        configure: impl FnOnce(TableBuilder<S>) -> TableBuilder<S> + Send + 'static,
    ) -> Self {
        self.configure = Box::new(configure);
        self
    }

    /// The number of calls, and separately of sent messages, that may wait for one key. Default: 1,000.
    pub fn mailbox_limit(mut self, messages: usize) -> Self {
        self.settings.mailbox_limit = messages;
        self
    }

    /// How often a sent message, a timer or an effect may fail before it becomes a dead letter. Default: 10.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.settings.attempts = attempts;
        self
    }

    /// The delay after the first failure, which doubles up to `longest`. Default: 100 ms and one minute.
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.settings.backoff = (first, longest);
        self
    }

    /// How long replies are kept for [`Servers::call_once`]. It must be at least twice the call timeout. Zero switches
    /// deduplication off, so that any call may take effect more than once. Default: 24 hours.
    pub fn retention(mut self, time: Duration) -> Self {
        self.settings.retention = time;
        self
    }

    /// How long a call is retried, at most five minutes. Default: 10 seconds.
    pub fn call_timeout(mut self, time: Duration) -> Self {
        self.settings.call_timeout = time;
        self
    }

    /// How long a handler or an effect may run before it counts as failed. Default: 30 seconds.
    pub fn handler_timeout(mut self, time: Duration) -> Self {
        self.settings.handler_timeout = time;
        self
    }

    /// How long a server's process waits for another message before it exits. Default: 5 seconds.
    pub fn idle_timeout(mut self, time: Duration) -> Self {
        self.settings.idle_timeout = time;
        self
    }

    /// Like [`Servers::open`], with these settings.
    ///
    /// # Errors
    /// Same as `Servers::open`.
    pub async fn open(self) -> Result<Servers<S>, Error> {
        let refuse =
            |cause: &str| Err(Error::NotStarted { servers: self.name.clone(), cause: cause.to_owned() });
        if let Some(cause) = invalid_setting(&self.settings) {
            return refuse(cause);
        }
        let (node, name) = (&self.node, &self.name);
        let is_placed = self.copies.is_some();
        let placement = match self.copies {
            Some(placement) => Some(placement),
            None if node.table_names().contains(name) => None,
            None => Some(default_placement(node, node.define::<S>(name).schema()?.placement())),
        };
        let table = (self.configure)(placed(node, node.define(name), placement)).await?;
        let schema = table.schema();
        if schema.consistency() == Consistency::Eventual || schema.kind() == Kind::Bag {
            return refuse("their table must be a strong set or ordered set");
        }
        let is_in_cluster = !node.cluster().is_standalone();
        if is_in_cluster && is_local(&schema) && !schema.is_declared_local() {
            return refuse(
                "their tables are local, so every node would run its own server for a key; replicate them with \
                 `.copies(Placement::All)`, or keep that with `.copies(Placement::Local)`",
            );
        }
        let tables = open_tables(node, name, schema.placement(), is_placed).await?;
        let others = [
            tables.inbox.schema(),
            tables.outbox.schema(),
            tables.replies.schema(),
            tables.dead_letters.schema(),
        ];
        if let Some(other) = others.iter().find(|other| is_local(other) != is_local(&schema)) {
            let other = other.name();
            return refuse(&format!("only one of the tables {name:?} and {other:?} is local; replicate it"));
        }
        Ok(Servers { table, service: Arc::new(Service::new(self.node, self.name, self.settings, tables)) })
    }

    /// Like [`Servers::start`], with these settings.
    ///
    /// # Errors
    /// Same as `Servers::start`.
    pub async fn start(self, shared: S::Shared) -> Result<Servers<S>, Error> {
        let servers = self.open().await?;
        servers.serve(shared).await?;
        Ok(servers)
    }
}

fn invalid_setting(settings: &Settings) -> Option<&'static str> {
    if settings.mailbox_limit == 0 || settings.attempts == 0 {
        Some("`mailbox_limit` and `attempts` must be at least 1")
    } else if settings.call_timeout > CALL_LIFETIME / 2 {
        Some("`call_timeout` must be at most five minutes")
    } else if !settings.retention.is_zero() && settings.retention < 2 * settings.call_timeout {
        Some("`retention` must be at least twice `call_timeout`")
    } else {
        None
    }
}

fn is_local(schema: &Schema) -> bool {
    *schema.placement() == Placement::Local
}

fn default_placement(node: &Node, configured: &Placement) -> Placement {
    if *configured != Placement::Local || node.cluster().is_standalone() {
        configured.clone()
    } else if node.cluster().nodes().len() > usize::from(COPIES) {
        Placement::Count(COPIES)
    } else {
        // A fixed count would stay below three if the other nodes have yet to join.
        Placement::All
    }
}

/// Without a `placement`, the table keeps the placement and storage that it has.
fn placed<T>(node: &Node, table: TableBuilder<T>, placement: Option<Placement>) -> TableBuilder<T> {
    let Some(placement) = placement else { return table };
    let table = if node.has_data_directory() { table.disc(Durability::Commit) } else { table };
    // The tables of a standalone node are not meant to stay local if it enters a cluster.
    if placement == Placement::Local && node.cluster().is_standalone() {
        table
    } else {
        table.copies(placement)
    }
}

/// Opens the tables that accompany the states. New ones are placed with the states, so that one log entry commits to all.
/// So are local ones, and all of them if the program has stated the placement.
async fn open_tables(
    node: &Node,
    name: &str,
    placement: &Placement,
    is_placed: bool,
) -> Result<Tables, mnemon::Error> {
    let existing = node.table_names();
    let [inbox, outbox, replies, dead_letters] =
        ["inbox", "outbox", "replies", "dead_letters"].map(|suffix| format!("{name}_{suffix}"));
    let is_left_behind = |name: &str| {
        *placement != Placement::Local
            && node.table::<Vec<Term>>(name).is_ok_and(|table| is_local(&table.schema()))
    };
    let place = |name: &String| {
        (is_placed || !existing.contains(name) || is_left_behind(name)).then(|| placement.clone())
    };
    Ok(Tables {
        inbox: placed(node, node.define(&inbox).keep_undeclared(), place(&inbox))
            .kind(Kind::OrderedSet)
            .await?,
        outbox: placed(node, node.define(&outbox).keep_undeclared(), place(&outbox)).await?,
        replies: placed(node, node.define(&replies).keep_undeclared(), place(&replies)).await?,
        dead_letters: placed(node, node.define(&dead_letters).keep_undeclared(), place(&dead_letters))
            .await?,
    })
}

impl<S> std::fmt::Debug for Builder<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder")
            .field("name", &self.name)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
