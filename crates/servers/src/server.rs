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
    /// retried after an error or a panic. `id` is the same in each run, so the receiver can discard duplicates.
    fn perform(
        _effect: Self::Effect,
        _id: &str,
        _shared: &Self::Shared,
    ) -> impl Future<Output = Result<(), BoxError>> + Send {
        async { Err("the server emits effects, but does not implement `Server::perform`".into()) }
    }
}
