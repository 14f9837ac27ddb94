//! Translates node states for peers of format level 18.
//!
//! Such a node has a request for each [`Reason`], and repeats it while the reason applies. It withdraws only a leave, so
//! the other reasons end when the requests do.

use std::time::Duration;

use tokio::time::Instant;

use super::node_state::{Goal, NodeState, Phase, Reason};
use super::wire::Request;

const LEAVING: Reason = Reason::Phase(Phase::Draining(Goal::Leave));

/// The requests that describe a state.
pub(super) fn requests(state: NodeState) -> Vec<Request> {
    let NodeState { phase, is_stalled, is_overloaded, .. } = state;
    let all = [
        (Request::Leaving, phase.is_leaving()),
        (Request::Staying, !phase.is_leaving()),
        (Request::Stopping, phase.is_stopping()),
        (Request::Closing, phase == Phase::Closing),
        (Request::Disconnecting, matches!(phase, Phase::Disconnecting(_))),
        (Request::Stalled, is_stalled),
        (Request::Overloaded, is_overloaded),
    ];
    all.into_iter().filter_map(|(request, applies)| applies.then_some(request)).collect()
}

/// Whether the receiver would forget this state unless it is repeated.
pub(super) fn must_repeat(state: NodeState) -> bool {
    NodeState { sequence: 0, ..state } != NodeState::default()
}

/// One request of such a node about itself.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Announcement {
    /// A reason applies for some time, or until the node restarts.
    Applies(Reason, Option<Duration>),
    Staying,
}

impl Announcement {
    /// `is_leaving` says whether the sender is known to be leaving, because `Disconnecting` names no goal.
    pub(crate) fn from_request(request: &Request, is_leaving: impl FnOnce() -> bool) -> Option<Self> {
        let (reason, seconds) = match request {
            Request::Staying => return Some(Self::Staying),
            Request::Leaving => (LEAVING, Some(30)),
            // The job in the main group stands for the rest of this leave.
            Request::LeaveStarted => (LEAVING, Some(1)),
            Request::Stopping => (Reason::Phase(Phase::Draining(Goal::Stop)), None),
            Request::Closing => (Reason::Phase(Phase::Closing), None),
            Request::Disconnecting => {
                let goal = if is_leaving() { Goal::Leave } else { Goal::Stop };
                (Reason::Phase(Phase::Disconnecting(goal)), Some(5))
            }
            Request::Stalled => (Reason::Stalled, Some(6)),
            Request::Overloaded => (Reason::Overloaded, Some(30)),
            _ => return None,
        };
        Some(Self::Applies(reason, seconds.map(Duration::from_secs)))
    }
}

/// The reasons that one incarnation has announced, each with the time at which it ends.
#[derive(Default)]
pub(super) struct Announcements(Vec<(Reason, Option<Instant>)>);

impl Announcements {
    pub(super) fn record(&mut self, announcement: Announcement) {
        match announcement {
            Announcement::Applies(reason, time) => {
                self.0.retain(|(known, _)| *known != reason);
                self.0.push((reason, time.map(|time| Instant::now() + time)));
            }
            Announcement::Staying => {
                self.0.retain(|(known, _)| !matches!(known, Reason::Phase(phase) if phase.is_leaving()));
            }
        }
    }

    pub(super) fn state(&self) -> NodeState {
        let current = self.0.iter().filter(|(_, until)| until.is_none_or(|until| Instant::now() < until));
        NodeState::from_reasons(current.map(|(reason, _)| *reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receive(announcements: &mut Announcements, requests: &[Request]) -> NodeState {
        for request in requests {
            let is_leaving = || announcements.state().phase.is_leaving();
            let announcement = Announcement::from_request(request, is_leaving).unwrap();
            announcements.record(announcement);
        }
        announcements.state()
    }

    #[tokio::test]
    async fn the_states_of_a_failed_leave_and_a_stop_survive_the_translation() {
        let mut announcements = Announcements::default();
        for phase in [
            Phase::Draining(Goal::Leave),
            Phase::Disconnecting(Goal::Leave),
            Phase::Serving,
            Phase::Draining(Goal::Stop),
            Phase::Closing,
            Phase::Disconnecting(Goal::Stop),
        ] {
            let state = NodeState { sequence: 0, phase, is_stalled: true, is_overloaded: true };
            assert_eq!(receive(&mut announcements, &requests(state)), state);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_stop_outlasts_its_requests() {
        let mut announcements = Announcements::default();
        receive(&mut announcements, &[Request::Leaving, Request::Stalled, Request::Overloaded]);
        tokio::time::advance(Duration::from_secs(30)).await;
        assert_eq!(announcements.state(), NodeState::default());

        let stopping = receive(&mut announcements, &[Request::Stopping]);
        tokio::time::advance(Duration::from_secs(3_600)).await;
        assert_eq!(announcements.state(), stopping);
    }
}
