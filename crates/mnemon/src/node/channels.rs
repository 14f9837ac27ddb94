//! Publish and subscribe, on the same channels as Redis clients.

use mnemon_channels::{Kind, Subscriber};

use super::Node;

impl Node {
    /// Sends a message to the subscribers of a channel on all nodes, including Redis clients, and returns their
    /// number. It never waits. Messages are not stored, so subscribers on an unreachable node miss them.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = mnemon::Node::builder().start().await?;
    /// let mut news = node.subscribe("news").await;
    /// assert_eq!(node.publish("news", "hello"), 1);
    /// let message = news.recv().await.ok_or("the node has stopped")??;
    /// assert_eq!(message.payload(), b"hello");
    /// # Ok(()) }
    /// ```
    pub fn publish(&self, channel: impl AsRef<[u8]>, payload: impl AsRef<[u8]>) -> usize {
        self.0.channels.publish(Kind::Channel, channel.as_ref(), payload.as_ref())
    }

    /// Subscribes to a channel. For the changes of a table, use [`Table::subscribe`](crate::Table::subscribe).
    pub async fn subscribe(&self, channel: impl AsRef<[u8]>) -> Subscriber {
        self.0.channels.subscribe(Kind::Channel, channel.as_ref()).await
    }

    /// Subscribes to all channels that match a glob pattern, such as `orders.*`.
    #[doc(alias = "psubscribe")]
    pub async fn subscribe_pattern(&self, pattern: impl AsRef<[u8]>) -> Subscriber {
        self.0.channels.subscribe(Kind::Pattern, pattern.as_ref()).await
    }
}
