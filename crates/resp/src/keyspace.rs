//! Keyspace events: messages about keys that change, in the channels that Redis has for them.
//!
//! A node follows the databases that it has copies of, and all partitioned ones, and tells its own subscribers what each commit has changed.
//! So an event arrives once on each of these nodes, whichever node the command came to. An event is named by what changed, not by the
//! command: every new value of a string is `set`.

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

/// Commits on one database that may wait to be told; of more at once some are not.
const QUEUE: usize = 16_384;
/// How soon databases are followed whose copies have come to this node.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Which events are wanted, and the databases that are followed for them.
#[derive(Debug, Default)]
pub(crate) struct Keyspace {
    following: Mutex<Following>,
    /// Something of this is new.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Following {
    events: KeyspaceEvents,
    /// Counts the times that events were switched on or off: a follower of an earlier time ends.
    epoch: u64,
    tables: BTreeSet<String>,
    new: Vec<Follower>,
}

/// A database, or a partition of one, that is followed.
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

    /// The events that are wanted.
    pub(crate) fn events(&self) -> KeyspaceEvents {
        self.following.lock().events
    }
}

impl Following {
    fn follow(&mut self, database: usize, table: &Table) {
        // What was followed before the database was partitioned is silent from then on.
        let name = table.name() + if table.partitions().is_some() { " in partitions" } else { "" };
        if self.tables.contains(&name) {
            return;
        }
        // A table that cannot be followed now, as while it moves, is asked again.
        if let Ok(subscription) = table.subscribe(Detail::Detailed, Some(QUEUE)) {
            self.tables.insert(name.clone());
            self.new.push(Follower { database, table: name, epoch: self.epoch, subscription });
        }
    }
}

impl Host {
    /// From here on these events are told: of every write that begins later.
    pub(crate) fn tell_keyspace_events(&self, events: KeyspaceEvents) {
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

    /// Follows the databases that this node has copies of, if events are wanted.
    fn follow_databases(&self) {
        let mut following = self.keyspace.following.lock();
        if !following.events.is_any() {
            return;
        }
        for database in 0..mnemon_table::DATABASES {
            if self.catalog.partitioned(database).is_some() {
                // All partitions, wherever they are.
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

    /// Tells the subscribers what an event of a database says of its keys.
    fn tell_event(&self, events: KeyspaceEvents, database: usize, event: &Event) {
        naming::each(event, |class, name, key| {
            if !events.has(class) {
                return;
            }
            let publish = |kind: &str, of: &[u8], text: &[u8]| {
                let channel = [format!("__{kind}@{database}__:").as_bytes(), of].concat();
                self.publish_here(Kind::Channel, &channel, text);
            };
            if events.has(Class::OfKeys) {
                publish("keyspace", key, name.as_bytes());
            }
            if events.has(Class::OfEvents) {
                publish("keyevent", name.as_bytes(), key);
            }
        });
    }
}

/// Follows databases and tells their events while they are wanted. Ends with the server.
pub(crate) async fn tell(host: Arc<Host>) {
    // One that ran before has taken its followers along.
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
            () = tokio::time::sleep(LOOK_AGAIN) => {}
            Some(_) = followers.join_next() => {}
        }
    }
}

impl Follower {
    /// Tells the events of a database until its table goes or nobody wants them any more.
    async fn run(mut self, host: Arc<Host>) {
        while let Some(event) = self.subscription.recv().await {
            // Events that are there already come without a wait, and this thread serves clients.
            tokio::task::consume_budget().await;
            let (events, epoch) = {
                let following = host.keyspace.following.lock();
                (following.events, following.epoch)
            };
            if epoch != self.epoch {
                return;
            }
            host.tell_event(events, self.database, &event);
        }
        let mut following = host.keyspace.following.lock();
        if following.epoch == self.epoch {
            following.tables.remove(&self.table);
        }
    }
}
