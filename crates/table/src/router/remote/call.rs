//! The router's call for an operation on a table handle.

use std::sync::Arc;

use mnemon_store::StoreError;
use mnemon_term::{RecordRef, from_record, to_record};
use parking_lot::Mutex;

use super::request::{Envelope, Reply, Request, undecodable};
use crate::error::TableError;
use crate::router::{Address, Attempting, Call, Destination, Location, Outcome, Peer, Protocol, Rejected};
use crate::schema::Schema;
use crate::search_limit;
use crate::table::Table;

/// A node that runs a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Own,
    Other(u128),
}

/// The replica that ran a call, and therefore holds any session that the call opened.
#[derive(Clone, Debug)]
pub(crate) struct Holder {
    pub(crate) to: Destination,
    pub(crate) node: Node,
}

/// A request for one partition of a table.
pub(crate) struct TableCall {
    /// The handle of the whole table.
    table: Arc<Table>,
    to: Destination,
    request: Arc<Request>,
    /// The schema that the request was prepared for.
    schema: Arc<Schema>,
    /// The node that holds the request's session. No other node is tried.
    pinned_to: Option<Node>,
    /// The node of the latest attempt.
    last_node: Mutex<Node>,
}

impl TableCall {
    pub(crate) fn new(
        table: Arc<Table>,
        to: Destination,
        request: Arc<Request>,
        schema: Arc<Schema>,
    ) -> Self {
        Self { table, to, request, schema, pinned_to: None, last_node: Mutex::new(Node::Own) }
    }

    /// Restricts the call to one node, if `node` is set.
    pub(crate) fn pin_to(self, node: Option<Node>) -> Self {
        Self { pinned_to: node, ..self }
    }

    pub(super) fn holder(&self) -> Holder {
        Holder { to: self.to.clone(), node: *self.last_node.lock() }
    }

    /// The result of a pinned call on a node other than `holder`: `NoSession` if the session is known to be lost,
    /// and otherwise `None`, which makes the router wait for `holder`.
    fn decline(&self, holder: Node) -> Option<Result<Reply, TableError>> {
        let is_lost = match holder {
            // The router has already tried this node's replica, or there is none any more.
            Node::Own => true,
            Node::Other(node) => {
                self.table.router.cluster().is_some_and(|cluster| cluster.has_peer_stopped(node))
            }
        };
        is_lost.then_some(Ok(Reply::NoSession))
    }

    /// The destination and the final result of a call that the router has finished.
    pub(crate) fn finish(
        (call, reply): (Self, Result<Reply, TableError>),
    ) -> (Destination, Result<Reply, TableError>) {
        (call.to, reply.map_err(TableError::after_routing))
    }

    /// The call's part of a batch, if it was rejected because its partition no longer exists.
    pub(super) fn outdated_batch(&self, reply: &Result<Reply, TableError>) -> Option<Request> {
        let Request::Commit(commit) = &*self.request else { return None };
        let is_outdated =
            matches!(reply, Err(TableError::Transforming(_))) && matches!(self.locate(), Location::Outdated);
        is_outdated.then(|| Request::Commit(commit.clone()))
    }

    /// The schema version that the replica must have. For a partition, this is the number of added attributes, if any.
    ///
    /// # Errors
    /// `Transforming` if the request is not valid for that schema.
    fn schema_version(&self) -> Result<Option<u64>, TableError> {
        let schema = Arc::clone(&self.table.current().schema());
        // A prepared commit was checked against the access mode by its sender only.
        let is_valid = !self.request.depends_on_attributes()
            || self.has_valid_records(&schema)
                && (schema.access() == self.schema.access() || !matches!(*self.request, Request::Commit(_)));
        if !is_valid {
            return Err(TableError::Transforming(self.table.name()));
        }
        Ok(if self.to.is_partition() {
            Some(schema.added_attributes()).filter(|added| *added > 0)
        } else {
            Some(schema.version())
        })
    }

    /// Whether the request's records fit `schema`. An unpartitioned table encodes the key of a write itself.
    fn has_valid_records(&self, schema: &Schema) -> bool {
        let is_rekeyed = || matches!(*self.request, Request::Write(_)) && !self.to.is_partition();
        schema.has_records_of(&self.schema)
            || is_rekeyed() && schema.with_keys_of(&self.schema).has_records_of(&self.schema)
    }

    /// Adopts the replica's schema if it differs, and makes errors name the whole table.
    fn receive(&self, reply: Result<Reply, TableError>) -> Result<Reply, TableError> {
        let causes = &self.table.router.causes;
        match reply {
            Ok(Reply::OtherSchema { schema, since }) => {
                let current = serde_json::from_str(&schema).map_err(|_| undecodable())?;
                self.table.current().renew_schema(current, since);
                Ok(Reply::OtherSchema { schema, since })
            }
            Ok(Reply::Refused(refusal)) => Err(refusal.into_error(self.table.name(), causes)),
            Err(error) if self.to.is_partition() => Err(error.with_table(self.table.name())),
            Ok(mut reply) => {
                if self.request.may_add_record() {
                    self.table.record_write();
                }
                search_limit::receive(|| reply.record_bytes())?;
                reply.offset_versions(self.table.version_offset(self.to.epoch()));
                Ok(reply)
            }
            Err(error) => Err(error),
        }
    }

    async fn send(&self, peer: Peer, address: Address) -> Result<Option<Reply>, TableError> {
        *self.last_node.lock() = Node::Other(peer.node());
        let (schema, is_in_session) = (self.schema_version()?, self.pinned_to.is_some());
        let envelope = Envelope { address, schema, is_in_session, request: &*self.request };
        let request = to_record(&envelope)?.into_bytes();
        let Some(reply) = peer.send(Protocol::Operation, request).await? else { return Ok(None) };
        let (reply,) = RecordRef::parse(&reply).and_then(from_record).map_err(|_| undecodable())?;
        Ok(Some(reply))
    }
}

impl Call for TableCall {
    type Reply = Result<Reply, TableError>;

    fn destination(&self) -> &Destination {
        &self.to
    }

    fn locate(&self) -> Location {
        // The handle decides, because the name may belong to a newer table by now.
        let table = self.table.current();
        match (table.is_dropped(), self.to.is_partition()) {
            (true, true) => return Location::Outdated,
            (true, false) => return Location::Missing(table.dropped_error()),
            (false, _) => {}
        }
        let is_elsewhere = table.is_remote() || self.to.is_partition();
        match table.router.catalog() {
            Some(catalog) if is_elsewhere || table.is_shared() => {
                match (catalog.directory().locate(&self.to), self.pinned_to) {
                    (Location::Here { group: Some(group), .. }, Some(Node::Other(_))) => {
                        Location::Remote { group }
                    }
                    (location, _) => location,
                }
            }
            _ if is_elsewhere => Location::Missing(StoreError::Closed.into()),
            _ => Location::Here { table, group: None },
        }
    }

    fn only_reads(&self) -> bool {
        self.request.is_repeatable()
    }

    fn needs_first_replica(&self) -> bool {
        matches!(*self.request, Request::JoinQueue(_))
    }

    fn is_outdated(&self) -> bool {
        self.schema_version().is_err()
    }

    fn outlasts_schema_change(&self) -> bool {
        // A staging session can meet the fence of the previous job, which is lifted after that job has ended.
        matches!(
            *self.request,
            Request::Read(_) | Request::RecordsAfter(..) | Request::History(_) | Request::OpenStaging(_)
        )
    }

    fn run_here(&self, table: Arc<Table>) -> Attempting<'_, Self::Reply> {
        *self.last_node.lock() = Node::Own;
        Box::pin(async move { self.receive(table.serve(self.schema_version()?, &self.request).await) })
    }

    fn run_on(&self, peer: Peer, address: Address) -> Attempting<'_, Option<Self::Reply>> {
        if let Some(holder) = self.pinned_to
            && holder != Node::Other(peer.node())
        {
            return Box::pin(std::future::ready(self.decline(holder)));
        }
        Box::pin(async move { Some(self.receive(self.send(peer, address).await.transpose()?)) })
    }

    fn failed(error: TableError) -> Self::Reply {
        Err(error)
    }

    fn outcome(reply: &Self::Reply) -> Outcome {
        match reply {
            Ok(Reply::OtherSchema { .. }) => Outcome::Rejected(Rejected::StaleSchema),
            Ok(Reply::NoSession) => Outcome::Rejected(Rejected::Unavailable),
            Ok(_) => Outcome::Done,
            Err(error) => Outcome::of(error),
        }
    }
}
