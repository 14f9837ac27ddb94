//! A client's subscriptions to channels, patterns and tables.

pub(super) mod tables;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_channels::Kind;
use mnemon_table::SubscriptionStart;

use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::host::Host;
use crate::protocol::Args;
use tables::TableSubscription;

/// Maximum number of channel and pattern subscriptions per client.
const MAX_SUBSCRIPTIONS: usize = 100_000;

type Names = BTreeSet<Arc<[u8]>>;

/// The sources of a client's push messages.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    host: Arc<Host>,
    handle: Arc<ClientHandle>,
    channels: Names,
    patterns: Names,
    shards: Names,
    follows: Vec<TableSubscription>,
    /// The subscriptions that must start before `SUBSCRIBE` replies. `None` unless that command is running.
    starting: Option<Vec<SubscriptionStart>>,
    /// Whether the client has sent `MONITOR`.
    is_monitor: bool,
    /// Whether the next replies must wait until other nodes count a changed subscription.
    has_unreported_changes: bool,
}

impl Subscriptions {
    pub(super) fn new(host: Arc<Host>, handle: Arc<ClientHandle>) -> Self {
        Self {
            host,
            handle,
            channels: Names::new(),
            patterns: Names::new(),
            shards: Names::new(),
            follows: Vec::new(),
            starting: None,
            is_monitor: false,
            has_unreported_changes: false,
        }
    }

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
        self.follows.is_empty() && !self.has_channels()
    }

    /// Whether anything may be pushed to the client.
    #[inline]
    pub(crate) fn has_pushes(&self) -> bool {
        !self.is_empty() || self.is_monitor
    }

    /// The count reported in confirmations of this kind. Shard channels are counted separately.
    fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Channel | Kind::Pattern => self.channels.len() + self.patterns.len(),
            Kind::Shard => self.shards.len(),
        }
    }

    /// Whether the client can add all these subscriptions without exceeding the limit.
    pub(crate) fn can_subscribe(&mut self, kind: Kind, names: Args<'_>) -> bool {
        let total = self.total();
        if total.saturating_add(names.len()) <= MAX_SUBSCRIPTIONS {
            return true;
        }
        let known = self.of(kind);
        let added: BTreeSet<&[u8]> = names.iter().filter(|name| !known.contains(*name)).collect();
        total.saturating_add(added.len()) <= MAX_SUBSCRIPTIONS
    }

    /// Subscribes, and returns the subscription count for the confirmation.
    pub(crate) fn listen(&mut self, kind: Kind, name: &[u8]) -> usize {
        if self.of(kind).insert(name.into()) {
            self.host.channels().set_clients(&self.host);
            self.host.broker.subscribe(kind, name, &self.handle);
            self.report_change(kind, name);
            self.publish_counts();
        }
        self.count(kind)
    }

    /// Unsubscribes, and returns the number of remaining subscriptions.
    pub(crate) fn ignore(&mut self, kind: Kind, name: &[u8]) -> usize {
        if self.of(kind).remove(name) {
            self.host.broker.unsubscribe(kind, name, self.handle.id);
            self.report_change(kind, name);
            if kind == Kind::Channel {
                self.unfollow_channel(name);
            }
            self.publish_counts();
        }
        self.count(kind)
    }

    fn report_change(&mut self, kind: Kind, name: &[u8]) {
        if let Some(relay) = self.host.channels().relay() {
            relay.subscribers_changed(kind, name);
            self.has_unreported_changes = true;
        }
    }

    /// The report to await before sending replies, if subscriptions have changed since the last call. Other
    /// nodes then count a subscription by the time the client receives its confirmation.
    #[inline]
    pub(crate) fn take_subscriber_report(&mut self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        if !std::mem::take(&mut self.has_unreported_changes) {
            return None;
        }
        Some(self.host.channels().relay()?.subscribers_reported())
    }

    /// The client's subscriptions of one kind, sorted by name.
    pub(crate) fn subscribed_names(&mut self, kind: Kind) -> Vec<Arc<[u8]>> {
        self.of(kind).iter().cloned().collect()
    }

    /// Starts or stops sending the commands of all clients to this one.
    pub(crate) fn set_monitor(&mut self, is_monitor: bool) {
        if std::mem::replace(&mut self.is_monitor, is_monitor) != is_monitor {
            self.host.monitors.set(&self.handle, is_monitor);
        }
    }

    /// Removes all subscriptions and discards undelivered messages.
    pub(super) fn clear(&mut self) {
        self.follows.clear();
        self.set_monitor(false);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in std::mem::take(self.of(kind)) {
                self.host.broker.unsubscribe(kind, &name, self.handle.id);
                self.report_change(kind, &name);
            }
        }
        while self.handle.take_message().is_some() {}
        self.publish_counts();
    }

    /// Publishes the subscription counts to the client's shared handle.
    fn publish_counts(&self) {
        let count = |names: usize| u32::try_from(names).unwrap_or(u32::MAX);
        let shown = &self.handle.subscribed;
        shown.channels.store(count(self.channels.len()), Relaxed);
        shown.patterns.store(count(self.patterns.len()), Relaxed);
        shown.shards.store(count(self.shards.len()), Relaxed);
        shown.tables.store(count(self.followed_count()), Relaxed);
    }

    /// Whether the client has channel subscriptions, so that Redis's rules for subscribers apply.
    pub(super) fn has_channels(&self) -> bool {
        self.total() > 0
    }

    /// Takes the queued messages, which must be sent before an unsubscribe confirmation.
    pub(crate) fn take_messages(&self) -> Vec<Answer> {
        std::iter::from_fn(|| self.handle.take_message()).map(Answer::Message).collect()
    }
}
