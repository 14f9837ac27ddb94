//! Keyspace events: notifications of key changes, published on the same channels as in Redis.
//!
//! A node subscribes to the databases that it has replicas of, and to all partitioned ones, and notifies its
//! own subscribers of each commit's changes. An event therefore arrives once on each of these nodes,
//! regardless of which node received the command. Events are named after the change, not the command: every
//! new string value is `set`.

mod classes;
mod naming;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::{Detail, Event, Subscription, Table};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;

pub(crate) use classes::Class;
pub use classes::KeyspaceEvents;

use crate::broker::Kind;
use crate::host::Host;

/// Maximum number of commits queued for notification per database. Beyond this, events are dropped.
const QUEUE: usize = 16_384;
/// Interval between checks for databases whose replicas have moved to this node.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The enabled keyspace events, and the database subscriptions that produce them.
#[derive(Debug, Default)]
pub(crate) struct Keyspace {
    following: Mutex<Following>,
    /// Notified when `following` changes.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Following {
    events: KeyspaceEvents,
    /// Incremented whenever events are switched on or off. Subscriber tasks from an earlier epoch exit.
    epoch: u64,
    tables: BTreeSet<String>,
    new: Vec<Follower>,
}

/// A subscription to a database or to one of its partitions.
#[derive(Debug)]
struct Follower {
    database: usize,
    table: String,
    epoch: u64,
    subscription: Subscription,
}

impl Keyspace {
    pub(crate) fn new(events: KeyspaceEvents) -> Self {
        Self { following: Mutex::new(Following { events, ..Following::default() }), changed: Notify::new() }
    }

    /// The enabled events.
    pub(crate) fn events(&self) -> KeyspaceEvents {
        self.following.lock().events
    }
}

impl Following {
    fn follow(&mut self, database: usize, table: &Table) {
        // Track a partitioned database under another name, so that it gets a new subscription. One made
        // before the partitioning receives no further events.
        let name = table.name() + if table.partitions().is_some() { " in partitions" } else { "" };
        if self.tables.contains(&name) {
            return;
        }
        // If subscribing fails, for example while the table moves, it is retried later.
        if let Ok(subscription) = table.subscribe(Detail::Detailed, Some(QUEUE)) {
            self.tables.insert(name.clone());
            self.new.push(Follower { database, table: name, epoch: self.epoch, subscription });
        }
    }
}

impl Host {
    /// Sets the enabled events. Applies to every write that starts after this call.
    pub(crate) fn set_keyspace_events(&self, events: KeyspaceEvents) {
        let mut following = self.keyspace.following.lock();
        if events.is_any() != following.events.is_any() {
            following.epoch += 1;
            following.tables.clear();
            following.new.clear();
        }
        following.events = events;
        drop(following);
        self.follow_databases();
        self.keyspace.changed.notify_one();
    }

    /// Subscribes to the databases with replicas on this node, if any events are enabled.
    fn follow_databases(&self) {
        let mut following = self.keyspace.following.lock();
        if !following.events.is_any() {
            return;
        }
        for database in 0..mnemon_table::DATABASES {
            if self.catalog.partitioned(database).is_some() {
                // Subscribe to all partitions, including those on other nodes.
                if let Ok(whole) = self.catalog.table_as_whole(&format!("db{database}")) {
                    following.follow(database, &whole);
                }
                continue;
            }
            let table = self.catalog.database(database);
            if self.catalog.remote_group(&table.name()).is_none() {
                following.follow(database, table);
            }
        }
    }

    /// Publishes the keyspace notifications for one database event.
    fn publish_keyspace_event(&self, events: KeyspaceEvents, database: usize, event: &Event) {
        naming::each(event, |class, name, key| {
            if !events.has(class) {
                return;
            }
            let publish = |kind: &str, of: &[u8], text: &[u8]| {
                let channel = [format!("__{kind}@{database}__:").as_bytes(), of].concat();
                self.publish_here(Kind::Channel, &channel, text);
            };
            if events.has(Class::KeyspaceChannel) {
                publish("keyspace", key, name.as_bytes());
            }
            if events.has(Class::KeyeventChannel) {
                publish("keyevent", name.as_bytes(), key);
            }
        });
    }
}

/// Subscribes to databases and publishes their events while enabled. Runs until the server stops.
pub(crate) async fn run_publisher(host: Arc<Host>) {
    // If this process was restarted, its earlier subscriptions have ended, so clear the record of them.
    let mut epoch = {
        let mut following = host.keyspace.following.lock();
        following.tables.clear();
        following.new.clear();
        following.epoch
    };
    let mut followers = JoinSet::new();
    loop {
        host.follow_databases();
        let new = {
            let mut following = host.keyspace.following.lock();
            if std::mem::replace(&mut epoch, following.epoch) != following.epoch {
                followers.abort_all();
            }
            std::mem::take(&mut following.new)
        };
        for follower in new {
            followers.spawn(follower.run(host.clone()));
        }
        tokio::select! {
            () = host.keyspace.changed.notified() => {}
            () = tokio::time::sleep(RECHECK_INTERVAL) => {}
            Some(_) = followers.join_next() => {}
        }
    }
}

impl Follower {
    /// Publishes a database's events until its table is removed or events are disabled.
    async fn run(mut self, host: Arc<Host>) {
        while let Some(event) = self.subscription.recv().await {
            // Yield regularly: `recv` does not yield while events are queued, and this thread also serves
            // clients.
            tokio::task::consume_budget().await;
            let (events, epoch) = {
                let following = host.keyspace.following.lock();
                (following.events, following.epoch)
            };
            if epoch != self.epoch {
                return;
            }
            host.publish_keyspace_event(events, self.database, &event);
        }
        let mut following = host.keyspace.following.lock();
        if following.epoch == self.epoch {
            following.tables.remove(&self.table);
        }
    }
}
