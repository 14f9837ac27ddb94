//! Invalidation channels: a Redis or Postgres server publishes messages that name the cache entries to
//! invalidate.

#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "redis")]
mod redis;

use std::collections::HashSet;
use std::time::Duration;

use reqwest::Url;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::cache::HttpCache;
use crate::error::FetchError;
use crate::message::{InvalidationTarget, read};

/// The idle time after which the server is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout for connecting and for a ping.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The initial and the maximum reconnection delay. The delay doubles after each attempt.
const RECONNECT_DELAYS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(5)];
/// The batch size for invalidations.
const BATCH_SIZE: usize = 256;

/// A channel whose messages [name the entries to invalidate](HttpCache::forget_named).
#[derive(Clone)]
pub struct Channel {
    server: Server,
    name: String,
    /// The URL without its password.
    shown: String,
}

#[derive(Clone)]
enum Server {
    #[cfg(feature = "redis")]
    Redis(redis::Address),
    #[cfg(feature = "postgres")]
    Postgres(Box<postgres::Settings>),
}

/// A subscribed connection.
enum Messages {
    #[cfg(feature = "redis")]
    Redis(redis::Messages),
    #[cfg(feature = "postgres")]
    Postgres(postgres::Messages),
}

impl Channel {
    /// Describes a Redis or Postgres channel.
    ///
    /// For Redis, use `redis://` (`rediss://` for TLS) and send messages with `PUBLISH`. For Postgres, use
    /// `postgres://` (add `?sslmode=require` for TLS) and send messages with `NOTIFY`. The cache listens on a
    /// Postgres channel under both `name` and its lower-case form, because `NOTIFY` folds unquoted names.
    ///
    /// # Errors
    /// `BadUrl` for any other URL, or if this crate was built without the matching feature (`redis` or
    /// `postgres`). Also `BadUrl` if a Postgres URL has `sslrootcert=FILE` and no certificate can be read
    /// from that file.
    pub fn new(url: &str, name: &str) -> Result<Self, FetchError> {
        let shown = without_secrets(url);
        let bad = |cause: String| FetchError::BadUrl { url: shown.clone(), cause };
        let server = match url.split_once("://").map(|(scheme, _)| scheme) {
            #[cfg(feature = "redis")]
            Some("redis" | "rediss" | "valkey" | "valkeys" | "redis+unix" | "valkey+unix") => {
                Server::Redis(redis::Address::read(url).map_err(bad)?)
            }
            #[cfg(feature = "postgres")]
            Some("postgres" | "postgresql") => {
                Server::Postgres(Box::new(postgres::settings(url).map_err(bad)?))
            }
            _ => return Err(bad("a channel URL must begin with redis:// or postgres://".to_owned())),
        };
        Ok(Self { server, name: name.to_owned(), shown })
    }

    async fn connect(&self) -> Result<Messages, String> {
        match &self.server {
            #[cfg(feature = "redis")]
            Server::Redis(address) => Ok(Messages::Redis(redis::Messages::of(address, &self.name).await?)),
            #[cfg(feature = "postgres")]
            Server::Postgres(settings) => {
                Ok(Messages::Postgres(postgres::Messages::of(settings, &self.name).await?))
            }
        }
    }
}

impl Messages {
    /// Returns `None` when the connection is closed.
    async fn next(&mut self) -> Option<String> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(messages) => messages.next().await,
            #[cfg(feature = "postgres")]
            Self::Postgres(messages) => messages.next().await,
        }
    }

    /// Checks that the server is still reachable.
    async fn ping(&mut self) -> Result<(), String> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(messages) => messages.ping().await,
            #[cfg(feature = "postgres")]
            Self::Postgres(messages) => messages.ping().await,
        }
    }
}

/// Removes the password and the query from a URL so that it can be displayed.
fn without_secrets(url: &str) -> String {
    let Ok(mut url) = Url::parse(url) else { return "the channel".to_owned() };
    // This fails only for a URL without a host, which cannot have a password.
    let _ = url.set_password(None);
    url.set_query(None);
    url.to_string()
}

/// A subscription handle. The cache follows the channel until the handle is dropped.
#[must_use = "a cache follows a channel until this is dropped"]
pub struct Following {
    task: JoinHandle<()>,
    is_connected: watch::Receiver<bool>,
}

impl Following {
    /// Waits until the subscription is active and the earlier entries have been invalidated. Returns
    /// immediately if that is already the case.
    pub async fn connected(&mut self) {
        // The sender lives as long as the task, which runs until `self` is dropped.
        let _ = self.is_connected.wait_for(|is_connected| *is_connected).await;
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HttpCache {
    /// Subscribes to a channel and invalidates the entries that its messages name. Reconnects if the
    /// connection is lost.
    ///
    /// The whole cache is invalidated each time a connection is established, because messages may have been
    /// missed. This includes entries stored by an earlier run of the program.
    ///
    /// Must be called inside a tokio runtime.
    pub fn follow(&self, channel: Channel) -> Following {
        let (connected_sender, is_connected) = watch::channel(false);
        let cache = self.clone();
        let task = tokio::spawn(async move {
            let [first, longest] = RECONNECT_DELAYS;
            let mut wait = first;
            loop {
                let Err(cause) = cache.process_messages(&channel, &connected_sender).await;
                if connected_sender.send_replace(false) {
                    wait = first;
                }
                tracing::warn!(channel = channel.name, server = channel.shown, %cause, "not receiving invalidations; reconnecting");
                sleep(wait).await;
                wait = longest.min(wait * 2);
            }
        });
        Following { task, is_connected }
    }

    /// Processes a channel's messages until the connection fails.
    async fn process_messages(
        &self,
        channel: &Channel,
        connected_sender: &watch::Sender<bool>,
    ) -> Result<std::convert::Infallible, String> {
        let late = |_| "the server is not responding".to_owned();
        let mut messages = timeout(RESPONSE_TIMEOUT, channel.connect()).await.map_err(late)??;
        self.forget_all().await.map_err(|cause| cause.to_string())?;
        connected_sender.send_replace(true);
        tracing::info!(channel = channel.name, server = channel.shown, "subscribed to invalidations");
        loop {
            match timeout(PING_INTERVAL, messages.next()).await {
                Ok(Some(message)) => {
                    let mut named: HashSet<InvalidationTarget> = read(&message).into_iter().collect();
                    // Batch the messages that have already arrived.
                    while named.len() < BATCH_SIZE
                        && let Ok(Some(message)) = timeout(Duration::ZERO, messages.next()).await
                    {
                        named.extend(read(&message));
                    }
                    self.invalidate_batch(named).await?;
                }
                Ok(None) => return Err("the connection has closed".to_owned()),
                Err(_) => timeout(RESPONSE_TIMEOUT, messages.ping()).await.map_err(late)??,
            }
        }
    }

    async fn invalidate_batch(&self, named: HashSet<InvalidationTarget>) -> Result<(), String> {
        let mut drops = JoinSet::new();
        for named in named {
            let cache = self.clone();
            drops.spawn(async move { cache.invalidate_target(&named).await });
        }
        while let Some(dropped) = drops.join_next().await {
            match dropped.map_err(|stopped| stopped.to_string())? {
                Err(cause @ FetchError::BadUrl { .. }) => {
                    tracing::warn!(%cause, "an invalidation message has an invalid URL");
                }
                // Reconnecting clears the cache, which covers the failed invalidation.
                dropped => dropped.map_err(|cause| cause.to_string())?,
            }
        }
        Ok(())
    }
}

#[cfg(all(test, feature = "postgres", feature = "redis"))]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_a_channel_is_refused_without_its_password() {
        for url in ["redis://u:secret@h:6379/0", "rediss://h", "postgres://u:secret@h/db?sslmode=verify-full"]
        {
            assert!(Channel::new(url, "c").is_ok(), "{url}");
        }
        for url in
            ["mysql://u:secret@h/db", "redis://u:secret@h/x", "postgres://u:secret@h/db?port=secret", ""]
        {
            let refused = Channel::new(url, "c").err().unwrap().to_string();
            assert!(!refused.contains("secret"), "{refused}");
        }
    }
}
