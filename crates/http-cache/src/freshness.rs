//! Freshness: how long a response may be used, according to its headers.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http_cache_semantics::{AfterResponse, BeforeRequest, CacheOptions, CachePolicy};
use mnemon::Clock;
use reqwest::header::{HeaderMap, HeaderValue};

use crate::answer_index::CacheEntry;
use crate::date;

/// A request in the form that the cache policy takes.
pub(crate) type Request = http::Request<()>;
/// The status and headers of a response.
pub(crate) type Head = http::response::Parts;

/// The upper bound on the freshness lifetime that an origin can set.
pub(crate) const MAX_FRESHNESS: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Fields that describe the stored body, which a 304 does not update (RFC 9111, section 3.2).
const BODY_FIELDS: [&str; 4] = ["content-encoding", "content-length", "content-range", "transfer-encoding"];

/// The assumed maximum clock skew between nodes. An entry dated further in the future means that a clock was
/// set back.
const MAX_CLOCK_SKEW_MS: u64 = 10_000;

pub(crate) fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn time_at(ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
}

/// A clock.
#[derive(Clone)]
pub(crate) struct Time(pub(crate) Arc<dyn Clock>);

impl Time {
    pub(crate) fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    pub(crate) fn now(&self) -> SystemTime {
        time_at(self.now_ms())
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Time({})", self.now_ms())
    }
}

/// How long a response may be served after it becomes stale.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Grace {
    pub(crate) while_revalidating: Duration,
    pub(crate) if_error: Duration,
}

impl Grace {
    /// Reads the `stale-while-revalidate` and `stale-if-error` periods from `Cache-Control`, falling back to
    /// `default`.
    pub(crate) fn of(headers: &HeaderMap, default: Self) -> Self {
        let mut grace = default;
        let lines = headers.get_all("cache-control").iter().filter_map(|line| line.to_str().ok());
        for directive in lines.flat_map(|line| line.split(',')).map(str::trim) {
            let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
            let seconds = value.trim_matches('"').parse().map(Duration::from_secs).ok();
            match (name.to_ascii_lowercase().as_str(), seconds) {
                ("must-revalidate" | "proxy-revalidate" | "no-cache", _) => return Self::default(),
                ("stale-while-revalidate", Some(time)) => grace.while_revalidating = time,
                ("stale-if-error", Some(time)) => grace.if_error = time,
                _ => {}
            }
        }
        grace
    }
}

/// Whether an entry can be served without revalidation for a request with these headers. This fast path
/// avoids decoding the entry's policy, and returns `true` only if the policy would also allow it.
pub(crate) fn is_fresh(found: &CacheEntry, headers: &HeaderMap, now_ms: u64) -> bool {
    now_ms < found.kept.fresh_until_ms
        && !is_dated_in_future(found, now_ms)
        && (headers.is_empty() || !headers.contains_key("cache-control") && !headers.contains_key("pragma"))
}

/// Whether the entry is dated in the future. Its age is then unknown, so it must be revalidated.
fn is_dated_in_future(found: &CacheEntry, now_ms: u64) -> bool {
    found.terms.at_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS)
}

/// Whether an entry can be served as it is or needs revalidation.
pub(crate) enum Usable {
    Fresh,
    /// The entry must be revalidated with these request headers.
    Stale {
        headers: HeaderMap,
        matches: bool,
    },
}

/// Evaluates an entry's policy for the request that selected it.
pub(crate) fn usable(policy: &CachePolicy, found: &CacheEntry, request: &Request, now_ms: u64) -> Usable {
    let asked = is_dated_in_future(found, now_ms).then(|| with_cache_control(request, "no-cache"));
    match policy.before_request(asked.as_ref().unwrap_or(request), time_at(now_ms)) {
        BeforeRequest::Fresh(_) => Usable::Fresh,
        BeforeRequest::Stale { request, matches } => Usable::Stale { headers: request.headers, matches },
    }
}

/// Returns the head of a stale response, or `None` if the response must not be served stale.
pub(crate) fn stale_head(policy: &CachePolicy, request: &Request, now: SystemTime) -> Option<Head> {
    match policy.before_request(&with_cache_control(request, "max-stale"), now) {
        BeforeRequest::Fresh(head) => Some(with_all_cookies(head, policy)),
        BeforeRequest::Stale { .. } => None,
    }
}

/// Restores all `Set-Cookie` lines in a head that `http-cache-semantics` built from `policy`. That library
/// returns only the last line, so the others are read from the serialised policy.
fn with_all_cookies(mut head: Head, policy: &CachePolicy) -> Head {
    if head.headers.contains_key("set-cookie")
        && let Ok(stored) = serde_json::to_value(policy)
        && let Some(lines) = stored["res"]["set-cookie"].as_array()
    {
        head.headers.remove("set-cookie");
        for line in lines.iter().filter_map(|line| HeaderValue::from_str(line.as_str()?).ok()) {
            head.headers.append("set-cookie", line);
        }
    }
    head
}

fn with_cache_control(request: &Request, directive: &'static str) -> Request {
    let mut request = request.clone();
    request.headers_mut().insert("cache-control", HeaderValue::from_static(directive));
    request
}

/// If a 304 response has neither `ETag` nor `Last-Modified`, copies them from the request's conditional
/// headers. Many origins omit them.
pub(crate) fn add_missing_validators(head: &mut Head, asked: &HeaderMap) {
    let is_named = head.headers.contains_key("etag") || head.headers.contains_key("last-modified");
    if head.status != http::StatusCode::NOT_MODIFIED || is_named {
        return;
    }
    for (condition, name) in [("if-none-match", "etag"), ("if-modified-since", "last-modified")] {
        if let Some(value) = asked.get(condition) {
            head.headers.insert(name, value.clone());
        }
    }
}

/// Computes the policy and the head for a new response. The flag is `true` if the origin confirmed that the
/// stored body is still valid. `delay` is how long the request took.
pub(crate) fn renewed(
    old: Option<&CachePolicy>,
    request: &Request,
    head: &Head,
    now: SystemTime,
    delay: Duration,
) -> (CachePolicy, Head, bool) {
    let now_seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut head = head.clone();
    date::normalise(&mut head.headers, now_seconds);
    let age = initial_age_seconds(&head.headers, now_seconds, delay);
    let updated = old.and_then(|old| updated_head(old, request, &head, now));
    let is_unchanged = updated.is_some();
    let mut stored = updated.unwrap_or_else(|| head.clone());
    // `http-cache-semantics` takes the initial age from this field alone.
    stored.headers.insert("age", HeaderValue::from(age));
    let policy = new_policy(request, &stored, now);
    (policy, if is_unchanged { stored } else { head }, is_unchanged)
}

/// The age of a response on receipt (RFC 9111, section 4.2.3).
fn initial_age_seconds(headers: &HeaderMap, now_seconds: u64, delay: Duration) -> u64 {
    let apparent =
        headers.get("date").and_then(date::parse).map_or(0, |date| now_seconds.saturating_sub(date));
    let reported = headers.get("age").and_then(|age| age.to_str().ok()?.parse::<u64>().ok()).unwrap_or(0);
    apparent.max(reported.saturating_add(delay.as_secs()))
}

/// The age at which a response becomes stale.
pub(crate) fn lifetime(request: &Request, head: &Head, now: SystemTime) -> Duration {
    let mut head = head.clone();
    head.headers.remove("age");
    new_policy(request, &head, now).time_to_live(now)
}

fn new_policy(request: &Request, head: &Head, now: SystemTime) -> CachePolicy {
    let options = CacheOptions { shared: true, ..CacheOptions::default() };
    let policy = CachePolicy::new_options(request, head, now, options);
    with_proxy_revalidate(&policy, head).unwrap_or(policy)
}

/// Makes `proxy-revalidate` act as `must-revalidate` (RFC 9111, section 5.2.2.8), because
/// `http-cache-semantics` treats it as `no-cache`. Returns `None` if the policy must stay as it is.
fn with_proxy_revalidate(policy: &CachePolicy, head: &Head) -> Option<CachePolicy> {
    let has_directive = head.headers.get("cache-control")?.to_str().ok()?.contains("proxy-revalidate");
    // The change must not make a private response reusable: serialisation omits cookies that are not ASCII,
    // and `must-revalidate` allows storing the response to an authorised request.
    let loses_cookie = head.headers.get_all("set-cookie").iter().any(|line| line.to_str().is_err());
    if !has_directive || loses_cookie || !policy.is_storable() {
        return None;
    }
    let mut stored = serde_json::to_value(policy).ok()?;
    let directives = stored.get_mut("res_cc")?.as_object_mut()?;
    let argument = directives.remove("proxy-revalidate")?;
    directives.insert("must-revalidate".to_owned(), argument);
    serde_json::from_value(stored).ok()
}

/// Returns the stored head updated with the fields of `response`, or `None` if `response` is not a 304 that
/// validates the stored entry.
fn updated_head(old: &CachePolicy, request: &Request, response: &Head, now: SystemTime) -> Option<Head> {
    let AfterResponse::NotModified(_, head) = old.after_response(request, response, now) else { return None };
    let mut head = with_all_cookies(head, old);
    // `http-cache-semantics` ignores fields that the stored response lacks, such as a new `Cache-Control`, so
    // copy them here.
    let mut fields = response.headers.clone();
    for name in BODY_FIELDS {
        fields.remove(name);
    }
    head.headers.extend(fields);
    Some(head)
}
