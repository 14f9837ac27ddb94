//! Channels of other services that say what has changed, so that a cache follows the database behind its origins.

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
use crate::message::{Named, read};

/// After how much silence is asked whether the other side is still there.
const QUIET_FOR: Duration = Duration::from_secs(10);
/// How long it may take to connect, and to answer that.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Before it is connected to again; each time twice as long, up to the second.
const AGAIN_AFTER: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(5)];
/// Names that are dropped at a time.
const AT_ONCE: usize = 256;

/// A channel whose messages [name what to drop](HttpCache::forget_named).
#[derive(Clone)]
pub struct Channel {
    server: Server,
    name: String,
    /// The address without its password.
    shown: String,
}

#[derive(Clone)]
enum Server {
    #[cfg(feature = "redis")]
    Redis(redis::Address),
    #[cfg(feature = "postgres")]
    Postgres(Box<tokio_postgres::Config>),
}

/// A connection that has subscribed.
enum Messages {
    #[cfg(feature = "redis")]
    Redis(redis::Messages),
    #[cfg(feature = "postgres")]
    Postgres(postgres::Messages),
}

impl Channel {
    /// A channel of Redis (`redis://`, with TLS `rediss://`), to which messages are sent by `PUBLISH`, or of Postgres (`postgres://`, with TLS
    /// `?sslmode=require`), by `NOTIFY`.
    ///
    /// # Errors
    /// `BadUrl` for another address, or one whose client this crate was built without (features `redis` and `postgres`).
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
            _ => return Err(bad("channels are at redis:// or postgres://".to_owned())),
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
    /// `None`: the connection has ended.
    async fn next(&mut self) -> Option<String> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(messages) => messages.next().await,
            #[cfg(feature = "postgres")]
            Self::Postgres(messages) => messages.next().await,
        }
    }

    /// Asks whether the other side is still there.
    async fn ping(&mut self) -> Result<(), String> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(messages) => messages.ping().await,
            #[cfg(feature = "postgres")]
            Self::Postgres(messages) => messages.ping().await,
        }
    }
}

/// What may be shown of an address.
fn without_secrets(url: &str) -> String {
    let Ok(mut url) = Url::parse(url) else { return "the channel".to_owned() };
    // An address without a host has no password either.
    let _ = url.set_password(None);
    url.set_query(None);
    url.to_string()
}

/// A cache follows a channel until this is dropped.
#[must_use = "a cache follows a channel until this is dropped"]
pub struct Following {
    task: JoinHandle<()>,
    is_connected: watch::Receiver<bool>,
}

impl Following {
    /// Waits until the channel is heard and what was kept before is dropped. Returns at once while that is so.
    pub async fn connected(&mut self) {
        // The other end lives as long as the task, which ends with this.
        let _ = self.is_connected.wait_for(|is_connected| *is_connected).await;
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HttpCache {
    /// Drops from now on what the messages of a channel name. A lost connection is made again. What was kept before a connection was made is
    /// dropped then, because messages may have been missed; so is what an earlier run has kept.
    ///
    /// Must be called inside a tokio runtime.
    pub fn follow(&self, channel: Channel) -> Following {
        let (tell, is_connected) = watch::channel(false);
        let cache = self.clone();
        let task = tokio::spawn(async move {
            let [first, longest] = AGAIN_AFTER;
            let mut wait = first;
            loop {
                let Err(cause) = cache.hear(&channel, &tell).await;
                if tell.send_replace(false) {
                    wait = first;
                }
                tracing::warn!(channel = channel.name, server = channel.shown, %cause, "what has changed is not heard; connecting again");
                sleep(wait).await;
                wait = longest.min(wait * 2);
            }
        });
        Following { task, is_connected }
    }

    /// Follows a channel as long as its connection lasts.
    async fn hear(
        &self,
        channel: &Channel,
        tell: &watch::Sender<bool>,
    ) -> Result<std::convert::Infallible, String> {
        let late = |_| "it does not answer".to_owned();
        let mut messages = timeout(ANSWER_WITHIN, channel.connect()).await.map_err(late)??;
        self.forget_all().await.map_err(|cause| cause.to_string())?;
        tell.send_replace(true);
        tracing::info!(channel = channel.name, server = channel.shown, "subscribed to invalidations");
        loop {
            match timeout(QUIET_FOR, messages.next()).await {
                Ok(Some(message)) => {
                    let mut named: HashSet<Named> = read(&message).into_iter().collect();
                    // Those that have come already are dropped together.
                    while named.len() < AT_ONCE
                        && let Ok(Some(message)) = timeout(Duration::ZERO, messages.next()).await
                    {
                        named.extend(read(&message));
                    }
                    self.forget_together(named).await?;
                }
                Ok(None) => return Err("the connection has ended".to_owned()),
                Err(_) => timeout(ANSWER_WITHIN, messages.ping()).await.map_err(late)??,
            }
        }
    }

    async fn forget_together(&self, named: HashSet<Named>) -> Result<(), String> {
        let mut drops = JoinSet::new();
        for named in named {
            let cache = self.clone();
            drops.spawn(async move { cache.forget_one(&named).await });
        }
        while let Some(dropped) = drops.join_next().await {
            match dropped.map_err(|stopped| stopped.to_string())? {
                Err(cause @ FetchError::BadUrl { .. }) => {
                    tracing::warn!(%cause, "a message names something to drop that is none");
                }
                // It is made good with the next connection.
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
