//! Sends one request to an origin and enforces its limits.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue};
use reqwest::{Client, Url, redirect};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::FetchError;
use crate::fields::normalise;
use crate::freshness::Head;
use crate::gzip;
use crate::hosts::{Hosts, Private, Resolver};
use crate::request::redacted;
use crate::tls::tls;

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// The initial retry delay. It doubles after each attempt, and up to 100% random jitter is added.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The number of tracked hosts above which idle hosts are evicted.
const HOSTS_MAX: usize = 1_024;

/// The limits of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) within: Duration,
    pub(crate) max_body: usize,
    pub(crate) retries: u32,
    pub(crate) max_per_host: usize,
}

/// The deadline of a request, and the timeout from which it was computed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    pub(crate) within: Duration,
}

/// The HTTP client for all origins.
pub(crate) struct Origins {
    client: Client,
    limits: Limits,
    hosts: Mutex<HashMap<String, Arc<Semaphore>>>,
    /// The host allowlist. `None` allows all hosts.
    allowed: Option<Arc<Hosts>>,
}

impl Origins {
    pub(crate) fn new(limits: Limits, allowed: Option<Hosts>) -> Result<Self, FetchError> {
        let failed = |cause: String| FetchError::Store(format!("the HTTP client cannot start: {cause}"));
        let allowed = allowed.map(Arc::new);
        let mut client = Client::builder()
            .tls_backend_preconfigured(tls().map_err(failed)?)
            .redirect(redirect::Policy::none())
            // Another crate in the program may have enabled any of these decoders.
            .no_gzip()
            .no_brotli()
            .no_deflate()
            .no_zstd()
            .default_headers(HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("gzip"))]))
            .connect_timeout(CONNECT_WITHIN)
            .user_agent(concat!("mnemon/", env!("CARGO_PKG_VERSION")));
        if let Some(allowed) = &allowed {
            client = client.no_proxy().dns_resolver(Resolver(allowed.clone()));
        }
        let client = client.build().map_err(|cause| failed(cause.to_string()))?;
        Ok(Self { client, limits, hosts: Mutex::default(), allowed })
    }

    /// Whether a host allowlist is set.
    pub(crate) fn are_restricted(&self) -> bool {
        self.allowed.is_some()
    }

    /// Checks the URL against the allowlist.
    pub(crate) fn check(&self, url: &Url) -> Result<(), FetchError> {
        self.allowed.as_ref().map_or(Ok(()), |allowed| allowed.check(url))
    }

    /// Sends a `GET` request and retries on connection failures. Also returns how long the last attempt took.
    pub(crate) async fn get(
        &self,
        url: &Url,
        headers: &HeaderMap,
        until: Deadline,
    ) -> Result<(Head, Bytes, Duration), FetchError> {
        let late = || FetchError::TimedOut { url: redacted(url), within: until.within };
        let turn = self.host_semaphore(url);
        let _turn = timeout_at(until.at, turn.acquire()).await.map_err(|_| late())?;
        let mut wait = RETRY_AFTER;
        for left in (0..=self.limits.retries).rev() {
            let answered = timeout_at(until.at, self.ask(url, headers)).await;
            match answered.unwrap_or_else(|_| Err(late())) {
                Err(FetchError::Unreachable { .. } | FetchError::Broken { .. })
                    if left > 0 && Instant::now() + 2 * wait < until.at =>
                {
                    // Jitter keeps clients that failed together from retrying together.
                    let share = RandomState::new().hash_one(left) % 1_000;
                    sleep(wait + wait * u32::try_from(share).unwrap_or(0) / 1_000).await;
                    wait *= 2;
                }
                answer => return answer,
            }
        }
        Err(late())
    }

    async fn ask(&self, url: &Url, headers: &HeaderMap) -> Result<(Head, Bytes, Duration), FetchError> {
        let broken = |cause: reqwest::Error| {
            let (url, is_connect) = (redacted(url), cause.is_connect());
            let first = root_cause(&cause);
            let (cause, is_forbidden) = (first.to_string(), first.is::<Private>());
            if is_forbidden {
                FetchError::Forbidden { url, cause }
            } else if is_connect {
                FetchError::Unreachable { url, cause }
            } else {
                FetchError::Broken { url, cause }
            }
        };
        let sent_at = Instant::now();
        let mut response =
            self.client.get(url.clone()).headers(headers.clone()).send().await.map_err(broken)?;
        let (mut head, ()) = http::Response::new(()).into_parts();
        (head.status, head.version) = (response.status(), response.version());
        head.headers = response.headers().clone();
        normalise(&mut head.headers);
        normalise_age(&mut head.headers);
        let (limit, is_gzip) = (self.limits.max_body, gzip::is_only_coding(&head.headers));
        let received_limit = if is_gzip { gzip::encoded_limit(limit) } else { limit };
        let too_large = || FetchError::TooLarge { url: redacted(url), limit };
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(broken)? {
            if body.len() + piece.len() > received_limit {
                return Err(too_large());
            }
            body.extend_from_slice(&piece);
        }
        if is_gzip {
            let decoded = tokio::task::spawn_blocking(move || gzip::decode(&body, limit)).await;
            body = decoded
                .map_err(|_| FetchError::Stopped)?
                .map_err(|cause| FetchError::Broken { url: redacted(url), cause: cause.to_string() })?
                .ok_or_else(too_large)?;
            head.headers.remove("content-encoding");
            head.headers.remove("content-length");
        }
        Ok((head, body.into(), sent_at.elapsed()))
    }

    /// Returns the semaphore that limits concurrent requests to the URL's host.
    fn host_semaphore(&self, url: &Url) -> Arc<Semaphore> {
        let host =
            format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(0));
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        if hosts.len() >= HOSTS_MAX {
            hosts.retain(|_, turns| Arc::strong_count(turns) > 1);
        }
        hosts.entry(host).or_insert_with(|| Arc::new(Semaphore::new(self.limits.max_per_host))).clone()
    }
}

/// Reduces `Age` to its first member, or removes it if that is invalid (RFC 9111, section 5.1). The value is
/// capped at 2^31, so that adding to it cannot overflow.
fn normalise_age(headers: &mut HeaderMap) {
    let Some(value) = headers.remove("age") else { return };
    let age = value.to_str().unwrap_or_default().split(',').next().unwrap_or_default().trim();
    if !age.is_empty() && age.bytes().all(|sign| sign.is_ascii_digit()) {
        headers.insert("age", HeaderValue::from(age.parse::<u64>().unwrap_or(u64::MAX).min(1 << 31)));
    }
}

/// Returns the root cause of an error. The outer error says only that the request failed.
fn root_cause<'e>(error: &'e (dyn std::error::Error + 'static)) -> &'e (dyn std::error::Error + 'static) {
    let mut last = error;
    while let Some(cause) = last.source() {
        last = cause;
    }
    last
}
