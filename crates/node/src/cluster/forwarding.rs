//! Forwards client and library requests to a node that has the table.

use std::pin::Pin;

use mnemon_cluster::{MAX_BODY_BYTES, NodeId};
use mnemon_resp::{Answer, ClusterMap, Forwarded, ForwardedReply, Relay, SubscriptionKind};
use mnemon_store::StoreError;
use tokio::time::{Instant, sleep};

use super::groups::GroupController;
use super::placer::{ClusterTables, POLL_INTERVAL, RUN_WITHIN};
use super::service::{Reply, Request, decode, encode, run_forwarded};

impl Relay for ClusterTables {
    fn map(&self, tables: &[String]) -> ClusterMap {
        self.map_for_clients(tables)
    }

    fn publish(&self, is_shard: bool, channel: &[u8], text: &[u8]) {
        self.controller.peers.publish(is_shard, channel, text);
    }

    fn subscribers_changed(&self, kind: SubscriptionKind, name: &[u8]) {
        self.controller.peers.subscribers.changed(kind, name);
    }

    fn subscribers_reported(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.controller.peers.subscribers.reported()
    }

    fn forward(&self, command: Forwarded) -> Pin<Box<dyn Future<Output = Answer> + Send>> {
        let ran = self.run_on(command.group, command.table.clone(), Request::Run(command.encode()));
        Box::pin(async move {
            match ran.await {
                Ok(reply) => ForwardedReply::decode(reply).into(),
                Err(refused) => Answer::refused(&refused.into()),
            }
        })
    }
}

impl ClusterTables {
    /// Runs a request at most once on a node that has the group, and returns the reply. Retries stop when
    /// `table`, the target of the request, moves to another group.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `TooLarge`.
    pub(super) fn run_on(
        &self,
        group: u32,
        table: Option<String>,
        request: Request,
    ) -> impl Future<Output = Result<Vec<u8>, StoreError>> + Send + use<> {
        let this = Self { controller: self.controller.clone() };
        async move {
            let GroupController { peers, catalog, timing, .. } = &this.controller;
            let (bytes, began) = (encode(&request), Instant::now());
            if bytes.len() > MAX_BODY_BYTES {
                return Err(StoreError::TooLarge { bytes: bytes.len(), limit: MAX_BODY_BYTES });
            }
            let mut unable = None;
            loop {
                let holders = this.reachable(group);
                if let Some(answer) = this.ask_in_turn(&holders, &bytes, &mut unable).await? {
                    return Ok(answer);
                }
                // This node may have received a replica in the meantime.
                if table.as_ref().is_some_and(|table| catalog.placed_here(table) == Some(group))
                    && let Reply::Ran(answer) = Box::pin(run_forwarded(peers, catalog, &request)).await
                {
                    return Ok(answer);
                }
                // While a table is moving, its current holders may differ from its placement.
                let mut others: Vec<NodeId> = peers.members.all().into_values().collect();
                others.retain(|node| !holders.contains(node) && peers.can_reach(*node));
                if let Some(answer) = this.ask_in_turn(&others, &bytes, &mut unable).await? {
                    return Ok(answer);
                }
                let has_moved = table.as_ref().is_some_and(|table| catalog.group_of(table) != Some(group));
                if began.elapsed() >= timing.request_timeout || has_moved || this.are_all_away(group) {
                    return unable.ok_or_else(|| StoreError::NoQuorum(this.refusal(group)));
                }
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Tries `nodes` in order and returns the reply of the first that runs the request. `unable` receives the
    /// last refusal from a node that has a replica.
    async fn ask_in_turn(
        &self,
        nodes: &[NodeId],
        request: &[u8],
        unable: &mut Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        for node in nodes {
            match self.controller.peers.links().call(*node, request.to_vec(), RUN_WITHIN).await {
                Ok(reply) => match decode(&reply) {
                    Some(Reply::Ran(answer)) => return Ok(Some(answer)),
                    Some(Reply::Unable(answer)) => *unable = Some(answer),
                    // The node did not run the request.
                    Some(_) => {}
                    None => {
                        let cause = "the node that has the table sent a malformed reply";
                        return Err(StoreError::OutcomeUnknown(cause.to_owned()));
                    }
                },
                Err(cause) if cause.is_outcome_unknown() => {
                    return Err(StoreError::OutcomeUnknown(cause.to_string()));
                }
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Whether all nodes of a group have been absent for longer than the request timeout.
    fn are_all_away(&self, group: u32) -> bool {
        let is_away = |node: &u128| {
            let absence = self.controller.peers.absence(NodeId(*node));
            absence.is_some_and(|absence| absence.since.elapsed() >= self.controller.timing.request_timeout)
        };
        self.controller.nodes_of(group).is_some_and(|nodes| !nodes.is_empty() && nodes.iter().all(is_away))
    }
}
