//! Configures a type of server, and opens its tables.

use std::time::Duration;

use mnemon::servers_support::KeyIdentity;
use mnemon::{Consistency, Kind, Node, Placement, TableBuilder};

use crate::codecs::Codecs;
use crate::service::Service;
use crate::settings::{Retries, Settings};
use crate::tables::{Tables, is_local, placed};
use crate::{Error, Server, Servers};

/// The settings of a type of server. Use the same ones on all nodes. Returned by [`Servers::builder`].
#[must_use = "a builder does nothing until `open` or `start` is called"]
pub struct Builder<S> {
    node: Node,
    name: String,
    copies: Option<Placement>,
    configure: Box<dyn FnOnce(TableBuilder<S>) -> TableBuilder<S> + Send>,
    settings: Settings,
    /// Overrides the retries that `attempts` and `backoff` have set for effects.
    effect_retries: Option<Retries>,
}

impl<S: Server> Builder<S> {
    pub(crate) fn new(node: &Node, name: String) -> Self {
        Self {
            node: node.clone(),
            name,
            copies: None,
            configure: Box::new(|table| table),
            settings: Settings::default(),
            effect_retries: None,
        }
    }

    /// The nodes that store the tables. Default for new ones: the cluster's default placement. If that is local, all
    /// nodes. Existing tables gain copies as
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

    /// How often a sent message, a timer or an effect may fail before it becomes a dead letter. Default: 10, and 50 for effects.
    pub fn attempts(mut self, attempts: u32) -> Self {
        (self.settings.retries.attempts, self.settings.effect_retries.attempts) = (attempts, attempts);
        self
    }

    /// The delay after the first failure, which doubles up to `longest`. Default: 100 ms and one minute, or one hour for effects.
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        for retries in [&mut self.settings.retries, &mut self.settings.effect_retries] {
            (retries.first, retries.longest) = (first, longest);
        }
        self
    }

    /// Overrides [`attempts`](Self::attempts) and [`backoff`](Self::backoff) for effects, whose default retries last 35 hours.
    pub fn effect_retries(mut self, attempts: u32, first: Duration, longest: Duration) -> Self {
        self.effect_retries = Some(Retries { attempts, first, longest });
        self
    }

    /// The number of effects that each node performs at a time. Default: 512.
    pub fn effect_concurrency(mut self, effects: usize) -> Self {
        self.settings.effect_concurrency = effects;
        self
    }

    /// How long an effect may run before it counts as failed. Default: the [handler timeout](Self::handler_timeout).
    pub fn effect_timeout(mut self, time: Duration) -> Self {
        self.settings.effect_timeout = Some(time);
        self
    }

    /// How long idempotency keys and their replies are kept. It must be at least twice the call timeout. Zero switches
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

    /// How long a handler may run before it counts as failed. Default: 30 seconds.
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
    pub async fn open(mut self) -> Result<Servers<S>, Error> {
        self.settings.effect_retries = self.effect_retries.unwrap_or(self.settings.effect_retries);
        let refuse =
            |cause: &str| Err(Error::NotStarted { servers: self.name.clone(), cause: cause.to_owned() });
        if let Some(cause) = self.settings.fault() {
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
        let keys = KeyIdentity::of(&table);
        let tables = Tables::open(node, &schema, is_placed, &keys).await?;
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
        Ok(Servers {
            table,
            service: Service::new(self.node, self.name, self.settings, tables, keys, Codecs::of::<S>()),
        })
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

fn default_placement(node: &Node, configured: &Placement) -> Placement {
    let is_usable = *configured != Placement::Local || node.cluster().is_standalone();
    if is_usable { configured.clone() } else { Placement::All }
}

impl<S> std::fmt::Debug for Builder<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder")
            .field("name", &self.name)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
