//! A client's channel and pattern subscriptions.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_channels::Kind;

use crate::answer::Answer;
use crate::client::Client;
use crate::client::tracking::Tracking;
use crate::protocol::Args;

/// Maximum number of channel and pattern subscriptions per client.
const MAX_SUBSCRIPTIONS: usize = 100_000;

type Names = BTreeSet<Arc<[u8]>>;

/// The names that a client is subscribed to.
#[derive(Debug, Default)]
pub(super) struct Listening {
    channels: Names,
    patterns: Names,
    shards: Names,
    /// Whether the client has sent `MONITOR`.
    pub(super) is_monitor: bool,
    /// Set while `CLIENT TRACKING` is on.
    pub(super) tracking: Option<Box<Tracking>>,
    /// Whether the next replies must wait until other nodes count a changed subscription.
    has_unreported_changes: bool,
}

impl Listening {
    fn of(&mut self, kind: Kind) -> &mut Names {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shards,
        }
    }

    fn total(&self) -> usize {
        self.channels.len() + self.patterns.len() + self.shards.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shards.is_empty()
    }

    /// The count reported in confirmations of this kind. Shard channels are counted separately.
    fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Channel | Kind::Pattern => self.channels.len() + self.patterns.len(),
            Kind::Shard => self.shards.len(),
        }
    }
}

impl Client {
    /// Whether the client can add all these subscriptions without exceeding the limit.
    pub(crate) fn can_subscribe(&mut self, kind: Kind, names: Args<'_>) -> bool {
        let total = self.listening.total();
        if total.saturating_add(names.len()) <= MAX_SUBSCRIPTIONS {
            return true;
        }
        let known = self.listening.of(kind);
        let added: BTreeSet<&[u8]> = names.iter().filter(|name| !known.contains(*name)).collect();
        total.saturating_add(added.len()) <= MAX_SUBSCRIPTIONS
    }

    /// Subscribes, and returns the subscription count for the confirmation.
    pub(crate) fn listen(&mut self, kind: Kind, name: &[u8]) -> usize {
        if self.listening.of(kind).insert(name.into()) {
            self.host.channels().set_clients(&self.host);
            self.host.broker.subscribe(kind, name, &self.client_handle);
            self.report_change(kind, name);
            self.refresh_state();
        }
        self.listening.count(kind)
    }

    /// Unsubscribes, and returns the number of remaining subscriptions.
    pub(crate) fn ignore(&mut self, kind: Kind, name: &[u8]) -> usize {
        if self.listening.of(kind).remove(name) {
            self.host.broker.unsubscribe(kind, name, self.client_handle.id);
            self.report_change(kind, name);
            if kind == Kind::Channel {
                self.unfollow_channel(name);
            }
            self.refresh_state();
        }
        self.listening.count(kind)
    }

    fn report_change(&mut self, kind: Kind, name: &[u8]) {
        if let Some(relay) = self.host.channels().relay() {
            relay.subscribers_changed(kind, name);
            self.listening.has_unreported_changes = true;
        }
    }

    /// The report to await before sending replies, if subscriptions have changed since the last call. Other
    /// nodes then count a subscription by the time the client receives its confirmation.
    #[inline]
    pub(crate) fn take_subscriber_report(&mut self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        if !std::mem::take(&mut self.listening.has_unreported_changes) {
            return None;
        }
        Some(self.host.channels().relay()?.subscribers_reported())
    }

    /// The client's subscriptions of one kind, sorted by name.
    pub(crate) fn subscribed_names(&mut self, kind: Kind) -> Vec<Arc<[u8]>> {
        self.listening.of(kind).iter().cloned().collect()
    }

    /// Starts or stops sending the commands of all clients to this one.
    pub(crate) fn set_monitor(&mut self, is_monitor: bool) {
        if std::mem::replace(&mut self.listening.is_monitor, is_monitor) != is_monitor {
            self.host.monitors.set(&self.client_handle, is_monitor);
        }
    }

    /// Removes all subscriptions and discards undelivered messages.
    pub(super) fn unsubscribe_all(&mut self) {
        self.set_monitor(false);
        self.stop_tracking();
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in std::mem::take(self.listening.of(kind)) {
                self.host.broker.unsubscribe(kind, &name, self.client_handle.id);
                self.report_change(kind, &name);
            }
        }
        while self.client_handle.take_message().is_some() {}
    }

    /// Publishes the subscription counts to the client's shared handle.
    pub(super) fn publish_subscription_counts(&self) {
        let count = |names: usize| u32::try_from(names).unwrap_or(u32::MAX);
        let shown = &self.client_handle.subscribed;
        shown.channels.store(count(self.listening.channels.len()), Relaxed);
        shown.patterns.store(count(self.listening.patterns.len()), Relaxed);
        shown.shards.store(count(self.listening.shards.len()), Relaxed);
        shown.tables.store(count(self.subscriptions()), Relaxed);
    }

    /// Whether the client has channel subscriptions, so that Redis's rules for subscribers apply.
    pub(crate) fn listens(&self) -> bool {
        !self.listening.is_empty()
    }

    /// Takes the queued messages, which must be sent before an unsubscribe confirmation.
    pub(crate) fn take_messages(&self) -> Vec<Answer> {
        std::iter::from_fn(|| self.client_handle.take_message()).map(Answer::Message).collect()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.unsubscribe_all();
        self.host.client_registry.leave(self.client_handle.id);
    }
}
