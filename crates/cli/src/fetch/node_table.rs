//! Caches responses in a table of a running node, accessed over RESP. A program that embeds the cache with
//! the same `StoreKind` uses the same table, so it shares the cached responses.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use mnemon_http_cache::{AnswerStore, CLAIM_TIME, Claim, FetchError, Kept, StoreFuture, StoreKind};
use mnemon_resp::protocol::Reply;
use serde_json::{Value, json};

use crate::client::Words;
use crate::fetch::node_store::Connection;

const ATTRIBUTES: &str = "url:string,policy:string,status:int,fresh_until_ms:int,body:binary";

/// A table of responses and, for stores shared between nodes, a table of requests in flight.
pub(crate) struct NodeTable {
    connection: Connection,
    answers: String,
    requests: Option<String>,
}

/// The `T.CREATE` options for a store, or `None` if the store is not a table.
fn options(kind: StoreKind) -> Option<&'static [&'static str]> {
    let options: &'static [&'static str] = match kind {
        StoreKind::Local => &["STORAGE", "ram", "COPIES", "local"],
        StoreKind::Disc => &["STORAGE", "disc", "DURABILITY", "commit", "COPIES", "local"],
        StoreKind::Replicated => &["STORAGE", "ram", "COPIES", "all"],
        StoreKind::ReplicatedDisc => &["STORAGE", "disc", "DURABILITY", "commit", "COPIES", "all"],
        StoreKind::Eventual => &["CONSISTENCY", "eventual"],
        StoreKind::Partitioned => &["STORAGE", "ram", "COPIES", "1", "PARTITIONS", "64"],
        _ => return None,
    };
    Some(options)
}

fn words(words: &[&str]) -> Words {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

impl NodeTable {
    /// Opens the tables, creating them if necessary.
    ///
    /// # Errors
    /// `Store` if they cannot be created.
    pub(crate) async fn open(connection: Connection, kind: StoreKind) -> Result<Self, FetchError> {
        let Some(options) = options(kind) else {
            let cause =
                format!("--store {kind} is private to one process and cannot be on a node; remove --connect");
            return Err(FetchError::Store(cause));
        };
        let answers = kind.table();
        let requests = kind.is_shared().then(|| format!("{answers}_requests"));
        let store = Self { connection, answers, requests };
        let bound = ["MAXBYTES", "268435456"];
        store.create(&store.answers, &[&["ATTRS", ATTRIBUTES][..], options, &bound].concat()).await?;
        if let Some(requests) = &store.requests {
            let ttl = CLAIM_TIME.as_millis().to_string();
            store
                .create(
                    requests,
                    &[&["ATTRS", "request:string,cache:string", "TTL", &ttl][..], options].concat(),
                )
                .await?;
        }
        Ok(store)
    }

    async fn create(&self, table: &str, options: &[&str]) -> Result<(), FetchError> {
        match self.ask(words(&[&["T.CREATE", table][..], options].concat())).await {
            Err(FetchError::Store(reply))
                if matches!(reply.split_once(' '), Some(("EXISTS" | "TABLEEXISTS", _))) =>
            {
                Ok(())
            }
            created => created.map(drop),
        }
    }

    fn ask(&self, words: Words) -> StoreFuture<'static, Reply> {
        self.connection.ask(words)
    }

    /// Reads the record with a string key.
    async fn record(&self, table: &str, key: &str) -> Result<Option<Value>, FetchError> {
        let reply = self.ask(words(&["T.READ", table, &json!(key).to_string()])).await?;
        let Reply::Array(records) = reply else { return Ok(None) };
        let Some(Reply::Bulk(record)) = records.into_iter().next() else { return Ok(None) };
        serde_json::from_slice(&record).map(Some).map_err(|cause| FetchError::Store(cause.to_string()))
    }

    /// Writes a record. Returns whether it was written.
    async fn put(&self, table: &str, record: &Value, options: &[&str]) -> Result<bool, FetchError> {
        let record = record.to_string();
        let reply = self.ask(words(&[&["T.WRITE", table, &record][..], options].concat())).await?;
        Ok(!matches!(reply, Reply::Null | Reply::NullArray))
    }
}

/// Encodes bytes in the JSON form that tables use.
fn encoded(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "$binary": BASE64.encode(bytes) }),
    }
}

fn decoded(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.clone().into_bytes()),
        _ => BASE64.decode(value.get("$binary")?.as_str()?).ok(),
    }
}

/// Decodes a cached response, or returns `None` if the record is not one.
fn kept(record: &Value) -> Option<Kept> {
    Some(Kept {
        url: record["url"].as_str()?.to_owned(),
        policy: record["policy"].as_str()?.to_owned().into(),
        status: record["status"].as_u64()?.try_into().ok()?,
        fresh_until_ms: record["fresh_until_ms"].as_u64()?,
        body: decoded(&record["body"])?.into(),
    })
}

impl AnswerStore for NodeTable {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        Box::pin(async move { Ok(self.record(&self.answers, url).await?.as_ref().and_then(kept)) })
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        let record = json!({
            "url": kept.url,
            "policy": encoded(&kept.policy),
            "status": kept.status,
            "fresh_until_ms": kept.fresh_until_ms,
            "body": encoded(&kept.body),
        });
        let ttl_ms = ttl.as_millis().max(1).to_string();
        Box::pin(async move { self.put(&self.answers, &record, &["TTL", &ttl_ms]).await.map(drop) })
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        let asked = self.ask(words(&["T.DELETE", &self.answers, &json!(url).to_string()]));
        Box::pin(async move { asked.await.map(drop) })
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        let asked = self.ask(words(&["T.CLEAR", &self.answers]));
        Box::pin(async move { asked.await.map(drop) })
    }

    fn claim<'s>(&'s self, request: &'s str, cache: &'s str) -> StoreFuture<'s, Claim> {
        Box::pin(async move {
            let Some(requests) = &self.requests else { return Ok(Claim::Alone) };
            let claimed = self.record(requests, request).await?;
            let own = json!({ "request": request, "cache": cache });
            let is_own = match claimed.as_ref().map(|claimed| claimed["cache"].as_str().unwrap_or_default()) {
                Some("") => return Ok(Claim::Alone),
                Some(other) if other != cache => false,
                Some(_) => self.put(requests, &own, &[]).await?,
                None => self.put(requests, &own, &["NX"]).await?,
            };
            Ok(if is_own { Claim::Own } else { Claim::Other })
        })
    }

    fn release<'s>(&'s self, request: &'s str, is_kept: bool) -> StoreFuture<'s, ()> {
        Box::pin(async move {
            let Some(requests) = &self.requests else { return Ok(()) };
            if is_kept {
                let key = json!(request).to_string();
                return self.ask(words(&["T.DELETE", requests, &key])).await.map(drop);
            }
            self.put(requests, &json!({ "request": request, "cache": "" }), &[]).await.map(drop)
        })
    }
}
