//! A store shared by the nodes of a cluster, with claims that decide which node fetches from the origin.

use std::time::Duration;

use mnemon::{Node, Table};
use serde::{Deserialize, Serialize};

use crate::error::FetchError;
use crate::store::{AnswerStore, CLAIM_TIME, Claim, Kept, StoreFuture, StoreKind, failed, with_placement};

/// A claim on a request that is in flight or has just completed.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Claimed {
    request: String,
    /// The cache that sends the request. Empty if the response was not stored, so each cache must fetch it
    /// separately.
    cache: String,
}

/// Two cluster tables: responses and claims.
pub(crate) struct SharedStore {
    answers: Table<Kept>,
    claims: Table<Claimed>,
}

impl SharedStore {
    /// Opens the claims table. The first node to open it creates it.
    pub(crate) async fn open(node: &Node, answers: Table<Kept>, kind: StoreKind) -> Result<Self, FetchError> {
        // Claims need not survive a restart of all nodes.
        let kind = if kind == StoreKind::ReplicatedDisc { StoreKind::Replicated } else { kind };
        let claims = node.open_or_create::<Claimed>(format!("{}_requests", answers.name()));
        let claims = with_placement(claims.ttl(CLAIM_TIME).keep_undeclared(), kind).await.map_err(failed)?;
        Ok(Self { answers, claims })
    }
}

impl AnswerStore for SharedStore {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        AnswerStore::read(&self.answers, url)
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        AnswerStore::write(&self.answers, kept, ttl)
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        self.answers.remove(url)
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        AnswerStore::clear(&self.answers)
    }

    fn claim<'s>(&'s self, request: &'s str, cache: &'s str) -> StoreFuture<'s, Claim> {
        Box::pin(async move {
            let claimed = self.claims.read(request).await.map_err(failed)?;
            let own = Claimed { request: request.to_owned(), cache: cache.to_owned() };
            let is_own = match claimed {
                Some(claimed) if claimed.cache.is_empty() => return Ok(Claim::Alone),
                Some(claimed) if claimed.cache == cache => {
                    self.claims.write(&own).await.map_err(failed)?;
                    true
                }
                Some(_) => false,
                None => self.claims.insert_new(&own).await.map_err(failed)?,
            };
            Ok(if is_own { Claim::Own } else { Claim::Other })
        })
    }

    fn release<'s>(&'s self, request: &'s str, is_kept: bool) -> StoreFuture<'s, ()> {
        Box::pin(async move {
            if is_kept {
                return self.claims.delete(request).await.map(drop).map_err(failed);
            }
            let alone = Claimed { request: request.to_owned(), cache: String::new() };
            self.claims.write(&alone).await.map_err(failed)
        })
    }
}
