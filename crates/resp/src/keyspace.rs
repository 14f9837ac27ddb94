//! Keyspace events: notifications of key changes, published on the same channels as in Redis.
//!
//! A node subscribes to all databases, wherever they are stored, and notifies its own subscribers of each commit's
//! changes. An event therefore arrives once on each node, regardless of which node received the command. Where events
//! may be missing, for example after a move, an empty message is published on `__keyevent@N__:lagged`. A subscription
//! that starts after events were enabled, as that of a remote database always does, begins with this message.

mod classes;
mod naming;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mnemon_channels::{Audience as _, Kind};
use mnemon_table::{Detail, Event, Subscription};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;

pub(crate) use classes::Class;
pub use classes::KeyspaceEvents;

use crate::host::Host;

/// Maximum number of commits queued for notification per database. Beyond this, events are dropped.
const QUEUE: usize = 16_384;
/// Interval between attempts to subscribe to a database that is loading or was replaced.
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
    databases: BTreeSet<usize>,
    new: Vec<Follower>,
}

/// A subscription to a database.
#[derive(Debug)]
struct Follower {
    database: usize,
    epoch: u64,
    subscription: Subscription,
    /// Whether events were already enabled before the subscription was created.
    is_late: bool,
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

impl Host {
    /// Sets the enabled events. Every later write produces its events, or is followed by `lagged`.
    pub(crate) fn set_keyspace_events(&self, events: KeyspaceEvents) {
        let mut following = self.keyspace.following.lock();
        let was_enabled = following.events.is_any();
        if events.is_any() != was_enabled {
            following.epoch += 1;
            following.databases.clear();
            following.new.clear();
        }
        following.events = events;
        self.follow_databases(&mut following, was_enabled);
        drop(following);
        self.keyspace.changed.notify_one();
    }

    /// Subscribes to all databases, if any events are enabled.
    fn follow_databases(&self, following: &mut Following, is_late: bool) {
        let epoch = following.epoch;
        for database in 0..mnemon_table::DATABASES {
            if !following.events.is_any() || following.databases.contains(&database) {
                continue;
            }
            let table = self.catalog.get(&format!("db{database}"));
            // If subscribing fails, it is retried later.
            if let Ok(subscription) = table.and_then(|table| table.subscribe(Detail::Keys, Some(QUEUE))) {
                following.databases.insert(database);
                following.new.push(Follower { database, epoch, subscription, is_late });
            }
        }
    }

    /// Publishes the keyspace notifications for one database event.
    fn publish_keyspace_event(&self, events: KeyspaceEvents, database: usize, event: &Event) {
        if matches!(event, Event::Lagged) {
            self.channels().deliver(Kind::Channel, format!("__keyevent@{database}__:lagged").as_bytes(), b"");
        }
        let Event::Key { key, events: of_key, .. } = event else {
            // Redis also sends no notification when a database is flushed or swapped.
            return;
        };
        let named = of_key.iter().copied().map(naming::class_and_name);
        for (_, name) in named.filter(|(class, _)| events.has(*class)) {
            let publish = |kind: &str, of: &[u8], text: &[u8]| {
                let channel = [format!("__{kind}@{database}__:").as_bytes(), of].concat();
                self.channels().deliver(Kind::Channel, &channel, text);
            };
            if events.has(Class::KeyspaceChannel) {
                publish("keyspace", key, name.as_bytes());
            }
            if events.has(Class::KeyeventChannel) {
                publish("keyevent", name.as_bytes(), key);
            }
        }
    }
}

/// Subscribes to databases and publishes their events while enabled. Runs until the server stops.
pub(crate) async fn run_publisher(host: Arc<Host>) {
    // If this process was restarted, the subscriptions that it had taken have ended, so clear the record of them.
    let mut epoch = {
        let mut following = host.keyspace.following.lock();
        following.databases = following.new.iter().map(|follower| follower.database).collect();
        following.epoch
    };
    let mut followers = JoinSet::new();
    loop {
        let new = {
            let mut following = host.keyspace.following.lock();
            host.follow_databases(&mut following, true);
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
        if self.is_late {
            host.publish_keyspace_event(host.keyspace.events(), self.database, &Event::Lagged);
        }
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
            following.databases.remove(&self.database);
        }
    }
}
