//! The process that creates buckets, one at a time, and monitors them.
//!
//! Its state survives restarts in [`Inner::announced`](crate::buckets::Inner). After a restart, it monitors
//! the existing buckets and announces any that were created or removed while it was down.

use std::collections::HashMap;
use std::time::Duration;

use mnemon_otp::{
    Agent, CallOutcome, ChildSpec, Context, Error, GenServer, Info, Init, Me, Message, Next, Pid, ReplyTo,
    Restart, ServerRef, Shutdown, SpawnOptions,
};
use mnemon_store::TableId;
use mnemon_table::schema::{AttributeType, SchemaBuilder};
use mnemon_table::{Catalog, TableError};

use crate::bucket_state::{BucketState, Bytes};
use crate::buckets::{BucketEvent, Buckets, CreateError, START_WITHIN, TABLE_PREFIX, table_name};
use crate::server::Backing;

/// How long a bucket may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// A notification to the registrar.
pub(crate) enum Notification {
    /// Tables were created or dropped.
    Tables,
    /// A bucket has started under this name, possibly after the registrar timed out waiting for it.
    Started(Bytes),
}

/// The `GenServer` that creates and monitors buckets.
pub(crate) struct Registrar {
    buckets: Buckets,
}

impl GenServer for Registrar {
    type Args = Buckets;
    type Call = Bytes;
    type Reply = Result<(), CreateError>;
    type Cast = Notification;
    type Continue = ();

    async fn init(buckets: Buckets, ctx: &mut Context) -> Init<Self> {
        let registrar = Self { buckets };
        for (name, pid, ()) in registrar.buckets.0.registry.entries() {
            registrar.watch(pid, name, ctx);
        }
        let known: Vec<Pid> = registrar.buckets.0.announced.lock().keys().copied().collect();
        for pid in known.into_iter().filter(|pid| !ctx.system().is_alive(*pid)) {
            registrar.forget(pid);
        }
        if let Backing::Table(catalog) = registrar.buckets.0.backing.clone() {
            registrar.announce_table_changes(&catalog);
            if let Err(cause) = watch_tables(&catalog, ctx) {
                return Init::Stop(cause.into());
            }
        }
        Init::Ready(registrar)
    }

    async fn handle_cast(&mut self, word: Notification, ctx: &mut Context) -> Next<Self> {
        match (word, &self.buckets.0.backing) {
            (Notification::Tables, Backing::Table(catalog)) => self.announce_table_changes(catalog),
            (Notification::Started(name), _) => {
                let unknown = |pid: &Pid| !self.buckets.0.announced.lock().contains_key(pid);
                if let Some(pid) = self.buckets.pid(&name).filter(unknown) {
                    self.watch(pid, name, ctx);
                }
            }
            (Notification::Tables, Backing::Process) => {}
        }
        Next::Wait
    }

    async fn handle_call(
        &mut self,
        name: Bytes,
        _: &ReplyTo<Self::Reply>,
        ctx: &mut Context,
    ) -> CallOutcome<Self> {
        if self.buckets.find(&name).is_some() {
            return CallOutcome::reply(Ok(()));
        }
        CallOutcome::reply(match self.buckets.0.backing.clone() {
            Backing::Process => self.start(name, &ctx.me()).await,
            Backing::Table(catalog) => self.create_bucket_table(&catalog, name).await,
        })
    }

    async fn handle_info(&mut self, info: Info, _: &mut Context) -> Next<Self> {
        if let Info::Message(Message::Down { pid, reason, .. }) = info {
            tracing::debug!(%pid, %reason, "a bucket has exited");
            self.forget(pid);
        }
        Next::Wait
    }

    fn state_text(&self) -> String {
        format!("{:?}", self.buckets)
    }
}

impl Registrar {
    async fn start(&self, name: Bytes, me: &Me) -> Result<(), CreateError> {
        let max = self.buckets.0.max_buckets;
        if self.buckets.0.announced.lock().len() >= max {
            return Err(CreateError::TooMany(max));
        }
        let (registry, max_keys) = (self.buckets.0.registry.clone(), self.buckets.0.max_keys);
        let (key, registrar) = (name.clone(), ServerRef::<Self>::of(me.system(), me.pid())?);
        let begin = move || {
            let (name, registrar) = (key.clone(), registrar.clone());
            let first = move || {
                // If the registrar has exited, its replacement finds the bucket during `init`.
                drop(registrar.cast(Notification::Started(name)));
                BucketState::new(max_keys)
            };
            Agent::begin(first).via(&registry, key.clone(), ())
        };
        let bucket = ChildSpec::server_with("bucket", begin)
            .restart(Restart::Temporary)
            .shutdown(Shutdown::Timeout(STOP_WITHIN));
        let started = self.buckets.supervisor()?;
        let started = tokio::time::timeout(START_WITHIN, started.start_child(bucket)).await;
        let pid = started.map_err(|_| Error::Timeout(START_WITHIN))??;
        let pid = pid.ok_or(CreateError::Process(Error::Ignored))?;
        self.watch(pid, name, me);
        Ok(())
    }

    async fn create_bucket_table(&self, catalog: &Catalog, name: Bytes) -> Result<(), CreateError> {
        let refused = |cause: String| CreateError::Table(cause);
        let max = self.buckets.0.max_buckets;
        if tables(catalog).count() >= max {
            return Err(CreateError::TooMany(max));
        }
        let table = table_name(&name).ok_or_else(|| refused("its name is not valid UTF-8".to_owned()))?;
        let schema =
            catalog.schema(table).attribute("key", AttributeType::Any).attribute("value", AttributeType::Any);
        let schema = self.buckets.0.copies.iter().cloned().fold(schema, SchemaBuilder::placement);
        let schema = self.buckets.0.partitions.into_iter().fold(schema, SchemaBuilder::partitioned);
        let schema = schema.build().map_err(|cause| refused(cause.to_string()))?;
        match catalog.admin().create_anywhere(schema).await {
            Ok(_) | Err(TableError::TableExists(_)) => self.announce_table_changes(catalog),
            Err(cause) => return Err(refused(cause.to_string())),
        }
        Ok(())
    }

    /// Announces the tables created or dropped since the last call, by any client. O(tables).
    fn announce_table_changes(&self, catalog: &Catalog) {
        let bucket = |table: String| {
            let name: Bytes = table.strip_prefix(TABLE_PREFIX)?.as_bytes().into();
            // `lasting_id` does not change when a table is moved, so a move is not mistaken for a new bucket.
            let id = match catalog.get(&table) {
                Ok(table) => table.lasting_id(),
                // The table may have no handle while its move is being applied.
                Err(_) => *self.buckets.0.announced_tables.lock().get(&name)?,
            };
            Some((name, id))
        };
        let now: HashMap<Bytes, TableId> = tables(catalog).filter_map(bucket).collect();
        let before = std::mem::replace(&mut *self.buckets.0.announced_tables.lock(), now.clone());
        for (name, id) in &before {
            // A table that was dropped and recreated is a different bucket.
            if now.get(name) != Some(id) {
                self.buckets.publish_event(BucketEvent::Exit(name.clone()));
            }
        }
        for (name, id) in now {
            if before.get(&name) != Some(&id) {
                self.buckets.publish_event(BucketEvent::Create(name));
            }
        }
    }

    /// Monitors a bucket, and announces it unless it was already announced.
    fn watch(&self, pid: Pid, name: Bytes, me: &Me) {
        me.monitor(pid);
        if self.buckets.0.announced.lock().insert(pid, name.clone()).is_none() {
            self.buckets.publish_event(BucketEvent::Create(name));
        }
    }

    /// Announces the exit of a bucket. Its name has already been released.
    fn forget(&self, pid: Pid) {
        let gone = self.buckets.0.announced.lock().remove(&pid);
        if let Some(name) = gone {
            self.buckets.publish_event(BucketEvent::Exit(name));
        }
    }
}

/// Returns the names of the tables that back buckets, including remote and partitioned tables.
fn tables(catalog: &Catalog) -> impl Iterator<Item = String> {
    catalog.directory().table_names().into_iter().filter(|name| name.starts_with(TABLE_PREFIX))
}

/// Starts a linked process that notifies the registrar whenever tables are created or dropped.
fn watch_tables(catalog: &Catalog, me: &Context) -> mnemon_otp::Result<()> {
    let mut changes = catalog.watch_tables();
    // Also catch changes made between the initial comparison and this subscription.
    changes.mark_changed();
    let registrar = ServerRef::<Registrar>::of(me.system(), me.pid())?;
    let options = SpawnOptions::new().link().module("line::TableWatch");
    let body = move |_| async move {
        // The loop ends when the catalog is dropped.
        while changes.changed().await.is_ok() {
            registrar.cast_within(Notification::Tables, START_WITHIN).await?;
        }
        Ok::<(), Error>(())
    };
    me.spawn_with(options, body).map(drop)
}

/// The registrar's child specification.
pub(crate) fn child(buckets: &Buckets) -> ChildSpec {
    let buckets = buckets.clone();
    ChildSpec::server_with("registry", move || {
        mnemon_otp::Start::<Registrar>::new(buckets.clone()).name(crate::buckets::REGISTRAR)
    })
}
