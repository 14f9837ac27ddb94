//! Requests are served in time even if a member fails while its group is asleep or falling asleep.
//!
//! Time advances in ticks, and members are notified of closed connections as the real links would do.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use mnemon_disc::testing::Fate;
use mnemon_store::{CommitResult, Replica, StoreError, Unsynced};
use mnemon_testkit::{Seed, scaled};
use tokio::sync::oneshot::Receiver as Awaited;

use super::node::Running;
use super::{ELECTION_TICKS, Storm, TICK_MS};
use crate::engine::Engine;
use crate::entry::Body;
use crate::members::MemberId;
use crate::proposals::Answer;

const MEMBERS: usize = 3;
/// The deadline in ticks (five seconds) for a request while a quorum is up. With frame loss, some elections
/// fail and it takes longer.
const SERVED_WITHIN: usize = 100;
const SERVED_IN_SPITE_OF_LOSSES: usize = 400;
/// Ticks of silence after which the links report it, and after which they close the connection.
const SUSPECT_TICKS: usize = 20;
const SILENT: usize = 60;

/// What happens to a member while the others sleep, or are about to.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    Killed,
    Restarted,
    Frozen,
    CutOff,
}

const FAULTS: [Fault; 5] = [Fault::None, Fault::Killed, Fault::Restarted, Fault::Frozen, Fault::CutOff];

struct SleepScenario {
    storm: Storm,
    /// The percentage of frames lost.
    losses: u64,
    fault: Fault,
    /// The affected node, and how many ticks the fault has lasted.
    victim: usize,
    lasts: usize,
    /// The victim's state while it is frozen.
    frozen: Option<Running>,
    /// Pending disconnect notifications: recipient, peer and length of the silence.
    news: Vec<(usize, usize, Duration)>,
}

impl SleepScenario {
    fn number(&self, at: usize) -> MemberId {
        self.storm.nodes[at].number
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.storm.random.below(limit as u64)).unwrap()
    }

    fn is_asleep(&self, at: usize) -> bool {
        self.storm.nodes[at].running.as_ref().is_some_and(|running| running.engine.is_asleep())
    }

    fn asleep(&self) -> usize {
        (0..MEMBERS).filter(|at| self.is_asleep(*at)).count()
    }

    /// The next frame that can arrive.
    fn next_frame(&self) -> Option<usize> {
        let victim = self.number(self.victim);
        let is_cut = |number: MemberId| self.fault == Fault::CutOff && number == victim;
        self.storm.frames.lock().iter().position(|(from, to, _)| !is_cut(*from) && !is_cut(*to))
    }

    /// Delivers up to `most` frames and lets all members process them.
    fn deliver(&mut self, most: usize) {
        for _ in 0..most {
            self.storm.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(Running::sync);
            self.storm.work();
            let Some(place) = self.next_frame() else { return };
            if self.storm.random.below(100) < self.losses {
                self.storm.frames.lock().remove(place);
            } else {
                self.storm.deliver_in_order(place);
            }
        }
    }

    fn deliver_disconnects(&mut self) {
        for (to, of, silence) in std::mem::take(&mut self.news) {
            let of = self.number(of);
            if let Some(raft_replica) = self.storm.present.lock().get(&self.number(to)) {
                raft_replica.parted(of, silence);
            }
        }
    }

    /// Reports the victim's connections as silent or closed.
    fn part(&mut self, silence: Duration) {
        for other in (0..MEMBERS).filter(|other| *other != self.victim) {
            self.news.push((other, self.victim, silence));
            // A frozen member notices nothing until it resumes.
            if self.fault != Fault::Frozen || silence.is_zero() {
                self.news.push((self.victim, other, silence));
            }
        }
    }

    fn tick(&mut self) {
        self.storm.clock.advance(TICK_MS);
        self.storm.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(Running::tick);
        self.lasts += 1;
        if matches!(self.fault, Fault::Frozen | Fault::CutOff) {
            match self.lasts {
                SUSPECT_TICKS => self.part(Duration::from_millis(TICK_MS * SUSPECT_TICKS as u64)),
                SILENT => self.part(Duration::ZERO),
                _ => {}
            }
        }
        // Notifications are sometimes delayed.
        if self.storm.random.below(3) > 0 {
            self.deliver_disconnects();
        }
        self.deliver(usize::MAX);
    }

    /// Idles until all members sleep, or until some are about to.
    fn idle_until_asleep(&mut self, is_early: bool) {
        self.deliver_disconnects();
        for _ in 0..10 * ELECTION_TICKS {
            self.storm.clock.advance(TICK_MS);
            self.storm.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(Running::tick);
            self.storm.work();
            if is_early && self.storm.engines().any(Engine::has_offered_sleep) {
                let some = self.below(10);
                return self.deliver(some);
            }
            self.deliver(usize::MAX);
        }
    }

    fn begin(&mut self, fault: Fault) {
        (self.fault, self.victim, self.lasts) = (fault, self.below(MEMBERS), 0);
        match fault {
            Fault::None | Fault::CutOff => {}
            Fault::Killed | Fault::Restarted => {
                let present = self.storm.present.clone();
                self.storm.nodes[self.victim].crash(Fate::Kept, &present);
                self.part(Duration::ZERO);
                if fault == Fault::Restarted {
                    for _ in 0..self.below(3) {
                        self.tick();
                    }
                    self.storm.start(self.victim);
                }
            }
            Fault::Frozen => self.frozen = self.storm.nodes[self.victim].running.take(),
        }
    }

    fn end(&mut self) {
        if let Some(running) = self.frozen.take() {
            self.storm.nodes[self.victim].running = Some(running);
        }
        if matches!(self.fault, Fault::Frozen | Fault::CutOff) && self.lasts >= SILENT {
            // Drop the frames that were in flight on the closed connections.
            let victim = self.number(self.victim);
            self.storm.frames.lock().retain(|(from, to, _)| ![*from, *to].contains(&victim));
        }
        self.fault = Fault::None;
        self.storm.start_all();
    }

    /// Picks a member that can serve clients: it is running and reaches another member.
    fn server(&mut self) -> usize {
        let is_out = matches!(self.fault, Fault::Killed | Fault::Frozen | Fault::CutOff);
        let other = 1 + self.below(MEMBERS - 1);
        if is_out { (self.victim + other) % MEMBERS } else { self.below(MEMBERS) }
    }

    /// Writes or reads on a member and returns the number of ticks taken.
    fn ask(&mut self, what: &str) -> usize {
        let at = self.server();
        let mut request = self.request(at);
        let within = if self.losses == 0 { SERVED_WITHIN } else { SERVED_IN_SPITE_OF_LOSSES };
        for ticks in 0..within {
            self.deliver(usize::MAX);
            if request.is_done() {
                return ticks;
            }
            self.tick();
        }
        let leaders: Vec<_> = (0..MEMBERS)
            .map(|at| {
                let running = self.storm.nodes[at].running.as_ref();
                running.map(|running| {
                    (
                        (running.engine.member.term(), running.engine.member.leader()),
                        running.engine.is_asleep(),
                    )
                })
            })
            .collect();
        panic!("member {at} is not served, {what}, {:?} of member {}: {leaders:?}", self.fault, self.victim);
    }

    fn request(&mut self, at: usize) -> Request {
        if self.below(2) == 0 {
            return Request::Write(self.storm.propose(at, &Body::Nothing).unwrap());
        }
        Request::Read(self.storm.nodes[at].running.as_ref().unwrap().raft_replica.read())
    }
}

enum Request {
    Write(Awaited<Answer>),
    Read(CommitResult<Result<(), StoreError>>),
}

impl Request {
    fn is_done(&mut self) -> bool {
        match self {
            // Requests never time out here, so an unknown outcome means that the write arrived in a snapshot.
            Self::Write(answer) => matches!(
                answer.try_recv(),
                Ok(Answer::Schema(Ok(())) | Answer::Failed(StoreError::OutcomeUnknown(_)))
            ),
            Self::Read(CommitResult::Ready(answer) | CommitResult::Unsynced(Unsynced { answer, .. })) => {
                answer.is_ok()
            }
            Self::Read(CommitResult::Later(answer)) => {
                matches!(answer.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(())))
            }
        }
    }
}

fn night(seed: &Seed, number: u64) -> SleepScenario {
    let storm = Storm::new(MEMBERS as u64, seed.random(number));
    storm.frames.lock().clear();
    let losses = [0, 0, 3, 10][usize::try_from(number % 4).unwrap()];
    let (fault, news) = (Fault::None, Vec::new());
    SleepScenario { storm, losses, fault, victim: 0, lasts: 0, frozen: None, news }
}

#[test]
fn a_group_without_requests_sleeps_and_sends_nothing() {
    let seed = Seed::of("a_group_without_requests_sleeps_and_sends_nothing");
    let mut night = night(&seed, 0);
    let falls_asleep = (0..10 * ELECTION_TICKS).any(|_| {
        night.tick();
        night.asleep() == MEMBERS
    });
    assert!(falls_asleep);
    for _ in 0..1_000 {
        night.tick();
        assert!(night.asleep() == MEMBERS && night.storm.frames.lock().is_empty());
    }
    assert!(night.ask("after a long sleep") <= 1, "it needs no election");
}

#[test]
fn a_sleeping_group_serves_in_time_whatever_happens_to_a_member() {
    let seed = Seed::of("a_sleeping_group_serves_in_time_whatever_happens_to_a_member");
    let cases = u64::from(mnemon_testkit::cases(scaled(6, 20)));
    let (mut from_sleep, mut half_asleep, mut slowest) = (0, 0, 0);
    // Few storms catch a group while it falls asleep, so more run until one has.
    for number in 0..20 * cases {
        if number >= cases && from_sleep > 0 && half_asleep > 0 {
            break;
        }
        let mut night = night(&seed, number);
        for _ in 0..40 {
            let is_early = night.below(4) > 0;
            night.idle_until_asleep(is_early);
            let asleep = night.asleep();
            from_sleep += usize::from(asleep == MEMBERS);
            half_asleep += usize::from((1..MEMBERS).contains(&asleep));
            let fault = FAULTS[night.below(FAULTS.len())];
            night.begin(fault);
            let wait = [0, night.below(30), night.below(200)][night.below(3)];
            (0..wait).for_each(|_| night.tick());
            let what = format!("storm {number}, {asleep} had slept, {wait} ticks later");
            slowest = slowest.max(night.ask(&what));
            night.end();
            night.ask(&format!("{what}, and it is over"));
        }
    }
    println!(
        "{from_sleep} from sleep, {half_asleep} in the middle of it; the slowest answer took {slowest} ticks"
    );
    assert!(from_sleep > 0 && half_asleep > 0);
}
