//! Cache configuration.

use std::sync::Arc;
use std::time::Duration;

use mnemon::{Clock, Node, SystemClock};
use reqwest::header::HeaderMap;

use crate::answer_index::AnswerIndex;
use crate::cache::{HttpCache, Inner};
use crate::drops::InvalidationLog;
use crate::error::FetchError;
use crate::flights::Flights;
use crate::freshness::{Grace, Time};
use crate::hosts::Hosts;
use crate::marks::Marks;
use crate::origin::{Limits, Origins};
use crate::request::check;
use crate::store::{AnswerStore, ProcessStore, SharedStore, StoreKind, open_table};
use crate::store_waits::StoreWaits;
use crate::terms::unique;

const MIB: u64 = 1 << 20;

/// Configures an [`HttpCache`].
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until it opens a cache"]
pub struct Builder {
    store: StoreKind,
    table: Option<String>,
    max_bytes: u64,
    limits: Limits,
    grace: Grace,
    failures: Option<Duration>,
    stale_retention: Duration,
    hosts: Option<[Vec<String>; 2]>,
    headers: HeaderMap,
    time: Time,
}

impl Default for Builder {
    fn default() -> Self {
        let within = Duration::from_secs(30);
        Self {
            store: StoreKind::default(),
            table: None,
            max_bytes: 256 * MIB,
            limits: Limits { within, max_body: 16 * MIB as usize, retries: 2, max_per_host: 16 },
            grace: Grace::default(),
            failures: None,
            stale_retention: Duration::from_secs(24 * 3_600),
            hosts: None,
            headers: HeaderMap::new(),
            time: Time(Arc::new(SystemClock)),
        }
    }
}

impl Builder {
    /// Sets where responses are stored. The default is a local table on this node.
    pub fn store(mut self, store: StoreKind) -> Self {
        self.store = store;
        self
    }

    /// Sets the table name. By default each kind of store uses a separate table; see [`StoreKind::table`].
    pub fn table(mut self, name: impl Into<String>) -> Self {
        self.table = Some(name.into());
        self
    }

    /// Sets the maximum total size of the stored responses. The default is 256 MiB. Applies only when the
    /// table is created.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = bytes.max(1);
        self
    }

    /// Sets the time limit for a request, including all redirects and retries. The default is 30 seconds.
    pub fn deadline(mut self, within: Duration) -> Self {
        self.limits.within = within;
        self
    }

    /// Sets the maximum size of a body after decompression. The default is 16 MiB.
    pub fn max_body(mut self, bytes: usize) -> Self {
        self.limits.max_body = bytes;
        self
    }

    /// Sets the maximum number of concurrent requests per host. The default is 16.
    pub fn requests_a_host(mut self, requests: usize) -> Self {
        self.limits.max_per_host = requests.max(1);
        self
    }

    /// Sets how many times a request is retried after a connection failure. The default is 2.
    pub fn retries(mut self, retries: u32) -> Self {
        self.limits.retries = retries;
        self
    }

    /// Sets how long a stale response is served while it is revalidated in the background. Applies if the
    /// origin sends no `stale-while-revalidate` directive. Disabled by default.
    pub fn stale_while_revalidate(mut self, time: Duration) -> Self {
        self.grace.while_revalidating = time;
        self
    }

    /// Sets how long a stale response is served when the origin fails. Applies if the origin sends no
    /// `stale-if-error` directive. Disabled by default.
    pub fn stale_if_error(mut self, time: Duration) -> Self {
        self.grace.if_error = time;
        self
    }

    /// Also caches non-2xx statuses for `time` (negative caching), to reduce the load on a failing origin.
    /// Disabled by default. A failure never replaces a response that can be served when the origin fails.
    pub fn keep_failures(mut self, time: Duration) -> Self {
        self.failures = Some(time);
        self
    }

    /// Restricts the cache to these hosts, each given as a name or an IP address. Use this if the URLs come
    /// from untrusted input.
    ///
    /// The restriction also applies to redirects and to cached responses. A `public` host must have an
    /// address on the public internet. A `private` host may have any address, including one on this machine.
    /// Proxy settings in the environment are ignored.
    pub fn only_hosts(
        mut self,
        public: impl IntoIterator<Item = impl Into<String>>,
        private: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let public = public.into_iter().map(Into::into).collect();
        self.hosts = Some([public, private.into_iter().map(Into::into).collect()]);
        self
    }

    /// Sends these headers, such as `Accept-Language` or `Authorization`, with every request. A response to a
    /// request with `Authorization` is cached only if the origin allows it. See [`HttpCache::get_with`].
    pub fn headers(mut self, headers: HeaderMap) -> Self {
        self.headers = headers;
        self
    }

    /// Replaces the system clock that is used to compute the age of responses. Intended for tests.
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.time = Time(Arc::new(clock));
        self
    }

    /// Opens the cache on this node.
    ///
    /// # Errors
    /// `Store` if the table cannot be created or has a different schema, `BadUrl` for an invalid host, and
    /// `BadHeader` for a header that the cache sets itself.
    pub async fn open(self, node: &Node) -> Result<HttpCache, FetchError> {
        let store = self.open_store(node).await?;
        self.over(store)
    }

    /// Opens only the store, so that the application can wrap it in a custom store.
    ///
    /// # Errors
    /// `Store` if the table cannot be created or has a different schema.
    pub async fn open_store(&self, node: &Node) -> Result<Arc<dyn AnswerStore>, FetchError> {
        let (kind, max_bytes) = (self.store, self.max_bytes);
        if kind == StoreKind::Process {
            return Ok(Arc::new(ProcessStore::start(node, max_bytes, self.time.clone()).await?));
        }
        let name = self.table.clone().unwrap_or_else(|| kind.table());
        let table = open_table(node, &name, kind, max_bytes).await?;
        if kind.is_shared() {
            return Ok(Arc::new(SharedStore::open(node, table, kind).await?));
        }
        Ok(Arc::new(table))
    }

    /// Opens the cache on a custom store. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `Store` if the HTTP client cannot start, `BadUrl` for an invalid host, and `BadHeader` for a header
    /// that the cache sets itself.
    pub fn over(self, store: Arc<dyn AnswerStore>) -> Result<HttpCache, FetchError> {
        let Self { limits, grace, failures, stale_retention, hosts, headers, time, .. } = self;
        check(&headers)?;
        let hosts = hosts.map(|[public, private]| Hosts::new(&public, &private)).transpose()?;
        let (origins, flights) = (Origins::new(limits, hosts)?, Flights::default());
        let answer_index = AnswerIndex {
            store,
            drops: InvalidationLog::default(),
            marks: Marks::default(),
            policies: Arc::default(),
            stale_retention,
        };
        let name = unique();
        Ok(HttpCache(Arc::new(Inner {
            answer_index,
            origins,
            flights,
            store_waits: StoreWaits::default(),
            limits,
            grace,
            failures,
            headers,
            time,
            name,
        })))
    }
}
