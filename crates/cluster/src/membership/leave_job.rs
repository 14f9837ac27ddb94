//! A detached leave: the job that removes a node from its cluster, even if the node restarts meanwhile.
//!
//! The leaving node runs the job as a series of rounds (`leaving.rs`). An attempt on another node only hands the job
//! back, or completes it once the member is gone.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::FusedFuture as _;
use mnemon_api::{ErrorCode, Failure, Leave};
use mnemon_control::{AttemptId, Job, JobChange, JobLog, JobReply, JobSpec, Jobs, Verdict, run_attempt};
use mnemon_links::NodeId;
use mnemon_store::{GroupId, Replica as _, SchemaJob, StoreError};
use mnemon_table::TableError;
use tokio::time::sleep;

use super::State;
use super::leaving::{POLL_INTERVAL, not_committed, refused, unconfirmed_removal};
use crate::health::status::ClusterStatus;
use crate::network::node_state::{Goal, Phase, Reason};
use crate::replicas::groups::GroupController;

/// Precedes the node's name in the job's `table`. No table has such a name.
const NODE_PREFIX: char = '@';
/// An attempt first waits a second for each earlier one, up to this limit, because it pauses eventual writes.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The node that a job removes. Its goal is the node's ID, because a new node can take over the name.
pub(crate) fn leaving_node(job: &Job) -> Option<NodeId> {
    let goal = job.spec.goal.as_deref().filter(|_| job.spec.table.starts_with(NODE_PREFIX))?;
    Some(NodeId(u128::from_be_bytes(goal.try_into().ok()?)))
}

fn has_leave_job(jobs: &Jobs, node: NodeId) -> bool {
    jobs.unfinished().any(|job| leaving_node(job) == Some(node))
}

impl GroupController {
    /// Whether a node is leaving, with a job or without one.
    pub(crate) fn is_leaving(&self, node: NodeId) -> bool {
        node == self.peers.own() && self.peers.states.is_leaving()
            || self.peers.current_state(node).is_some_and(|state| state.phase.is_leaving())
            || self
                .copies
                .get(GroupId::MAIN)
                .is_some_and(|main| has_leave_job(&main.member.jobs().borrow(), node))
    }
}

impl ClusterStatus {
    /// Submits the job that removes this node, unless it exists. Returns its ID.
    pub async fn start_leave(&self, request: Leave) -> Result<u64, Failure> {
        let (main, own) = (self.present()?, self.peers.own());
        main.read().await.map_err(|cause| not_committed(&cause))?;
        if let Some(job) = main.jobs().borrow().unfinished().find(|job| leaving_node(job) == Some(own)) {
            return Ok(job.id.0);
        }
        self.check_may_leave(&main)?;
        self.check_no_local_rows(request)?;
        let name =
            self.name_of(own).ok_or_else(|| refused("ERR", "this node has already left its cluster"))?;
        let spec = JobSpec {
            table: format!("{NODE_PREFIX}{name}"),
            description: "leave".to_owned(),
            goal: Some(own.0.to_be_bytes().to_vec()),
            resumes: true,
        };
        match main.change_job(JobChange::Submit(spec, name)).await.map_err(|cause| not_committed(&cause))? {
            JobReply::Submitted(job, _) => Ok(job.0),
            _ => Err(Failure::new(
                ErrorCode::Moving,
                "another job for a node of this name has not ended; retry shortly".to_owned(),
            )),
        }
    }

    fn name_of(&self, node: NodeId) -> Option<String> {
        self.members().into_iter().find(|member| member.node == node.0).map(|member| member.name)
    }

    /// Runs an attempt of the job that removes `node`.
    pub(crate) async fn run_leave_job(
        self,
        log: Arc<dyn JobLog>,
        (job, node): (Job, NodeId),
        attempt: AttemptId,
    ) {
        let progress = SchemaJob::default();
        let work = async {
            match self.name_of(node) {
                None => Verdict::Done,
                Some(_) if node == self.peers.own() => {
                    self.attempt_leave(&log, &job, attempt, &progress).await
                }
                Some(name) if self.peers.can_reach(node) => Verdict::HandOver(name),
                Some(name) => Verdict::interrupted(format!("node {name} is unreachable")),
            }
        };
        let mut work = pin!(work.fuse());
        run_attempt(&*log, attempt, &progress, work.as_mut()).await;
        // The removal itself ends the attempt, so a round that has requested it must finish.
        if !work.is_terminated() && !progress.cancel() {
            work.await;
        }
    }

    async fn attempt_leave(
        &self,
        log: &Arc<dyn JobLog>,
        job: &Job,
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Verdict {
        sleep(Duration::from_secs(job.interruptions.into()).min(DELAY_MAX)).await;
        drop(self.state.clone().wait_for(|state| *state == State::In).await);
        let _between_rounds = self.peers.states.hold(Reason::Phase(Phase::Draining(Goal::Leave)));
        let refusal = loop {
            let decide =
                async { log.record(JobChange::Decide(attempt)).await.and_then(|()| progress.decide()) };
            let Err(failure) = self.leave_round(progress, decide.boxed()).await else { return Verdict::Done };
            match failure.code() {
                Some(ErrorCode::Moving) => sleep(POLL_INTERVAL).await,
                Some(ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown | ErrorCode::Joining) => {
                    return Verdict::interrupted(failure.message);
                }
                // An earlier attempt's request for the removal may still arrive.
                _ if job.is_decided => {
                    let message = unconfirmed_removal("this node", &failure.message).message;
                    break TableError::from(StoreError::OutcomeUnknown(message)).into();
                }
                _ => break mnemon_control::Failure { message: failure.message, error: None },
            }
        };
        match log.record(JobChange::Undecide(attempt)).await {
            Ok(()) => Verdict::Failed(refusal),
            Err(cause) => Verdict::interrupted(cause.to_string()),
        }
    }
}
