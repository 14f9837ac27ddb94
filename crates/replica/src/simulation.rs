//! A seeded, single-threaded simulation of a group. During the fault phase (the storm), members lose power
//! and restart from their disks, syncs are delayed, frames are lost, delayed, duplicated and reordered,
//! snapshots are frequent, and nodes (including leaders) are added and removed. After the faults stop, all
//! replicas must converge and contain every acknowledged commit exactly once.

mod addresses;
mod announcing;
mod arbiter;
mod calls;
mod catching_up;
mod full_disc;
mod leases;
mod names;
mod node;
mod outdated;
mod quiescence;
mod reads;
mod receipts;
mod resending;
mod succession;
mod two_voters;

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_disc::testing::Fate;
use mnemon_store::{
    Commit, GroupId, IndexId, Kind, ManualClock, NewTable, Op, Replica, SchemaChange, Store, StoreError,
    TableId, TableOp, TableOptions, Value,
};
use mnemon_testkit::{Random, Seed, TableState, scaled};
use tokio::sync::oneshot::Receiver as Awaited;
use tokio::sync::oneshot::error::TryRecvError;

use self::arbiter::Arbiter;
use self::node::{Frames, Node, Present, Running, member};
use crate::engine::Engine;
use crate::entry::{Body, encode};
use crate::members::MemberId;
use crate::proposals::Answer;

const ELECTION_TICKS: usize = 10;
const TICK_MS: u64 = 50;
const TABLE: TableId = TableId::of_group(GroupId::MAIN, mnemon_store::group::FIRST_AUTO_TABLE_NUMBER);
const STEPS: u64 = 20_000;
/// Number of fault-free rounds within which the group must settle.
const CALM_ROUNDS: usize = 4_000;

struct Storm {
    /// The initial number of members. One extra node joins later, and removed nodes rejoin with new IDs.
    founders: u64,
    nodes: Vec<Node>,
    frames: Frames,
    present: Present,
    random: Random,
    /// Shared by all members, so their clocks run at the same rate.
    clock: Arc<ManualClock>,
    /// The key of each commit, with the receiver for its result.
    asked: Vec<(String, Awaited<Answer>)>,
    /// The receivers for the results of calls.
    calls: Vec<Awaited<Answer>>,
    leaders: BTreeMap<u64, MemberId>,
    identities: u64,
    /// The member that is partitioned from the others, or 0 for none.
    cut_off: MemberId,
    /// Writes per thousand steps. Some groups are nearly idle.
    writes: u64,
    /// How often a member was observed holding a lease.
    leases: u64,
    arbiter: Arbiter,
    /// How often one of two voters continued alone.
    survivals: u64,
    /// What has been applied anywhere, by the entry's index.
    committed: BTreeMap<u64, Vec<u8>>,
}

impl Storm {
    fn new(founders: u64, random: Random) -> Self {
        let mut storm = Self {
            founders,
            nodes: (1..=founders + 1).map(|identity| Node::new(identity, founders)).collect(),
            frames: Frames::default(),
            present: Present::default(),
            random,
            clock: Arc::new(ManualClock::at(1_000)),
            asked: Vec::new(),
            calls: Vec::new(),
            leaders: BTreeMap::new(),
            identities: founders + 1,
            cut_off: MemberId::NONE,
            writes: 0,
            leases: 0,
            arbiter: Arbiter::default(),
            survivals: 0,
            committed: BTreeMap::new(),
        };
        storm.writes = [2, 90][usize::try_from(storm.random.below(2)).unwrap()];
        storm.start_all();
        let mut made = storm.reserve(0, "t").unwrap();
        storm.calm();
        assert!(matches!(made.try_recv(), Ok(Answer::Table(Ok(TABLE)))));
        let open = SchemaChange::Version { table: TABLE, version: 2, sealed: false };
        let mut opened = storm.propose(0, &Body::Schema(open)).unwrap();
        storm.calm();
        assert!(matches!(opened.try_recv(), Ok(Answer::Schema(Ok(())))));
        storm
    }

    /// Reserves a table and never opens it, so it is dropped after the member crashes.
    fn reserve(&self, at: usize, name: &str) -> Option<Awaited<Answer>> {
        let (spec, definition) = (TableOptions::new(Kind::Set), name.as_bytes().to_vec());
        let name = name.to_owned();
        self.propose(
            at,
            &Body::Table(NewTable {
                name,
                number: None,
                version: 1,
                spec,
                indexes: vec![IndexId::on(1)],
                definition,
            }),
        )
    }

    fn start(&mut self, at: usize) {
        if self.nodes[at].number == MemberId::NONE {
            let node = member(self.nodes[at].identity).node;
            let members = self.engines().flat_map(|engine| engine.machine.members.values());
            let number = members.filter(|member| member.node == node).map(|member| member.number).next();
            self.nodes[at].number = number.unwrap_or(MemberId::NONE);
        }
        if self.nodes[at].running.is_none() && self.nodes[at].number != MemberId::NONE {
            let (frames, present, clock) = (self.frames.clone(), self.present.clone(), self.clock.clone());
            self.nodes[at].start(&frames, &present, &clock);
        }
    }

    fn engines(&self) -> impl Iterator<Item = &Engine> {
        self.nodes.iter().filter_map(|node| Some(&node.running.as_ref()?.engine))
    }

    /// Wipes a removed member once a quorum has confirmed its removal, so that it can rejoin as a new one.
    fn wipe_if_removed(&mut self, at: usize) {
        let number = self.nodes[at].number;
        if number == MemberId::NONE {
            return;
        }
        match self.nodes[at].removal_confirmed.as_mut().map(Awaited::try_recv) {
            Some(Ok(Answer::Schema(Ok(())))) => {
                self.present.lock().remove(&number);
                self.identities += 1;
                self.nodes[at] = Node::new(self.identities, self.founders);
            }
            Some(Err(TryRecvError::Empty)) => {}
            _ => {
                let knows = |node: &Node| {
                    let machine = node.running.as_ref().map(|running| &running.engine.machine);
                    machine.is_some_and(|machine| {
                        number <= machine.last_member && !machine.members.contains_key(&number)
                    })
                };
                let found = (0..self.nodes.len()).find(|other| *other != at && knows(&self.nodes[*other]));
                self.nodes[at].removal_confirmed =
                    found.and_then(|other| self.propose(other, &Body::Nothing));
            }
        }
    }

    fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|at| self.start(at));
    }

    fn any(&mut self) -> usize {
        usize::try_from(self.random.below(self.founders + 1)).unwrap()
    }

    /// Delivers a frame and keeps the others in their order, as links do.
    fn deliver_in_order(&mut self, at: usize) {
        let frame = self.frames.lock().remove(at);
        self.hand_over_frame(frame);
    }

    fn deliver(&mut self, at: usize) {
        let frame = self.frames.lock().swap_remove(at);
        self.hand_over_frame(frame);
    }

    fn hand_over_frame(&mut self, (from, to, frame): (MemberId, MemberId, Vec<u8>)) {
        if let Some(raft_replica) = self.present.lock().get(&to) {
            raft_replica.receive(from, &frame);
        }
    }

    fn propose(&self, at: usize, body: &Body<'_>) -> Option<Awaited<Answer>> {
        let running = self.nodes[at].running.as_ref()?;
        running.engine.propose_for_test(encode(body).unwrap())
    }

    /// Proposes one commit on the node at index `at`, if it is running.
    fn ask(&mut self, at: usize) {
        let key = format!("k{}", self.asked.len());
        let op = Op::Increment { key: key.as_bytes().into(), by: 1 };
        let commit = Commit { ops: vec![TableOp { table: TABLE, op }], ..Commit::default() };
        if let Some(answer) = self.propose(at, &Body::Commit(commit)) {
            self.asked.push((key, answer));
        }
    }

    fn step(&mut self) {
        let at = self.any();
        let waiting = self.frames.lock().len() as u64;
        let choice = self.random.below(1_000);
        match choice {
            0..600 if waiting > 0 => {
                let place = usize::try_from(self.random.below(waiting)).unwrap();
                let (from, to, _) = self.frames.lock()[place];
                match self.random.below(100) {
                    // Some frames on a cut link are delayed, and the rest are lost.
                    fate if [from, to].contains(&self.cut_off) => {
                        if fate < 20 {
                            drop(self.frames.lock().swap_remove(place));
                        }
                    }
                    0..5 => drop(self.frames.lock().swap_remove(place)),
                    5..8 => {
                        let again = self.frames.lock()[place].clone();
                        self.frames.lock().push(again);
                    }
                    _ => self.deliver(place),
                }
            }
            0..720 => self.nodes[at].running.iter_mut().for_each(Running::sync),
            720..740 => self.nodes[at].running.iter_mut().for_each(Running::finish_job),
            740..800 => self.tick(),
            // Served under a lease or by a ReadIndex request.
            800..870 => {
                if let Some(Running { raft_replica, .. }) = &self.nodes[at].running {
                    drop(raft_replica.read());
                }
            }
            870..880 => self.survive(at, false),
            880 => drop(self.reserve(at, &format!("reserved by {at}"))),
            881..970 if choice < 881 + self.writes && choice.is_multiple_of(3) => self.call(at),
            881..970 if choice < 881 + self.writes => self.ask(at),
            881..970 => {}
            970..975 => self.wipe_if_removed(at),
            975..980 => {
                self.cut_off =
                    if self.cut_off == MemberId::NONE { self.nodes[at].number } else { MemberId::NONE }
            }
            980..986 => {
                let newcomer =
                    self.nodes.iter().find(|node| node.number == MemberId::NONE).map(|node| node.identity);
                let other = self.any();
                let leads = |running: &&Running| running.engine.member.is_leader();
                let leader = self.nodes.iter().filter_map(|node| node.running.as_ref()).find(leads);
                if let Some(Running { raft_replica, .. }) = leader {
                    match newcomer {
                        Some(identity) => raft_replica.add_member(member(identity), None),
                        None => raft_replica.remove_member(self.nodes[other].number),
                    }
                }
            }
            986 => {
                let next = self.any();
                if let Some(Running { raft_replica, .. }) = &self.nodes[at].running {
                    raft_replica.hand_over(self.nodes[next].number);
                }
            }
            987..989 => self.end_failovers(),
            989..992 => {
                let fates = [Fate::Lost, Fate::Kept, Fate::Torn(choice ^ waiting)];
                let fate = fates[usize::try_from(self.random.below(3)).unwrap()];
                let present = self.present.clone();
                self.nodes[at].crash(fate, &present);
            }
            _ => self.start(at),
        }
        self.work();
    }

    /// Advances time for all members. A stalled member misses the tick.
    fn tick(&mut self) {
        self.clock.advance(TICK_MS);
        for node in &mut self.nodes {
            let is_held_up = self.random.below(8) == 0;
            node.running.iter_mut().filter(|_| !is_held_up).for_each(Running::tick);
        }
    }

    /// Runs every member's pending work and checks the leaders.
    fn work(&mut self) {
        for node in &mut self.nodes {
            let Some(running) = &mut node.running else { continue };
            running.work();
            let engine = &mut running.engine;
            let (term, leads) = (engine.member.term(), engine.member.is_leader());
            if node.part != (term, leads) {
                node.part = (term, leads);
                let more = usize::try_from(self.random.below(ELECTION_TICKS as u64)).unwrap();
                engine.member.set_election_timeout(ELECTION_TICKS + more);
            }
            for (index, entry) in engine.history.drain(..) {
                let known = self.committed.entry(index).or_insert_with(|| entry.clone());
                assert!(*known == entry, "two members have applied different entries as number {index}");
            }
            if running.raft_replica.shared.has_lease() {
                self.leases += 1;
                let (applied, last) =
                    (running.raft_replica.applied(), self.committed.keys().next_back().copied());
                assert!(
                    last <= Some(applied),
                    "a lease at entry {applied}, and {last:?} is applied elsewhere"
                );
            }
            // A leader whose term is not yet durable has sent no messages, so it does not count.
            if leads && engine.member.is_term_durable() {
                let leader = *self.leaders.entry(term).or_insert(node.number);
                assert_eq!(leader, node.number, "two lead in term {term}");
            }
        }
    }

    /// Runs without faults until no request is pending.
    fn calm(&mut self) {
        self.cut_off = MemberId::NONE;
        for _ in 0..CALM_ROUNDS {
            self.start_all();
            self.round();
            if self.is_settled() {
                return;
            }
        }
        let state = |node: &Node| {
            let running = node.running.as_ref()?;
            let engine = &running.engine;
            let members: Vec<MemberId> = engine.machine.members.keys().copied().collect();
            Some((
                node.number,
                running.raft_replica.applied(),
                (engine.member.term(), engine.member.leader()),
                members,
                engine.member.voters().clone(),
            ))
        };
        panic!(
            "after the storm the group does not settle: {:?}",
            self.nodes.iter().map(state).collect::<Vec<_>>()
        );
    }

    /// Delivers all frames in flight.
    fn round(&mut self) {
        for running in self.nodes.iter_mut().filter_map(|node| node.running.as_mut()) {
            running.sync();
            running.finish_job();
        }
        self.tick();
        self.work();
        self.end_failovers();
        (0..self.nodes.len()).for_each(|at| self.survive(at, true));
        (0..self.nodes.len()).for_each(|at| self.wipe_if_removed(at));
        while !self.frames.lock().is_empty() {
            self.deliver(0);
            self.work();
            self.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(Running::sync);
        }
    }

    fn is_settled(&self) -> bool {
        let last = self.committed.keys().next_back().copied();
        last.is_some()
            && self.nodes.iter().filter_map(|node| node.running.as_ref()).all(|running| {
                Some(running.raft_replica.applied()) == last && running.engine.is_idle_for_test()
            })
    }

    /// Returns how many commits were acknowledged.
    fn check(&mut self) -> usize {
        let running: Vec<_> = self.nodes.iter().filter_map(|node| node.running.as_ref()).collect();
        let stores: Vec<&Store> = running.iter().map(|running| running.raft_replica.store()).collect();
        let copies: Vec<_> = stores.iter().map(|store| store.copy(TABLE).unwrap()).collect();
        let state = TableState::of(stores[0], &copies[0]);
        state.check_indexes().unwrap();
        for (store, copy) in stores.iter().zip(&copies).skip(1) {
            assert_eq!(state.difference(&TableState::of(store, copy)), None);
            assert_eq!(store.clock(), stores[0].clock());
        }
        for other in &running[1..] {
            assert_eq!(other.engine.machine, running[0].engine.machine);
        }
        calls::check(stores[0], &mut self.calls);
        let mut acknowledged = 0;
        for (key, answer) in &mut self.asked {
            let found = stores[0].get(&copies[0], key.as_bytes());
            let times = found.as_ref().map(|row| match row.value() {
                Value::Bytes(text) => text,
                Value::Collection(_) => b"no number",
            });
            match answer.try_recv() {
                Ok(Answer::Commit(Ok(applied))) => {
                    acknowledged += 1;
                    assert_eq!(times, Some(&b"1"[..]), "{key} was acknowledged: {applied:?}");
                }
                // Its proposer crashed, or received the result only as part of a snapshot.
                Err(TryRecvError::Closed) | Ok(Answer::Failed(StoreError::OutcomeUnknown(_))) => {
                    assert!(times.is_none_or(|times| times == b"1"), "{key} was applied twice: {times:?}");
                }
                other => panic!("{key}: {other:?}"),
            }
        }
        acknowledged
    }
}

#[test]
fn another_member_leads_when_the_disc_of_the_leader_is_full() {
    let seed = Seed::of("another_member_leads_when_the_disc_of_the_leader_is_full");
    let mut storm = Storm::new(3, seed.random(0));
    let leader = |storm: &Storm| {
        storm
            .nodes
            .iter()
            .position(|node| node.running.as_ref().is_some_and(|running| running.engine.member.is_leader()))
    };
    let first = leader(&storm).unwrap();
    storm.nodes[first].disc.set_capacity(Some(0));
    let other = (first + 1) % 3;
    let done = (0..CALM_ROUNDS).any(|_| {
        storm.ask(other);
        storm.round();
        leader(&storm).is_some_and(|now| now != first)
    });
    assert!(done, "the group has another leader");
    storm.ask(other);
    let answered = (0..CALM_ROUNDS).any(|_| {
        storm.round();
        matches!(storm.asked.last_mut().map(|(_, answer)| answer.try_recv()), Some(Ok(Answer::Commit(Ok(_)))))
    });
    assert!(answered, "writes go on");
}

#[test]
fn one_of_two_voters_goes_on_alone_and_has_all_that_was_acknowledged() {
    let seed = Seed::of("one_of_two_voters_goes_on_alone_and_has_all_that_was_acknowledged");
    let cases = u64::from(mnemon_testkit::cases(scaled(3, 10)));
    let (mut survivals, mut acknowledged) = (0, 0);
    for number in 0..20 * cases.max(10) {
        let mut storm = Storm::new(2, seed.random(number));
        storm.arbiter.excludes = number % 3 == 2;
        for _ in 0..STEPS {
            storm.step();
        }
        storm.calm();
        acknowledged += storm.check();
        survivals += storm.survivals;
        if number + 1 >= cases && survivals > 10 && acknowledged > 100 {
            return;
        }
    }
    panic!("{survivals} went on alone, {acknowledged} commits");
}

#[test]
fn nothing_acknowledged_is_lost_or_done_twice_whatever_crashes() {
    let seed = Seed::of("nothing_acknowledged_is_lost_or_done_twice_whatever_crashes");
    let cases = u64::from(mnemon_testkit::cases(scaled(1, 10)));
    let (mut last_member, mut leases, mut acknowledged, mut changes) = (None, 0, 0, 0);
    // Run seeds until every kind of event has occurred.
    for number in 0..20 * cases.max(10) {
        let mut storm = Storm::new(3, seed.random(number));
        for _ in 0..STEPS {
            storm.step();
        }
        storm.calm();
        acknowledged += storm.check();
        changes += storm.leaders.len() - 1;
        leases += storm.leases;
        last_member = last_member.max(storm.engines().map(|engine| engine.machine.last_member).max());
        let has_rejoined = last_member > Some(MemberId(4));
        if number + 1 >= cases && leases > 1_000 && acknowledged > 100 && changes > 10 && has_rejoined {
            return;
        }
    }
    panic!(
        "{leases} leases, {acknowledged} commits, {changes} changes of leaders, members up to {last_member:?}"
    );
}
