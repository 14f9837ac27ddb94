//! Caches responses in the database db0 of a running node.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use mnemon_http_cache::{AnswerStore, CLAIM_TIME, Claim, FetchError, Kept, StoreFuture};
use mnemon_resp::Host;
use mnemon_resp::protocol::Reply;
use serde::{Deserialize, Serialize};

use crate::client::{Client, Server, Words};
use crate::error::CliError;

/// Precedes the URL in the key of a response.
const PREFIX: &str = "http:";
/// The prefixes of all response keys. Other keys that start with `http:` belong to users of the database.
const RESPONSE_PREFIXES: [&[u8]; 2] = [b"http:http://", b"http:https://"];
/// A `SCAN` pattern that matches all response keys and few others.
const RESPONSE_PATTERN: &[u8] = b"http:http*://*";
/// The key prefix of the entries that record tag invalidations. It cannot collide with a response key, because
/// every cached URL has a host.
const TAGS: &str = "http:http://?tag=";
/// The prefix of the keys that mark a request as in flight.
const CLAIMS: &str = "http-request:";

/// The metadata stored before the body.
#[derive(Serialize, Deserialize)]
struct Head {
    policy: String,
    status: u16,
    fresh_until_ms: u64,
}

/// The node that stores the responses.
pub(crate) enum NodeStore {
    /// A remote node.
    Other(Connection),
    /// The node in this process, once it has started.
    This(Arc<OnceLock<Arc<Host>>>),
}

/// A shared connection. `None` means that it was lost, and the next request reconnects.
pub(crate) struct Connection {
    server: Server,
    client: Arc<Mutex<Option<Client>>>,
}

impl NodeStore {
    pub(crate) fn embedded(databases: Arc<OnceLock<Arc<Host>>>) -> Self {
        Self::This(databases)
    }

    fn ask(&self, words: Words) -> StoreFuture<'static, Reply> {
        let host = match self {
            Self::Other(connection) => return connection.ask(words),
            Self::This(databases) => databases.get().cloned(),
        };
        Box::pin(async move {
            let starting = || FetchError::Store("the node is starting".to_owned());
            checked(host.ok_or_else(starting)?.run_for_operator(0, &words).await)
        })
    }
}

fn checked(reply: Reply) -> Result<Reply, FetchError> {
    match reply {
        Reply::Error(refused) => Err(FetchError::Store(refused.to_string())),
        reply => Ok(reply),
    }
}

impl Connection {
    /// # Errors
    /// `UnreachableResp`, `Lost`; `NoStore` without the right password.
    pub(crate) fn open(server: Server) -> Result<Self, CliError> {
        let mut client = Client::connect(&server).map_err(|error| match error {
            CliError::Refused(cause) => CliError::NoStore(cause),
            other => other,
        })?;
        let url = &server.connect;
        let reply = client.ask(&["PING"]).map_err(|cause| CliError::Lost { url: url.clone(), cause })?;
        if matches!(reply, Reply::Error(text) if text.starts_with("NOAUTH")) {
            return Err(CliError::NoStore(format!(
                "{url} needs a password; pass --password or set MNEMON_PASSWORD"
            )));
        }
        Ok(Self { server, client: Arc::new(Mutex::new(Some(client))) })
    }

    pub(crate) fn ask(&self, words: Words) -> StoreFuture<'static, Reply> {
        let (server, client) = (self.server.clone(), self.client.clone());
        let ask = move || {
            let failed = |cause: String| FetchError::Store(cause);
            let mut client = client.lock().unwrap_or_else(PoisonError::into_inner);
            let mut open = match client.take() {
                Some(open) => open,
                None => Client::connect(&server).map_err(|cause| failed(cause.to_string()))?,
            };
            let reply = open.ask(&words).map_err(|cause| failed(cause.to_string()))?;
            *client = Some(open);
            checked(reply)
        };
        Box::pin(async move {
            let asked = tokio::task::spawn_blocking(ask).await;
            asked.unwrap_or_else(|stopped| Err(FetchError::Store(stopped.to_string())))
        })
    }
}

/// The database key of a URL's cached response or, for `tag:NAME`, of the entry that records the tag's
/// invalidation.
fn key(url: &str) -> Vec<u8> {
    match url.strip_prefix("tag:") {
        Some(tag) => format!("{TAGS}{tag}").into_bytes(),
        None => format!("{PREFIX}{url}").into_bytes(),
    }
}

fn is_cache_key(key: &[u8]) -> bool {
    RESPONSE_PREFIXES.iter().any(|beginning| key.starts_with(beginning))
}

impl AnswerStore for NodeStore {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        Box::pin(async move {
            let Reply::Bulk(bytes) = self.ask(vec![b"GET".to_vec(), key(url)]).await? else {
                return Ok(None);
            };
            let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
            // A value written by another program is treated as a miss.
            let Ok(Head { policy, status, fresh_until_ms }) = serde_json::from_slice(&bytes[..end]) else {
                return Ok(None);
            };
            let (url, policy, body) = (url.to_owned(), policy.into(), Bytes::from(bytes).slice(end + 1..));
            Ok(Some(Kept { url, policy, status, fresh_until_ms, body }))
        })
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        let Kept { url, policy, status, fresh_until_ms, body } = kept;
        let policy = String::from_utf8_lossy(policy).into_owned();
        let head = Head { policy, status: *status, fresh_until_ms: *fresh_until_ms };
        let mut value = serde_json::to_vec(&head).unwrap_or_default();
        value.push(b'\n');
        value.extend_from_slice(body);
        let ttl_ms = ttl.as_millis().max(1).to_string().into_bytes();
        let asked = self.ask(vec![b"SET".to_vec(), key(url), value, b"PX".to_vec(), ttl_ms]);
        Box::pin(async move { asked.await.map(drop) })
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        let asked = self.ask(vec![b"DEL".to_vec(), key(url)]);
        Box::pin(async move { asked.await.map(drop) })
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let mut cursor = b"0".to_vec();
            loop {
                let scan = [&b"SCAN"[..], &cursor, b"MATCH", RESPONSE_PATTERN, b"COUNT", b"1000"];
                let (next, mut keys) = page(self.ask(scan.map(<[u8]>::to_vec).into()).await?)?;
                keys.retain(|key| is_cache_key(key));
                if !keys.is_empty() {
                    self.ask([vec![b"UNLINK".to_vec()], keys].concat()).await?;
                }
                if next == b"0" {
                    return Ok(());
                }
                cursor = next;
            }
        })
    }

    fn claim<'s>(&'s self, request: &'s str, cache: &'s str) -> StoreFuture<'s, Claim> {
        Box::pin(async move {
            let key = format!("{CLAIMS}{request}").into_bytes();
            let set = |condition: &[u8]| {
                let time = CLAIM_TIME.as_millis().to_string().into_bytes();
                let words = [&b"SET"[..], &key, cache.as_bytes(), condition, b"PX", &time];
                self.ask(words.map(<[u8]>::to_vec).into())
            };
            let claimed = self.ask(vec![b"GET".to_vec(), key.clone()]).await?;
            let condition: &[u8] = match &claimed {
                Reply::Bulk(other) if other.is_empty() => return Ok(Claim::Alone),
                Reply::Bulk(other) if other != cache.as_bytes() => return Ok(Claim::Other),
                Reply::Bulk(_) => b"XX",
                _ => b"NX",
            };
            let is_set = !matches!(set(condition).await?, Reply::Null | Reply::NullArray);
            Ok(if is_set { Claim::Own } else { Claim::Other })
        })
    }

    fn release<'s>(&'s self, request: &'s str, is_kept: bool) -> StoreFuture<'s, ()> {
        let key = format!("{CLAIMS}{request}").into_bytes();
        let time = CLAIM_TIME.as_millis().to_string().into_bytes();
        let words = if is_kept {
            vec![b"DEL".to_vec(), key]
        } else {
            vec![b"SET".to_vec(), key, Vec::new(), b"PX".to_vec(), time]
        };
        let asked = self.ask(words);
        Box::pin(async move { asked.await.map(drop) })
    }
}

/// Parses a `SCAN` reply into its cursor and keys.
fn page(reply: Reply) -> Result<(Vec<u8>, Words), FetchError> {
    let bytes = |reply| match reply {
        Reply::Bulk(bytes) => Some(bytes),
        _ => None,
    };
    let parts = match reply {
        Reply::Array(parts) => <[Reply; 2]>::try_from(parts).ok(),
        _ => None,
    };
    match parts {
        Some([cursor, Reply::Array(keys)]) => {
            Ok((bytes(cursor).unwrap_or_default(), keys.into_iter().filter_map(bytes).collect()))
        }
        _ => Err(FetchError::Store("unexpected reply to SCAN".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use mnemon::SystemClock;
    use mnemon_resp::Settings;
    use mnemon_table::Catalog;

    use super::*;

    #[tokio::test]
    async fn clearing_the_cache_leaves_unrelated_keys() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        let store =
            NodeStore::embedded(Arc::new(OnceLock::from(Arc::new(Host::new(catalog, Settings::default())))));
        let ask = |words: &[&str]| store.ask(words.iter().map(|word| word.as_bytes().to_vec()).collect());
        let others = [
            "http:ratelimit:10.0.0.1",
            "http:tag:news",
            "http:httpd://status",
            "http://shop.example/cart",
            "https://shop.example/cart",
            "http-request:count",
        ];
        for key in others {
            ask(&["SET", key, "theirs"]).await.unwrap();
        }
        let urls =
            ["http://a.example/", "https://a.example/", "http://a.example/\naccept: text/plain", "tag:news"];
        for url in urls {
            let (url, policy, body) = (url.to_owned(), "{}".into(), "body".into());
            let kept = Kept { url, policy, status: 200, fresh_until_ms: 1, body };
            store.write(&kept, Duration::from_secs(60)).await.unwrap();
            assert_eq!(store.read(&kept.url).await.unwrap(), Some(kept));
        }
        let is_there = ask(&["EXISTS", "http:http://a.example/", "http:https://a.example/"]).await.unwrap();
        assert_eq!(is_there, Reply::Int(2), "where every version looks for them");
        store.clear().await.unwrap();
        for url in urls {
            assert_eq!(store.read(url).await.unwrap(), None, "{url}");
        }
        for key in others {
            assert_eq!(ask(&["GET", key]).await.unwrap(), Reply::Bulk(b"theirs".to_vec()), "{key}");
        }
    }
}
