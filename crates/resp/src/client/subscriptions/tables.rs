//! A client's table subscriptions. Events are delivered as push messages or as channel messages.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use mnemon_channels::Kind;
use mnemon_table::{Detail, Event, Subscription, SubscriptionStart, Table, TableError};

use super::Subscriptions;
use crate::answer::Answer;
use crate::command::{channel_closed_message, event_answer, event_message, table_dropped_message};
use crate::executor::Execution;

/// The prefix of table event channels. The table name follows it.
const TABLE_CHANNEL: &[u8] = b"__mnemon__:table:";

/// The table whose events a channel carries; `None` for other channels.
pub(crate) fn table_of_channel(channel: &[u8]) -> Option<&[u8]> {
    channel.strip_prefix(TABLE_CHANNEL)
}

/// A subscription to a table.
#[derive(Debug)]
pub(super) struct TableSubscription {
    name: String,
    /// The channel that carries the table's events; `None` if they are sent as `t.event` pushes.
    channel: Option<Box<[u8]>>,
    table: Arc<Table>,
    detail: Detail,
    subscription: Subscription,
}

/// The details of a new table subscription, for the reply.
pub(crate) struct NewSubscription {
    pub(crate) name: String,
    /// Every commit after this commit clock value is reported. 0 for a remote or partitioned table, whose
    /// clocks this node does not have.
    pub(crate) clock: u64,
    /// Completes once changes from all partitions are being reported; `None` if they already are.
    pub(crate) start: Option<SubscriptionStart>,
}

impl TableSubscription {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        // Dropping the future after one poll loses no event, because `recv` is cancel safe.
        pin!(self.subscription.recv()).poll(context)
    }
}

impl Subscriptions {
    /// Subscribes to a table. Returns its name and the clock after which every commit is reported.
    /// Subscribing again without `detail` keeps the previous level of detail.
    pub(crate) fn follow(
        &mut self,
        table: Arc<Table>,
        detail: Option<Detail>,
    ) -> Result<NewSubscription, TableError> {
        let name = table.name();
        let known = self.pushed().find(|follow| follow.name == name).map(|follow| follow.detail);
        let detail = detail.or(known).unwrap_or(Detail::Simple);
        let (subscription, start) = table.subscribe_with_start(detail, None)?;
        let clock = subscription.clock();
        self.unfollow(&name);
        self.follows.push(TableSubscription {
            name: name.clone(),
            channel: None,
            table,
            detail,
            subscription,
        });
        self.publish_counts();
        Ok(NewSubscription { name, clock, start })
    }

    pub(crate) fn unfollow(&mut self, name: &str) {
        self.follows.retain(|follow| follow.channel.is_some() || follow.name != name);
        self.publish_counts();
    }

    /// Subscribes to a table's events through a channel.
    pub(crate) fn subscribe_via_channel(
        &mut self,
        channel: &[u8],
        table: Arc<Table>,
    ) -> Result<(), TableError> {
        if self.follows.iter().any(|follow| follow.channel.as_deref() == Some(channel)) {
            return Ok(());
        }
        let subscription = if let Some(starting) = &mut self.starting {
            let (subscription, start) = table.subscribe_with_start(Detail::Simple, None)?;
            starting.extend(start);
            subscription
        } else {
            // Inside `MULTI` nothing waits for the start, so the subscriber receives `lagged` then.
            table.subscribe(Detail::Simple, None)?
        };
        let (name, channel) = (table.name(), Some(channel.into()));
        self.follows.push(TableSubscription { name, channel, table, detail: Detail::Simple, subscription });
        self.publish_counts();
        Ok(())
    }

    /// Called before `SUBSCRIBE`, if its reply must wait until the events of all remote tables among its channels arrive.
    pub(crate) fn collect_starts(&mut self) {
        self.starting = Some(Vec::new());
    }

    /// Delays a reply until the subscriptions since `collect_starts` have started.
    pub(crate) fn reply_once_started(&mut self, answer: Answer) -> Execution {
        let Some(starting) = self.starting.take().filter(|starting| !starting.is_empty()) else {
            return Execution::Done(answer);
        };
        Execution::Later(Box::pin(async move {
            for start in starting {
                // The wait also ends if the table is dropped.
                drop(start.await);
            }
            answer
        }))
    }

    /// Ends a subscription made by `subscribe_via_channel`.
    pub(super) fn unfollow_channel(&mut self, channel: &[u8]) {
        self.follows.retain(|follow| follow.channel.as_deref() != Some(channel));
    }

    /// The subscriptions that do not use a channel.
    fn pushed(&self) -> impl Iterator<Item = &TableSubscription> {
        self.follows.iter().filter(|follow| follow.channel.is_none())
    }

    /// The names of the subscribed tables.
    pub(crate) fn followed(&self) -> Vec<String> {
        self.pushed().map(|follow| follow.name.clone()).collect()
    }

    /// The number of table subscriptions, excluding those through a channel.
    pub(crate) fn followed_count(&self) -> usize {
        self.pushed().count()
    }

    /// Polls for the next event of any table.
    pub(crate) fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Answer> {
        for place in 0..self.follows.len() {
            let Some(follow) = self.follows.get_mut(place) else { break };
            match follow.poll(context) {
                Poll::Ready(Some(event)) => {
                    return Poll::Ready(match &follow.channel {
                        Some(channel) => event_message(&follow.table, channel, &event),
                        None => event_answer(&follow.table, &follow.name, follow.detail, &event),
                    });
                }
                Poll::Ready(None) => {
                    let gone = self.follows.remove(place);
                    self.publish_counts();
                    return Poll::Ready(match gone.channel {
                        Some(channel) => {
                            let left = self.ignore(Kind::Channel, &channel);
                            channel_closed_message(&channel, left)
                        }
                        None => table_dropped_message(gone.name, self.followed_count()),
                    });
                }
                Poll::Pending => {}
            }
        }
        Poll::Pending
    }
}
