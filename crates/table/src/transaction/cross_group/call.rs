//! The router's call for a request to a group as a whole. Locks and decisions stay in their group if a table moves.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, TryFutureExt as _, join_all, select_ok};
use mnemon_store::receipts::RequestId;
use mnemon_store::two_phase::{Step, StepResult, TransactionId};
use mnemon_store::{Group, GroupId, Stamp, StoreError};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::database_reads::{Date, GroupKeys};
use super::row_lock::RowLock;
use super::rows::{DatedRow, Found, FoundRows, Target, WantedRows};
use super::validation::{ReadSet, UnchangedRange};
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::remote::{RemoteError, undecodable};
use crate::router::{
    Address, Attempting, Call, Destination, Location, Outcome, Peer, Protocol, Rejected, Router,
};
use crate::table::Table;
use crate::transaction::explicit_locks::{LockReply, LockRequest};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Step(Step),
    /// A [`Step::Lock`] whose table IDs the replica fills in.
    Lock(TransactionId, Vec<RowLock>),
    Read(Vec<WantedRows>),
    Validate(ReadSet),
    /// Withdraws a request, and returns `true` if it has a receipt.
    Receipt(RequestId),
    ReadRow(Destination, ByteBuf),
    /// Needs no read barrier, because the commit checks the reply.
    Locate(Vec<Destination>),
    /// Like `Validate`, with scans. Needs format level 19.
    ValidateScans(ReadSet, Vec<UnchangedRange>),
    /// Needs format level 19.
    DateKeys(GroupKeys),
    /// Needs format level 19.
    ReadKeys(GroupKeys, Option<Date>),
    /// Needs format level 19.
    Explicit(LockRequest),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    Flag(bool),
    Rows(Vec<FoundRows>),
    /// The request was not applied, unless it was sent longer ago than this.
    NoReceiptWithin(Duration),
    Row(DatedRow),
    Targets(Vec<Target>),
    Date(Date),
    Keys(Vec<Found>),
    Explicit(LockReply),
    /// A step's "yes" with a stamp. Needs format level 19.
    Stamp(Stamp),
}

impl Reply {
    fn of_step(result: StepResult) -> Self {
        match result {
            Some(stamp) if stamp != Stamp::NONE => Self::Stamp(stamp),
            _ => Self::Flag(result.is_some()),
        }
    }

    fn step_result(self) -> Result<StepResult, TableError> {
        match self {
            Self::Flag(flag) => Ok(flag.then_some(Stamp::NONE)),
            Self::Stamp(stamp) => Ok(Some(stamp)),
            _ => Err(undecodable()),
        }
    }
}

/// The error comes with the name of its table.
type WireReply = Result<Reply, (RemoteError, String)>;

impl Request {
    fn destinations(&self) -> Vec<&Destination> {
        match self {
            Self::Lock(_, rows) => rows.iter().map(|row| &row.to).collect(),
            Self::Read(wanted) => wanted.iter().map(|rows| &rows.to).collect(),
            Self::ReadRow(to, _) => vec![to],
            Self::DateKeys(keys) | Self::ReadKeys(keys, _) => vec![&keys.first],
            Self::Explicit(request) => request.rows().iter().map(|row| &row.to).collect(),
            Self::Locate(all) => all.iter().collect(),
            Self::Step(_) | Self::Validate(_) | Self::ValidateScans(..) | Self::Receipt(_) => Vec::new(),
        }
    }
}

impl Catalog {
    /// Runs a request on a replica of a group, preferably this node's.
    pub(super) fn ask_group(&self, group: GroupId, request: Request) -> Boxed<'_, Reply> {
        Box::pin(async move {
            match self.run_in_group(group, &request).await {
                None | Some(Err(TableError::Store(StoreError::Closed) | TableError::Loading { .. })) => {}
                Some(reply) => return reply,
            }
            let to =
                request.destinations().first().map_or_else(|| Destination::whole(""), |to| (*to).clone());
            self.router.call(GroupCall { catalog: self, group, to, request }).await?.1
        })
    }

    /// Appends a step to a group's log, and returns its result.
    pub(super) async fn step(&self, group: GroupId, step: Step) -> Result<StepResult, TableError> {
        self.ask_group(group, Request::Step(step)).await?.step_result()
    }

    pub(in crate::transaction) async fn ask_group_about_locks(
        &self,
        group: GroupId,
        request: LockRequest,
    ) -> Result<LockReply, TableError> {
        match self.ask_group(group, Request::Explicit(request)).await? {
            Reply::Explicit(reply) => Ok(reply),
            _ => Err(undecodable()),
        }
    }

    /// Like `step`, for a step that is safe to repeat. Without a local replica, it asks all others at once, because a
    /// request to a silent node fails only when the link times out.
    pub(super) fn step_on_any_replica(&self, group: GroupId, step: Step) -> Boxed<'_, StepResult> {
        let cluster = self.router.cluster().filter(|_| usable_replica(self, group).is_none());
        let nodes = cluster.map(|cluster| cluster.nodes(group)).unwrap_or_default();
        let mut asked: Vec<Boxed<'_, StepResult>> = Vec::new();
        for (name, peer) in self.router.other_members() {
            let Some(peer) = peer.filter(|_| nodes.contains(&name)) else { continue };
            let request = Request::Step(step.clone());
            asked.push(GroupCall { catalog: self, group, to: Destination::whole(""), request }.step_on(peer));
        }
        // This call uses the local replica, or follows a group that is moving.
        asked.push(Box::pin(self.step(group, step)));
        Box::pin(select_ok(asked).map_ok(|(result, _)| result))
    }

    /// Runs a request from the coordinator of a transaction, and returns the encoded reply. Returns `None`, without
    /// any effect, if this node has no replica.
    pub fn serve_group<'f>(&'f self, request: &'f [u8], max_bytes: usize) -> BoxFuture<'f, Option<Vec<u8>>> {
        Box::pin(async move {
            let (group, request) = postcard::from_bytes(request).ok()?;
            let reply = self.router.limit_wait(self.run_in_group(group, &request)).await;
            let encoded = encode(&self.router, reply.unwrap_or_else(|stalled| Some(Err(stalled)))?);
            Some(match encoded.len() {
                bytes if bytes > max_bytes => {
                    encode(&self.router, Err(StoreError::TooLarge { bytes, limit: max_bytes }.into()))
                }
                _ => encoded,
            })
        })
    }

    /// Returns `None` if this node has no replica, or disagrees about the location of a table.
    async fn run_in_group(&self, number: GroupId, request: &Request) -> Option<Result<Reply, TableError>> {
        let group = usable_replica(self, number)?;
        let tables: Option<Vec<_>> =
            request.destinations().into_iter().map(|to| self.directory().admit(to, number)).collect();
        Some(run(&*group, tables?, request).await.map_err(|cause| self.explain_step(cause)))
    }

    pub(in crate::transaction) fn explain_step(&self, cause: StoreError) -> TableError {
        match cause {
            // The transaction was aborted, or the next attempt finds out what has happened to the table.
            StoreError::Cancelled | StoreError::NoTable(_) | StoreError::NoIndex { .. } => {
                TableError::Conflict
            }
            StoreError::WriteLocked(table) => self
                .directory()
                .table_with_id(table)
                .map_or(TableError::Conflict, |table| TableError::Transforming(table.name())),
            cause => self.explain(cause),
        }
    }
}

/// Waits until this node's replicas of these groups have caught up, or have failed to.
pub async fn catch_up_with(catalog: &Catalog, groups: impl IntoIterator<Item = GroupId>) {
    let replicas = Vec::from_iter(groups.into_iter().filter_map(|group| usable_replica(catalog, group)));
    join_all(replicas.iter().map(|replica| replica.read())).await;
}

/// This node's replica of a group, unless it is being removed. It would then never learn the result of a step.
pub(super) fn usable_replica(catalog: &Catalog, group: GroupId) -> Option<Arc<dyn Group>> {
    catalog.router.cluster()?.replica(group).filter(|_| !catalog.directory().is_leaving(group))
}

async fn run(group: &dyn Group, tables: Vec<Arc<Table>>, request: &Request) -> Result<Reply, StoreError> {
    match request {
        Request::Step(step) => group.transact(step.clone()).await.map(Reply::of_step),
        Request::Lock(id, rows) => {
            let claims = rows.iter().zip(&tables).map(|(row, table)| row.claim(table.first_version().id()));
            let locked = group.transact(Step::Lock(*id, claims.collect())).await?;
            // A lock does not protect the successor of a table that was replaced during the wait.
            tables.iter().try_for_each(|table| group.store().copy(table.first_version().id()).map(drop))?;
            Ok(Reply::of_step(locked))
        }
        Request::Read(wanted) => FoundRows::read(group, &tables, wanted).await.map(Reply::Rows),
        Request::Validate(reads) => reads.validate(group).await.map(|()| Reply::Flag(true)),
        Request::ValidateScans(reads, scans) => {
            reads.validate(group).await?;
            for scan in scans {
                scan.validate(group.store()).await?;
            }
            Ok(Reply::Flag(true))
        }
        Request::ReadRow(_, key) => {
            group.read().await?;
            DatedRow::read(group, &tables[0], key).await.map(Reply::Row)
        }
        Request::DateKeys(keys) => keys.date(group.store(), &tables[0]).map(Reply::Date),
        Request::ReadKeys(keys, since) => keys.read(group, &tables[0], *since).await.map(Reply::Keys),
        Request::Locate(_) => {
            tables.iter().map(|table| Target::of(table)).collect::<Result<_, _>>().map(Reply::Targets)
        }
        Request::Explicit(request) => {
            request.run((group.store(), Some(group)), &tables).await.map(Reply::Explicit)
        }
        Request::Receipt(id) => {
            group.transact(Step::Inquire(id.message)).await?;
            Ok(group.store().receipts.find(*id).map_or_else(Reply::NoReceiptWithin, |_| Reply::Flag(true)))
        }
    }
}

fn encode(router: &Router, reply: Result<Reply, TableError>) -> Vec<u8> {
    let reply: WireReply = reply.map_err(|mut error| {
        let table = error.table_mut().cloned().unwrap_or_default();
        (router.remote_error(error), table)
    });
    // The caller treats an empty reply as an unknown outcome.
    postcard::to_vec(&reply).unwrap_or_default()
}

struct GroupCall<'c> {
    catalog: &'c Catalog,
    group: GroupId,
    /// Names a table in error messages.
    to: Destination,
    request: Request,
}

impl<'c> GroupCall<'c> {
    fn step_on(self, peer: Peer) -> Boxed<'c, StepResult> {
        Box::pin(async move { self.send(peer).await?.ok_or(StoreError::Closed)?.step_result() })
    }

    async fn send(&self, peer: Peer) -> Result<Option<Reply>, TableError> {
        let request = postcard::to_vec(&(self.group, &self.request));
        let request = request.map_err(|cause| StoreError::Encoding(cause.to_string()))?;
        let Some(reply) = peer.send(Protocol::Group, request).await? else { return Ok(None) };
        let reply: WireReply = postcard::from_bytes(&reply).map_err(|_| undecodable())?;
        reply.map(Some).map_err(|(error, table)| self.catalog.router.restore_error(error, &table))
    }
}

impl Call for GroupCall<'_> {
    type Reply = Result<Reply, TableError>;

    fn destination(&self) -> &Destination {
        &self.to
    }

    fn locate(&self) -> Location {
        let is_in_group = |to| self.catalog.directory().raft_group(to) == Some(self.group);
        if self.request.destinations().into_iter().all(is_in_group) {
            Location::Remote { group: self.group }
        } else {
            Location::Outdated
        }
    }

    fn only_reads(&self) -> bool {
        !matches!(self.request, Request::Lock(..) | Request::Step(Step::Prepare { .. } | Step::Decide { .. }))
    }

    fn run_here(&self, _: Arc<Table>) -> Attempting<'_, Self::Reply> {
        unreachable!("`locate` never returns a local replica")
    }

    fn run_on(&self, peer: Peer, _: Address) -> Attempting<'_, Option<Self::Reply>> {
        Box::pin(async move { self.send(peer).await.transpose() })
    }

    fn failed(error: TableError) -> Self::Reply {
        Err(error)
    }

    fn outcome(reply: &Self::Reply) -> Outcome {
        match reply.as_ref().map_err(Outcome::of) {
            // After a move, the whole transaction must run again.
            Ok(_) | Err(Outcome::Rejected(Rejected::Locked)) => Outcome::Done,
            Err(outcome) => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<(GroupId, Request)>("group_request");
        pin_postcard::<WireReply>("group_reply");
    }
}
