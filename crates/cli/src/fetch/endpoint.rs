//! A node's `GET /api/v1/fetch` endpoint, which offers `mnemon fetch` to any HTTP client.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use mnemon_http_cache::{
    Answer, Builder, Channel, FetchError, Following, HeaderMap, HttpCache, Source, StoreKind,
};
use mnemon_node::{Failure, Fetched, Fetcher, Fetching, Node, NotFetched};
use mnemon_resp::Host;

use crate::error::CliError;
use crate::fetch::deferred_store::DeferredStore;
use crate::fetch::node_store::NodeStore;
use crate::fetch::store_kind;

/// The fetch timeout. It is shorter than the HTTP server's own timeout, so that the client sees the real cause.
const TIMEOUT: Duration = Duration::from_secs(9);

/// Settings of the fetch endpoint, including the allowed hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct FetchHosts {
    /// Host that GET /api/v1/fetch may contact, at public internet addresses only; may be repeated [default: none].
    #[arg(long, env = "MNEMON_FETCH_HOST", value_name = "NAME", value_delimiter = ',')]
    fetch_host: Vec<String>,

    /// Host that GET /api/v1/fetch may contact at any address, including loopback and private networks; may
    /// be repeated.
    #[arg(long, env = "MNEMON_FETCH_PRIVATE_HOST", value_name = "NAME", value_delimiter = ',')]
    fetch_private_host: Vec<String>,

    /// Where fetched responses are cached [default: in db0].
    #[arg(long, env = "MNEMON_FETCH_STORE", value_name = "WHERE", value_parser = store_kind())]
    fetch_store: Option<StoreKind>,

    /// Redis (redis://HOST:PORT) or Postgres (postgres://USER@HOST/DATABASE) server that publishes cache
    /// invalidations.
    #[arg(long, env = "MNEMON_FETCH_FOLLOW", value_name = "URL", hide_env_values = true)]
    fetch_follow: Option<String>,

    /// Channel on which invalidations are published [default: http_cache].
    #[arg(long, env = "MNEMON_FETCH_CHANNEL", value_name = "NAME")]
    fetch_channel: Option<String>,
}

/// Fetches URLs on behalf of a node's HTTP clients.
pub(crate) struct Endpoint {
    cache: HttpCache,
    store: Store,
    channel: Option<Channel>,
    following: OnceLock<Following>,
}

/// Where a node caches responses.
enum Store {
    /// In the node's database db0.
    Database(Arc<OnceLock<Arc<Host>>>),
    Named(DeferredStore, Box<Builder>),
}

impl FetchHosts {
    /// Checks that these settings are compatible with the node's.
    ///
    /// # Errors
    /// `Usage`.
    pub(crate) fn check(&self, is_in_cluster: bool, has_data: bool) -> Result<(), CliError> {
        let cause = match self.fetch_store {
            Some(store) if store.needs_cluster() && !is_in_cluster => {
                format!("--fetch-store {store} requires a cluster; create or join one with --cluster ADDR")
            }
            Some(store @ StoreKind::Disc) if !has_data => {
                format!("--fetch-store {store} needs a data directory; remove --ram")
            }
            _ => return Ok(()),
        };
        Err(CliError::Usage(cause))
    }

    /// Builds the endpoint, or returns `None` if no host is allowed.
    ///
    /// # Errors
    /// `Usage` for an invalid host or channel.
    pub(crate) fn endpoint(&self) -> Result<Option<Arc<Endpoint>>, CliError> {
        if self.fetch_host.is_empty() && self.fetch_private_host.is_empty() {
            if self.fetch_follow.is_some() {
                let cause = "--fetch-follow requires an allowed host; add one with --fetch-host NAME";
                return Err(CliError::Usage(cause.to_owned()));
            }
            if self.fetch_store.is_some() {
                let cause = "--fetch-store requires an allowed host; add one with --fetch-host NAME";
                return Err(CliError::Usage(cause.to_owned()));
            }
            return Ok(None);
        }
        let name = self.fetch_channel.as_deref().unwrap_or("http_cache");
        let channel = self.fetch_follow.as_ref().map(|url| Channel::new(url, name)).transpose();
        let channel = channel.map_err(|cause| CliError::Usage(format!("--fetch-follow: {cause}")))?;
        let settings = HttpCache::builder().deadline(TIMEOUT);
        let settings = settings.only_hosts(&self.fetch_host, &self.fetch_private_host);
        let (store, cache) = match self.fetch_store {
            None => {
                let databases = Arc::default();
                let cache = settings.over(Arc::new(NodeStore::embedded(Arc::clone(&databases))));
                (Store::Database(databases), cache)
            }
            Some(kind) => {
                let (store, settings) = (DeferredStore::default(), settings.store(kind));
                let cache = settings.clone().over(Arc::new(store.clone()));
                (Store::Named(store, Box::new(settings)), cache)
            }
        };
        let cache = cache.map_err(|cause| CliError::Usage(format!("--fetch-host: {cause}")))?;
        Ok(Some(Arc::new(Endpoint { cache, store, channel, following: OnceLock::new() })))
    }
}

impl Endpoint {
    /// Starts caching responses on the node and following the invalidation channel.
    pub(crate) fn attach_to(&self, node: &Node) {
        match &self.store {
            Store::Database(databases) => {
                if let Some(host) = node.databases() {
                    // `set` cannot fail, because this method is called only once.
                    let _ = databases.set(Arc::clone(host));
                }
            }
            Store::Named(store, settings) => store.open(Builder::clone(settings), node.into()),
        }
        if let Some(channel) = &self.channel {
            self.following.get_or_init(|| self.cache.follow(channel.clone()));
        }
    }
}

impl Fetcher for Endpoint {
    fn fetch(&self, url: String, headers: HeaderMap) -> Fetching {
        let cache = self.cache.clone();
        Box::pin(async move { cache.get_with(&url, &headers).await.map(fetched).map_err(not_fetched) })
    }
}

fn fetched(answer: Answer) -> Fetched {
    let cache_status = match answer.source() {
        Source::Origin => "mnemon; fwd=miss",
        Source::Revalidated => "mnemon; fwd=stale; fwd-status=304",
        Source::Stale => "mnemon; hit; detail=stale",
        _ => "mnemon; hit",
    };
    Fetched { headers: answer.headers().clone(), cache_status, body: answer.bytes() }
}

fn not_fetched(cause: FetchError) -> NotFetched {
    let (status, error) = match &cause {
        FetchError::BadUrl { .. } => (400, "BADURL"),
        FetchError::Forbidden { .. } => (403, "NOPERM"),
        FetchError::TimedOut { .. } => (504, "TIMEOUT"),
        FetchError::Stopped | FetchError::Store(_) => (503, "ERR"),
        _ => (502, "ORIGIN"),
    };
    NotFetched { status, failure: Failure { error: error.to_owned(), message: cause.to_string() } }
}
