//! Settings of a cache.

use std::sync::Arc;
use std::time::Duration;

use mnemon::{Clock, Node, SystemClock};
use reqwest::header::HeaderMap;

use crate::answer_index::AnswerIndex;
use crate::cache::{HttpCache, Inner};
use crate::drops::Drops;
use crate::error::FetchError;
use crate::flights::Flights;
use crate::freshness::{Grace, Time};
use crate::hosts::Hosts;
use crate::marks::Marks;
use crate::origin::{Limits, Origins};
use crate::request::check;
use crate::store::{AnswerStore, ProcessStore, SharedStore, StoreKind, open_table};
use crate::terms::unique;

const MIB: u64 = 1 << 20;

/// Settings of an [`HttpCache`].
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until it opens a cache"]
pub struct Builder {
    store: StoreKind,
    table: Option<String>,
    max_bytes: u64,
    limits: Limits,
    grace: Grace,
    failures: Option<Duration>,
    kept_stale: Duration,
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
            limits: Limits { within, max_body: 16 * MIB as usize, retries: 2, a_host: 16 },
            grace: Grace::default(),
            failures: None,
            kept_stale: Duration::from_secs(24 * 3_600),
            hosts: None,
            headers: HeaderMap::new(),
            time: Time(Arc::new(SystemClock)),
        }
    }
}

impl Builder {
    /// Where answers are kept; in a table of this node by default.
    pub fn store(mut self, store: StoreKind) -> Self {
        self.store = store;
        self
    }

    /// The name of their table. By default each store has its own, as [`StoreKind::table`] says.
    pub fn table(mut self, name: impl Into<String>) -> Self {
        self.table = Some(name.into());
        self
    }

    /// Most bytes that all answers take, 256 MiB by default. Counts when the table is made.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = bytes.max(1);
        self
    }

    /// How long an answer may take with all redirects and retries, 30 seconds by default.
    pub fn deadline(mut self, within: Duration) -> Self {
        self.limits.within = within;
        self
    }

    /// The longest body, 16 MiB by default, counted after it was unpacked.
    pub fn max_body(mut self, bytes: usize) -> Self {
        self.limits.max_body = bytes;
        self
    }

    /// Most requests to one host at a time, 16 by default.
    pub fn requests_a_host(mut self, requests: usize) -> Self {
        self.limits.a_host = requests.max(1);
        self
    }

    /// How often a request is made again after a connection has failed, 2 by default.
    pub fn retries(mut self, retries: u32) -> Self {
        self.limits.retries = retries;
        self
    }

    /// For how long an answer that is no longer fresh is given while it is asked for anew, if the origin says nothing of
    /// `stale-while-revalidate`. Not at all by default.
    pub fn stale_while_revalidate(mut self, time: Duration) -> Self {
        self.grace.while_revalidating = time;
        self
    }

    /// For how long an answer that is no longer fresh is given when the origin fails, if that says nothing of `stale-if-error`. Not at all by default.
    pub fn stale_if_error(mut self, time: Duration) -> Self {
        self.grace.if_error = time;
        self
    }

    /// Keeps a status other than 2xx for so long as well, so that an origin in trouble is asked less. Not kept by default, and never over an
    /// answer that is given when the origin fails.
    pub fn keep_failures(mut self, time: Duration) -> Self {
        self.failures = Some(time);
        self
    }

    /// Asks only these hosts, each a name or an IP address: for programs in which others say what is fetched. Redirects are held to it, and so
    /// is what is kept. The address of a `public` one must belong to the public internet; a `private` one may be anywhere, also on this machine.
    /// Proxies that the environment names are not used then.
    pub fn only_hosts(
        mut self,
        public: impl IntoIterator<Item = impl Into<String>>,
        private: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let public = public.into_iter().map(Into::into).collect();
        self.hosts = Some([public, private.into_iter().map(Into::into).collect()]);
        self
    }

    /// Sends these headers with every request, as `Accept-Language` or `Authorization`. An answer to `Authorization` is kept only if the origin
    /// allows it. See [`HttpCache::get_with`].
    pub fn headers(mut self, headers: HeaderMap) -> Self {
        self.headers = headers;
        self
    }

    /// By which the age of answers is reckoned, in the place of this machine's clock: for tests.
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.time = Time(Arc::new(clock));
        self
    }

    /// Opens the cache on this node.
    ///
    /// # Errors
    /// `Store` when the table cannot be made or has another shape; `BadUrl` for a host that is none; `BadHeader`.
    pub async fn open(self, node: &Node) -> Result<HttpCache, FetchError> {
        let store = self.open_store(node).await?;
        self.over(store)
    }

    /// Opens the store alone, for a program that puts its own before it.
    ///
    /// # Errors
    /// `Store` when the table cannot be made or has another shape.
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

    /// Opens the cache over a store of your own. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `Store` when the HTTP client cannot start; `BadUrl` for a host that is none; `BadHeader`.
    pub fn over(self, store: Arc<dyn AnswerStore>) -> Result<HttpCache, FetchError> {
        let Self { limits, grace, failures, kept_stale, hosts, headers, time, .. } = self;
        check(&headers)?;
        let hosts = hosts.map(|[public, private]| Hosts::new(&public, &private)).transpose()?;
        let (origins, flights) = (Origins::new(limits, hosts)?, Flights::default());
        let answer_index = AnswerIndex {
            store,
            drops: Drops::default(),
            marks: Marks::default(),
            policies: Arc::default(),
            kept_stale,
        };
        let name = unique();
        Ok(HttpCache(Arc::new(Inner {
            answer_index,
            origins,
            flights,
            limits,
            grace,
            failures,
            headers,
            time,
            name,
        })))
    }
}
