//! Turns the changes of a database into invalidations, wherever it is stored and whichever node has written.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use mnemon_table::{DATABASES, Detail, Event, Subscription};
use tokio::time::{sleep, timeout};

use super::State;
use crate::executor::Executor;
use crate::host::Host;
use crate::protocol::{ArgsBuf, Version};

/// The number of commits that may be queued per database. Beyond it, clients must drop their caches.
const QUEUE: usize = 16_384;
/// The pause between checks that a database is reachable, and the timeout of a check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl State {
    fn is_used(&self, database: usize) -> bool {
        self.clients.values().any(|client| client.uses[database])
    }
}

impl Host {
    /// Subscribes to a database, unless it has a subscription. That of a remote database starts with `Lagged`.
    pub(super) fn follow_changes(&self, state: &mut State, database: usize) {
        if state.followed.contains(&database) {
            return;
        }
        let table = self.catalog.get(&format!("db{database}"));
        match table.and_then(|table| table.subscribe(Detail::Keys, Some(QUEUE))) {
            Ok(subscription) => {
                state.history.record_gap(database);
                state.followed.insert(database);
                state.new.push((database, subscription));
                self.tracker.subscribed.notify_one();
            }
            Err(_) => self.invalidate_database(state, database),
        }
    }
}

/// Sends invalidations until the server stops.
pub(crate) async fn run_invalidator(host: Arc<Host>) {
    let mut followers = FuturesUnordered::new();
    loop {
        let new = {
            let mut state = host.tracker.state.lock();
            for database in 0..DATABASES {
                // Replace a subscription that has ended or could not start.
                if !state.followed.contains(&database) && state.is_used(database) {
                    host.follow_changes(&mut state, database);
                    host.invalidate_database(&mut state, database);
                }
            }
            std::mem::take(&mut state.new)
        };
        followers
            .extend(new.into_iter().map(|(database, events)| Follower { host: &host, database }.run(events)));
        tokio::select! {
            () = host.tracker.subscribed.notified() => {}
            () = sleep(CHECK_INTERVAL) => {}
            Some(()) = followers.next() => {}
        }
    }
}

/// The holder of a database's subscription. However it ends, the database's clients drop their caches.
struct Follower<'h> {
    host: &'h Arc<Host>,
    database: usize,
}

impl Follower<'_> {
    async fn run(self, events: Subscription) {
        tokio::select! {
            () = self.forward(events) => {}
            () = self.check_while_used() => {}
        }
    }

    async fn forward(&self, mut events: Subscription) {
        while let Some(event) = events.recv().await {
            // `recv` does not yield while events are queued, and this thread also serves clients.
            tokio::task::consume_budget().await;
            match event {
                Event::Key { key, .. } => self.host.invalidate_key(self.database, &key),
                _ => self.invalidate_all(),
            }
        }
    }

    /// A node that is cut off receives no changes, so silence does not show that the caches are current.
    async fn check_while_used(&self) {
        while self.is_used() {
            sleep(CHECK_INTERVAL).await;
            if self.host.catalog.has_groups() && !self.is_readable().await {
                self.invalidate_all();
            }
        }
    }

    fn is_used(&self) -> bool {
        self.host.tracker.state.lock().is_used(self.database)
    }

    /// Whether every partition answers a consistent read in time.
    async fn is_readable(&self) -> bool {
        let mut executor = Executor::new(self.host, self.database, Version::Resp2);
        let request = ArgsBuf::from_iter(["DBSIZE"]);
        timeout(CHECK_INTERVAL, executor.answer(request.as_args()))
            .await
            .is_ok_and(|answer| !answer.is_error())
    }

    fn invalidate_all(&self) {
        self.host.invalidate_database(&mut self.host.tracker.state.lock(), self.database);
    }
}

impl Drop for Follower<'_> {
    fn drop(&mut self) {
        let mut state = self.host.tracker.state.lock();
        state.followed.remove(&self.database);
        self.host.invalidate_database(&mut state, self.database);
    }
}
