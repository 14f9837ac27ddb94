//! Server-sent events that resend a response whenever it changes. The console's pages subscribe to them.
//!
//! Invariant: a subscriber learns nothing that it could not request directly. Each poll is therefore a
//! separate request with the subscriber's credentials.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{RawQuery, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, COOKIE, HOST};
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::console::ConnectionOrigin;
use crate::guard::Refused;
use crate::paths::{ResponseType, entries, router};
use crate::route::Shared;
use crate::show::decoded;
use crate::stream::{BodyChunk, Stream};

/// The interval for polling the responses.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The keepalive interval. Proxies close idle connections.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The maximum number of paths per subscriber.
const PATHS_MAX: usize = 16;
/// The maximum size of a response.
const BYTES_MAX: usize = 4 << 20;
/// The number of events buffered for a slow reader.
const EVENT_BUFFER: usize = 4;

/// `GET /api/v1/live?path=PATH&path=PATH`, with paths relative to `/api/v1/`.
pub(crate) async fn follow(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    headers: HeaderMap,
    RawQuery(query): RawQuery,
) -> Response {
    let Some(paths) = read(&query.unwrap_or_default()) else {
        let message = format!(
            "the query needs 1 to {PATHS_MAX} path= parameters, each a percent-encoded JSON endpoint relative to /api/v1/, for example path=status"
        );
        return Refused { status: StatusCode::BAD_REQUEST, error: "BADQUERY", message: message.into() }
            .into_response();
    };
    let (send, receive) = mpsc::channel(EVENT_BUFFER);
    let follower = Subscriber { shared, via, headers: Arc::new(headers), send };
    tokio::spawn(follower.run(paths));
    let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")];
    (headers, Body::new(Stream::of(receive))).into_response()
}

/// The paths in a query, or `None` if any of them cannot be followed.
fn read(query: &str) -> Option<Vec<String>> {
    let words = query.split('&').filter(|word| !word.is_empty());
    let paths: Vec<String> = words.map(|word| decoded(word.strip_prefix("path=")?)).collect::<Option<_>>()?;
    let all = entries();
    let is_shown = |path: &String| {
        let path = format!("/api/v1/{}", path.split('?').next().unwrap_or_default());
        all.iter().any(|entry| {
            let is_json = matches!(entry.answers, ResponseType::Json(_));
            is_json && entry.route.method == "GET" && matches_pattern(entry.route.path, &path)
        })
    };
    ((1..=PATHS_MAX).contains(&paths.len()) && paths.iter().all(is_shown)).then_some(paths)
}

/// Whether a path matches a pattern, in which a segment in braces matches any name.
fn matches_pattern(pattern: &str, path: &str) -> bool {
    pattern.split('/').count() == path.split('/').count()
        && pattern.split('/').zip(path.split('/')).all(|(part, name)| part.starts_with('{') || part == name)
}

/// A subscriber to some paths.
struct Subscriber {
    shared: Shared,
    via: ConnectionOrigin,
    headers: Arc<HeaderMap>,
    send: mpsc::Sender<BodyChunk>,
}

impl Subscriber {
    /// Sends each response initially and whenever it changes, until the client disconnects or the server
    /// stops.
    async fn run(self, paths: Vec<String>) {
        let mut stopped = self.shared.stopped.clone();
        let service = TowerToHyperService::new(router(self.shared.clone()).layer(Extension(self.via)));
        let mut last: Vec<Option<(u16, Bytes)>> = vec![None; paths.len()];
        let mut sent_at = Instant::now();
        // The browser's reconnection delay in milliseconds.
        let mut events = "retry: 1000\n\n".to_owned();
        loop {
            let mut is_admitted = true;
            for (path, last) in paths.iter().zip(&mut last) {
                let answer = self.ask(&service, path).await;
                is_admitted = answer.0 != 401;
                if last.as_ref() != Some(&answer) {
                    events.push_str(&event(path, &answer));
                    *last = Some(answer);
                }
                if !is_admitted {
                    break;
                }
            }
            if events.is_empty() && sent_at.elapsed() >= KEEPALIVE_INTERVAL {
                events.push_str(":\n\n");
            }
            if !events.is_empty() {
                sent_at = Instant::now();
                if self.send.send(Ok(Some(std::mem::take(&mut events).into()))).await.is_err() {
                    return;
                }
            }
            // Stop after an authentication failure. Each further poll would count as another wrong password
            // and lock the user out.
            if !is_admitted {
                break;
            }
            tokio::select! {
                () = self.send.closed() => return,
                // This fails if the server was dropped.
                _ = stopped.wait_for(|stopped| *stopped) => break,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
        // The send fails only if the client has disconnected.
        drop(self.send.send(Ok(None)).await);
    }

    /// The status and the body that the client would get now.
    async fn ask(&self, service: &TowerToHyperService<Router>, path: &str) -> (u16, Bytes) {
        let mut request = Request::get(format!("/api/v1/{path}"));
        for name in [HOST, COOKIE, AUTHORIZATION] {
            for value in self.headers.get_all(&name) {
                request = request.header(&name, value);
            }
        }
        let Ok(request) = request.body(Body::empty()) else { return (400, Bytes::new()) };
        let Ok(response) = service.call(request).await;
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), BYTES_MAX).await;
        // Report an oversized response as 413. The console then requests the path directly.
        body.map_or_else(|_| (413, Bytes::new()), |body| (status, body))
    }
}

fn event(path: &str, (status, body): &(u16, Bytes)) -> String {
    let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok();
    let body =
        std::str::from_utf8(body).ok().filter(|_| is_json).unwrap_or("null").replace(['\n', '\r'], " ");
    format!("data: {{\"path\":{},\"status\":{status},\"body\":{body}}}\n\n", serde_json::Value::from(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_endpoints_can_be_streamed() {
        let paths =
            read("path=status&path=tables%2Fa%2520b&path=tree%3Flimit%3D5%26node%3Dn2").expect("paths");
        assert_eq!(paths, ["status", "tables/a%20b", "tree?limit=5&node=n2"]);
        let many = "path=status&".repeat(PATHS_MAX + 1);
        for wrong in ["", "path=live", "path=tables/a/export", "path=leave", "path=x", "status", &many] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn an_event_is_one_line_whatever_is_in_the_answer() {
        let encoded = event("a\"b", &(200, Bytes::from_static(b"{\"c\":\n1}")));
        assert_eq!(encoded, "data: {\"path\":\"a\\\"b\",\"status\":200,\"body\":{\"c\": 1}}\n\n");
        assert!(event("a", &(502, Bytes::from_static(b"<b>"))).contains("\"body\":null"));
    }
}
