//! Takes and releases [explicit locks](mnemon_store::explicit_locks). Each is kept where its rows are: in their Raft group, or in
//! this node's store. It is lost if they move.
//!
//! These requests need format level 19. `lock_use.rs` has what a transaction does about the locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use mnemon_platform::waits::Wait;
use mnemon_store::explicit_locks::{LockStep, Owner, Standing};
use mnemon_store::two_phase::{Claim, Step};
use mnemon_store::{Group, GroupId, Store, StoreError};
use mnemon_term::Term;
use mnemon_term::key::{self, Keying};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::cross_group::RowLock;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::remote::undecodable;
use crate::router::{Destination, Location};
use crate::table::Table;

/// How long one request waits in a queue. Erlang clients probe a node that takes a second to reply.
const WAIT: Duration = Duration::from_millis(500);
/// The pause after an older owner had one partition of a table that is locked whole.
const PARTITION_PAUSE: Duration = Duration::from_millis(20);

/// The owner that a term identifies. A smaller term is older.
#[must_use]
pub fn lock_owner(term: &Term) -> Owner {
    let mut bytes = Vec::new();
    key::encode(term, Keying::Exact, &mut bytes);
    Owner(bytes.into())
}

/// A lock on a record or a whole table, which must not be eventual.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplicitLock {
    /// One for each partition.
    pub(super) parts: Vec<RowLock>,
}

impl ExplicitLock {
    /// The lock on the records with a key or, without one, on all records.
    #[must_use]
    pub fn new(table: &Table, key: Option<&Term>, is_exclusive: bool) -> Self {
        let key = key.map(|key| table.key_bytes(key));
        let places =
            key.as_ref().map_or_else(|| table.destinations(), |key| vec![table.destination_of_row(key)]);
        Self {
            parts: places
                .into_iter()
                .map(|to| RowLock::with_mode(to, key.as_deref(), is_exclusive))
                .collect(),
        }
    }
}

/// A request about the locks of one store.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LockRequest {
    Acquire {
        owner: Owner,
        row: RowLock,
        has_locks: bool,
    },
    Renew(Owner),
    Release(Owner),
    /// Finds a row that another owner has locked. It has no read barrier, because commits are checked anyway.
    FindExcluded(Option<Owner>, Vec<RowLock>),
    /// Finds a row whose lock the owner does not have.
    FindLost(Owner, Vec<RowLock>),
}

#[derive(Serialize, Deserialize)]
pub(super) enum LockReply {
    Done,
    Standing(Standing),
    Found(Option<usize>),
}

impl LockRequest {
    pub(super) fn rows(&self) -> &[RowLock] {
        match self {
            Self::Acquire { row, .. } => std::slice::from_ref(row),
            Self::FindExcluded(_, rows) | Self::FindLost(_, rows) => rows,
            Self::Renew(_) | Self::Release(_) => &[],
        }
    }

    /// Runs the request on a group's store or, without a group, on the local one. `tables` are those of its rows.
    pub(super) async fn run(
        &self,
        (store, group): (&Store, Option<&dyn Group>),
        tables: &[Arc<Table>],
    ) -> Result<LockReply, StoreError> {
        let claim = |(row, table): (&RowLock, &Arc<Table>)| row.claim(table.first_version().id());
        let claims: Vec<Claim> = self.rows().iter().zip(tables).map(claim).collect();
        let apply = async |step: LockStep| match group {
            Some(group) => group.transact(Step::Explicit(step)).await.map(|_| LockReply::Done),
            None => store.locks.apply(&step, store.now_ms()).map(|()| LockReply::Done),
        };
        match self {
            Self::Acquire { owner, has_locks, .. } => {
                let claim = &claims[0];
                apply(LockStep::Acquire {
                    owner: owner.clone(),
                    claim: claim.clone(),
                    has_locks: *has_locks,
                })
                .await?;
                _ = Wait::Lock
                    .during(std::pin::pin!(timeout(WAIT, store.locks.await_turn(owner, claim))))
                    .await;
                if group.is_none() && claim.key.is_none() {
                    // The table's size must include the commits that were checked before the lock was granted.
                    _ = store.settled_clock(&*store.copy(claim.table)?);
                }
                Ok(LockReply::Standing(store.locks.standing(owner, claim)))
            }
            Self::Renew(owner) if store.locks.knows(owner) => apply(LockStep::Renew(owner.clone())).await,
            Self::Renew(_) => Ok(LockReply::Done),
            Self::Release(owner) => apply(LockStep::Release(owner.clone())).await,
            Self::FindExcluded(owner, _) => {
                Ok(LockReply::Found(store.locks.find_excluded(owner.as_ref(), &claims)))
            }
            Self::FindLost(owner, _) => {
                if let Some(group) = group {
                    group.read().await?;
                }
                let is_lost = |claim| store.locks.standing(owner, claim) != Standing::Held;
                Ok(LockReply::Found(claims.iter().position(is_lost)))
            }
        }
    }
}

/// Where locks are kept. `None` is this node's store.
type Home = Option<GroupId>;

impl Catalog {
    /// Asks for a lock, and waits up to half a second. While the result is `Waiting`, ask again to keep the place in its queue.
    /// `has_locks` is whether the owner has any other lock.
    ///
    /// # Errors
    /// `NoQuorum`, `NoTable`. After `Conflict`, `Transforming` or `OutcomeUnknown`, ask again.
    pub async fn lock(
        &self,
        owner: &Owner,
        lock: &ExplicitLock,
        has_locks: bool,
    ) -> Result<Standing, TableError> {
        for row in &lock.parts {
            let request = LockRequest::Acquire {
                owner: owner.clone(),
                row: row.clone(),
                has_locks: has_locks || lock.parts.len() > 1,
            };
            match self.ask_about_locks(self.home_of(&row.to)?, request).await? {
                LockReply::Standing(Standing::Held) => {}
                // The owner has only parts of this lock to give up, so its caller need not start again.
                LockReply::Standing(Standing::Absent) if !has_locks => {
                    self.unlock(owner, std::slice::from_ref(lock)).await?;
                    sleep(PARTITION_PAUSE).await;
                    return Ok(Standing::Waiting);
                }
                LockReply::Standing(standing) => return Ok(standing),
                _ => return Err(undecodable()),
            }
        }
        Ok(Standing::Held)
    }

    /// Renews an owner's lease wherever it has one and a quorum replies.
    pub async fn renew_locks(&self, owner: &Owner) {
        let tables = self.directory().table_names().into_iter().flat_map(|name| self.get(&name));
        let homes = tables.flat_map(|table| table.destinations()).flat_map(|to| self.home_of(&to));
        let renew = |home| self.ask_about_locks(home, LockRequest::Renew(owner.clone()));
        join_all(BTreeSet::from_iter(homes).into_iter().map(renew)).await;
    }

    /// Releases all locks of an owner in the places of these locks, which include any that it is waiting for.
    ///
    /// # Errors
    /// `NoQuorum`. The locks then expire.
    pub async fn unlock(&self, owner: &Owner, locks: &[ExplicitLock]) -> Result<(), TableError> {
        let homes = locks.iter().flat_map(|lock| &lock.parts).flat_map(|row| self.home_of(&row.to));
        let release = |home| self.ask_about_locks(home, LockRequest::Release(owner.clone()));
        TableError::first_of(join_all(BTreeSet::from_iter(homes).into_iter().map(release)).await)
    }

    /// The position of a lock that another owner's lock excludes. The answer may be slightly outdated.
    ///
    /// # Errors
    /// Same as [`lock`](Self::lock).
    pub async fn find_excluded(
        &self,
        owner: Option<&Owner>,
        locks: &[ExplicitLock],
    ) -> Result<Option<usize>, TableError> {
        self.find_lock(locks, |rows| LockRequest::FindExcluded(owner.cloned(), rows)).await
    }

    /// Whether an owner still has all these locks.
    ///
    /// # Errors
    /// Same as [`lock`](Self::lock).
    pub async fn holds(&self, owner: &Owner, locks: &[ExplicitLock]) -> Result<bool, TableError> {
        Ok(self.find_lock(locks, |rows| LockRequest::FindLost(owner.clone(), rows)).await?.is_none())
    }

    async fn find_lock(
        &self,
        locks: &[ExplicitLock],
        request: impl Fn(Vec<RowLock>) -> LockRequest,
    ) -> Result<Option<usize>, TableError> {
        let mut by_home = BTreeMap::<Home, (Vec<usize>, Vec<RowLock>)>::new();
        for (position, lock) in locks.iter().enumerate() {
            for row in &lock.parts {
                by_home.entry(self.home_of(&row.to)?).or_default().extend([(position, row.clone())]);
            }
        }
        let mut asked = Vec::new();
        for (home, (positions, rows)) in by_home {
            let reply = self.ask_about_locks(home, request(rows));
            asked.push(async move {
                let LockReply::Found(found) = reply.await? else { return Err(undecodable()) };
                Ok(found.and_then(|row| positions.get(row).copied()))
            });
        }
        Ok(try_join_all(asked).await?.into_iter().flatten().min())
    }

    fn home_of(&self, to: &Destination) -> Result<Home, TableError> {
        match self.directory().locate(to) {
            Location::Here { group: None, .. } => Ok(None),
            Location::Missing(cause) => Err(cause),
            _ => self
                .directory()
                .raft_group(to)
                .map(Some)
                .ok_or_else(|| TableError::Transforming(to.table().to_owned())),
        }
    }

    async fn ask_about_locks(&self, home: Home, request: LockRequest) -> Result<LockReply, TableError> {
        if let Some(group) = home {
            return self.ask_group_about_locks(group, request).await;
        }
        let tables = request.rows().iter().map(|row| self.directory().replica(row.to.name()));
        let tables = tables.collect::<Result<Vec<_>, _>>()?;
        request.run((self.store(), None), &tables).await.map_err(|cause| self.explain_step(cause))
    }
}
