//! The callbacks of a durable server.

use mnemon::TypedRecord;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{BoxError, Context};

/// The state and behaviour of the server for one key. The state is a record, whose first field is that key.
pub trait Server:
    TypedRecord<Key: Serialize + DeserializeOwned + Send + Sync>
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// The type of calls, sent messages and timers. Use an enum for several kinds.
    type Message: Serialize + DeserializeOwned + Send;
    /// The reply to a call. The reply to a sent message or a timer is discarded.
    type Reply: Serialize + DeserializeOwned + Send;
    /// The type of [external effects](Context::emit), or `()`.
    type Effect: Serialize + DeserializeOwned + Send;
    /// The resources that all servers on a node share, such as other tables and other servers.
    type Shared: Send + Sync + 'static;

    /// The fields that earlier releases had in messages or effects, and that may be ignored. A message, timer or effect with
    /// any other field that its type lacks waits for a release that has the field.
    ///
    /// `"coupon"` matches a field of that name anywhere, and `"Buy.coupon"` only in the variant or field `Buy`.
    const RETIRED_FIELDS: &'static [&'static str] = &[];

    /// The state of a key that has no record. It is stored only once a message has changed it.
    fn new(key: Self::Key) -> Self;

    /// Handles a message in a transaction. It may run more than once for one message, so it must change the outside
    /// world only through `self` and `context`.
    ///
    /// An error or a panic discards all changes. A call then fails, and a sent message or a timer is retried. Use the
    /// reply for expected refusals, such as an item that is sold out.
    fn handle(
        &mut self,
        message: Self::Message,
        context: &Context<Self>,
    ) -> impl Future<Output = Result<Self::Reply, BoxError>> + Send;

    /// Performs an effect after the commit that [emitted](Context::emit) it. It runs at least once, on any node, and is
    /// retried after a panic, or an error that is not [`Permanent`](crate::Permanent). `id` follows from the message that has
    /// emitted it, and is the same in each run and after a restore, so the receiver can discard duplicates.
    fn perform(
        _effect: Self::Effect,
        _id: &str,
        _shared: &Self::Shared,
    ) -> impl Future<Output = Result<(), BoxError>> + Send {
        async { Err("the server emits effects, but does not implement `Server::perform`".into()) }
    }

    /// Replaces [`perform`](Self::perform) for effects that have a result. The server then handles the returned message once.
    fn perform_and_report(
        effect: Self::Effect,
        id: &str,
        shared: &Self::Shared,
    ) -> impl Future<Output = Result<Option<Self::Message>, BoxError>> + Send {
        async move { Self::perform(effect, id, shared).await.map(|()| None) }
    }

    /// Returns the message by which the server learns that the last attempt of an effect has failed. Without one, the effect
    /// becomes a dead letter.
    fn report_failure(_effect: Self::Effect, _error: &str) -> Option<Self::Message> {
        None
    }
}
