//! Replicas must converge under random writes, with delayed, duplicated and lost messages.

mod attributes;
mod caches;
mod clearing;
mod counters;
mod inline;
mod last_write;
mod leases;
mod leaving;
mod pieces;
mod removal;

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::op::SetStep;
use mnemon_store::{
    Cause, Clock, ExpireWhen, Expiry, Group, GroupId, Kind, ManualClock, NewTable, Op, Outcome, Replica, Row,
    Scan, Store, StoreConfig, TableId, TableOptions, When,
};
use mnemon_term::{Record, Term};
use mnemon_testkit::{Random, Seed};

use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::KeyTimestamps;
use crate::table::Locked;
use crate::{BatchOutcome, EventualReplica};

const STRINGS: u32 = 3;
const RECORDS: u32 = 300;
const BAG: u32 = 301;
const START_MS: u64 = 1_000_000;

struct Node {
    engine: Arc<EventualReplica>,
    clock: Arc<ManualClock>,
}

struct Cluster {
    nodes: Vec<Node>,
    random: Random,
    starts: u64,
    /// Whether keys expire.
    has_expiry: bool,
    /// A log of the operations, for debugging a divergence.
    history: Vec<String>,
}

fn number(place: usize) -> u64 {
    place as u64 + 1
}

impl Node {
    fn start(place: usize, start: u64, now_ms: u64) -> Self {
        let clock = Arc::new(ManualClock::at(now_ms));
        let store = Store::new(StoreConfig { shards: 2, ..StoreConfig::new(Box::new(clock.clone())) });
        let engine = EventualReplica::new(store, number(place), format!("n{place}"), start);
        let engine = Arc::new(if place == 1 { engine } else { engine.for_partition() });
        for (table, kind) in [(STRINGS, Kind::Set), (RECORDS, Kind::OrderedSet), (BAG, Kind::Bag)] {
            let new = NewTable {
                name: table.to_string(),
                number: Some(table),
                version: 1,
                spec: TableOptions::new(kind),
                indexes: Vec::new(),
                definition: b"{}".to_vec(),
            };
            engine.reserve_table(new).ready().unwrap().unwrap();
        }
        Self { engine, clock }
    }

    fn run(&self, table: u32, op: &Op<'_>) -> Result<Outcome, String> {
        let copy = self.engine.store().copy(TableId::of_group(GroupId::EVENTUAL, table)).unwrap();
        let answer = self.engine.commit_one(&copy, self.clock.now_ms(), op).ready().unwrap();
        answer.map_err(|refused| refused.to_string())?.1.map_err(|refused| refused.to_string())
    }

    /// Deletes expired rows, as a node does periodically.
    fn expire(&self) {
        for copy in self.engine.store().copies() {
            for shard in 0..copy.shard_count() {
                for row in copy.due(shard, self.clock.now_ms(), 1_000) {
                    let (key, version) = (row.key().into(), row.version());
                    let delete = Op::Delete { key, cause: Cause::Expired, version };
                    self.engine
                        .commit_one(&copy, self.clock.now_ms(), &delete)
                        .ready()
                        .unwrap()
                        .unwrap()
                        .1
                        .unwrap();
                }
            }
        }
    }

    fn known(&self, table: u32, key: &[u8]) -> Option<KeyTimestamps> {
        let table = self.engine.table_numbered(table).unwrap();
        let mut shard = table.lock(table.shard_of(key));
        Locked::new(&table, key, &mut shard).known().cloned()
    }

    fn rows(&self) -> BTreeMap<(u32, Vec<u8>), String> {
        let mut rows = BTreeMap::new();
        for copy in self.engine.store().copies() {
            let mut scan = Scan::all();
            while let Some(page) = scan.next_page(self.engine.store(), &copy, None).unwrap() {
                for row in page.rows {
                    let shown = match row.value() {
                        mnemon_store::Value::Bytes(body) => String::from_utf8_lossy(body).into_owned(),
                        mnemon_store::Value::Collection(_) => elements(&row),
                    };
                    let shown = format!("{shown} until {:?}", row.expires_at());
                    rows.insert((copy.id().number(), row.key().to_vec()), shown);
                }
            }
        }
        rows
    }
}

fn elements(row: &Row) -> String {
    let mut names = crate::change::names_of(row);
    names.sort_unstable();
    let value = |name: &[u8]| crate::change::value_of(Some(row), name).map(Vec::from);
    let shown = names.iter().map(|name| (String::from_utf8_lossy(name), value(name)));
    let is_set = crate::change::is_set(Some(row));
    format!("set: {is_set}, {:?}", shown.collect::<Vec<_>>())
}

fn put_until(key: &str, body: &str, expiry: Expiry) -> Op<'static> {
    let (key, body) = (key.as_bytes().to_vec().into(), body.as_bytes().to_vec().into());
    Op::Put { key, body, expiry, when: When::Always, over_bytes_only: false }
}

fn delete(key: &str) -> Op<'static> {
    Op::Delete { key: key.as_bytes().to_vec().into(), cause: Cause::Delete, version: 0 }
}

/// Adds to the second attribute of a record. A missing record is created and expires at `expires_at`.
fn count_in_record(key: &str, by: i64, expires_at: Option<u64>) -> Op<'static> {
    let initial = Record::new(&[Term::from(key), Term::from(0)]).unwrap();
    let (key, initial) = (key.as_bytes().to_vec().into(), Some(initial.into_bytes().into()));
    Op::Counter { key, attribute: 1, by, initial, expires_at }
}

impl Cluster {
    fn new(count: usize, mut random: Random) -> Self {
        let has_expiry = random.chance(50);
        let nodes = (0..count).map(|place| Node::start(place, number(place), START_MS)).collect();
        let cluster = Self { nodes, random, starts: count as u64, has_expiry, history: Vec::new() };
        (0..count).for_each(|place| cluster.introduce(place));
        cluster
    }

    fn introduce(&self, place: usize) {
        let others = (0..self.nodes.len()).filter(|other| *other != place);
        let others = others.map(|other| (number(other), format!("n{other}"))).collect();
        self.nodes[place].engine.set_peers(others);
    }

    fn restart(&mut self, place: usize) {
        self.starts += 1;
        // Advance the clocks, because a restart takes time.
        self.nodes.iter().for_each(|node| node.clock.advance(1));
        let now_ms = self.nodes[place].clock.now_ms();
        self.nodes[place] = Node::start(place, self.starts, now_ms);
        self.introduce(place);
        self.history.push(format!("{place} starts again"));
    }

    /// Sends one message, whose reply may be lost. Returns whether there was a message.
    fn send_batch(&self, from: usize, to: usize, is_answered: bool) -> bool {
        let (one, other) = (&self.nodes[from].engine, &self.nodes[to].engine);
        let inline = one.try_next_message_for(number(to), true);
        let Some(message) = inline.unwrap_or_else(|_| one.next_message_for(number(to), true)) else {
            return false;
        };
        let answer = other.try_answer(number(from), message).unwrap_or_else(|deferred| deferred(other));
        if is_answered {
            assert_eq!(one.process_reply(number(to), &answer), BatchOutcome::Taken);
        } else {
            one.mark_unanswered(number(to));
        }
        true
    }

    fn repair(&self, place: usize, from: usize) {
        let (one, other) = (&self.nodes[place].engine, &self.nodes[from].engine);
        let mut repair = one.repair_from(number(from));
        while let Some(request) = repair.request() {
            assert!(repair.take(one, &other.answer(number(place), &request)));
        }
    }

    fn random_op(&mut self) -> (u32, Op<'static>) {
        let random = &mut self.random;
        let key = format!("k{}", random.below(6)).into_bytes();
        let name = format!("f{}", random.below(3)).into_bytes();
        let value = random.below(100).to_string();
        let until = START_MS + random.below(3_000);
        let kinds = if self.has_expiry { 3 } else { 2 };
        let expiry = [Expiry::Never, Expiry::Keep, Expiry::At(until)][random.below(kinds) as usize];
        let text = String::from_utf8_lossy(&key).into_owned();
        let by = random.below(10) as i64;
        if random.chance(15) {
            let record = Record::new(&[Term::from(text.as_str()), Term::from(by)]).unwrap();
            let op = match random.below(16) {
                0..5 => {
                    let (body, when) = (record.into_bytes().into(), When::Always);
                    Op::Put { key: key.into(), body, expiry, when, over_bytes_only: false }
                }
                5..8 => delete(&text),
                8 => Op::Clear,
                _ => count_in_record(&text, by, self.has_expiry.then_some(until)),
            };
            return (RECORDS, op);
        }
        if random.chance(15) {
            let body = name.into();
            let key = key.into();
            let op = if random.chance(5) {
                Op::Clear
            } else if random.chance(60) {
                Op::Put { key, body, expiry, when: When::Always, over_bytes_only: false }
            } else {
                Op::DeleteObject { key, body }
            };
            return (BAG, op);
        }
        let op = match random.below(26) {
            20..23 => Op::ChangeSet { key: key.into(), step: SetStep::Add(vec![name.into()]) },
            23..25 => Op::ChangeSet { key: key.into(), step: SetStep::Remove(vec![name.into()]) },
            25 => Op::ChangeSet { key: key.into(), step: SetStep::Pop { count: 1, seed: random.below(100) } },
            0..4 => put_until(&text, &value, expiry),
            4 => put_until(&text, "no number", expiry),
            5..7 => delete(&text),
            7..10 => Op::Increment { key: key.into(), by },
            10..13 => {
                let fields = vec![(name.into(), value.into_bytes().into())];
                Op::FieldPut { key: key.into(), fields, when: When::Always }
            }
            13..15 => Op::FieldDelete { key: key.into(), fields: vec![name.into()] },
            15..17 => Op::FieldIncrement { key: key.into(), field: name.into(), by },
            17 => Op::Append { key: key.into(), tail: b"1"[..].into() },
            18 if random.chance(10) => Op::Clear,
            _ => {
                let at_ms = (self.has_expiry && random.chance(70)).then_some(until);
                Op::ExpireAt { key: key.into(), at_ms, when: ExpireWhen::Always }
            }
        };
        (STRINGS, op)
    }

    fn step(&mut self) {
        let place = self.random.below(self.nodes.len() as u64) as usize;
        let other = (place + 1 + self.random.below(self.nodes.len() as u64 - 1) as usize) % self.nodes.len();
        match self.random.below(20) {
            0..11 => {
                let (table, op) = self.random_op();
                // The operation may fail, because the key may hold a value of another type.
                let outcome = self.nodes[place].run(table, &op);
                self.history.push(format!("{place}: {op:?} gives {outcome:?}"));
            }
            11..15 => {
                let is_answered = self.random.chance(75);
                if self.send_batch(place, other, is_answered) {
                    self.history.push(format!("{place} tells {other}, answered: {is_answered}"));
                }
            }
            15 => {
                self.repair(place, other);
                self.history.push(format!("{place} asks {other}"));
            }
            16 => {
                self.nodes[place].expire();
                self.history.push(format!("{place} expires"));
            }
            17 => {
                self.nodes[place].engine.forget();
                self.history.push(format!("{place} forgets"));
            }
            18 if self.random.chance(10) => self.restart(place),
            _ => {
                let by_ms = self.random.below(200);
                self.history.push(format!("{by_ms} ms pass"));
                self.nodes.iter().for_each(|node| node.clock.advance(by_ms));
            }
        }
    }

    /// Exchanges messages until all nodes are up to date.
    fn settle(&self) {
        for _ in 0..100 {
            let mut is_quiet = true;
            self.nodes.iter().for_each(Node::expire);
            for place in 0..self.nodes.len() {
                for other in (0..self.nodes.len()).filter(|other| *other != place) {
                    is_quiet &= !self.send_batch(place, other, true);
                }
                if let Some(repair) = self.nodes[place].engine.repair() {
                    is_quiet = false;
                    self.repair(place, repair.peer() as usize - 1);
                }
                self.nodes[place].engine.forget();
            }
            if is_quiet {
                return;
            }
        }
        let missing: Vec<_> = self.nodes.iter().map(|node| node.engine.incomplete()).collect();
        panic!("they never come to rest: {missing:?} {:?}\n{}", self.difference(), self.history.join("\n"));
    }

    /// Describes a difference between two nodes, if there is one.
    fn difference(&self) -> Option<String> {
        let first = self.nodes[0].rows();
        let digests = self.nodes[0].engine.digests_settled(HybridTimestamp::LAST);
        for node in &self.nodes[1..] {
            let rows = node.rows();
            if rows != first {
                let (table, key) =
                    first.keys().chain(rows.keys()).find(|key| first.get(*key) != rows.get(*key))?;
                let place = &(*table, key.clone());
                let (one, other, name) = (first.get(place), rows.get(place), String::from_utf8_lossy(key));
                let is_about =
                    |line: &&String| !line.contains("key:") || line.contains(&format!("key: {key:?}"));
                let history: Vec<&str> = self.history.iter().filter(is_about).map(|line| &**line).collect();
                let known: Vec<_> = self.nodes.iter().map(|node| node.known(*table, key)).collect();
                return Some(format!(
                    "{name} in {table}: {one:?} and {other:?}, known as {known:?} after\n{}",
                    history.join("\n")
                ));
            }
            if !node.engine.digests_settled(HybridTimestamp::LAST).has_same_keys(&digests) {
                return Some(format!("the digests of {rows:?}"));
            }
        }
        let left: usize = self.nodes.iter().map(|node| node.engine.tombstone_count()).sum();
        let known = |node: &Node| {
            let tables = node.engine.tables.load_full();
            let shards =
                tables.values().flat_map(|table| (0..table.shard_count()).map(|shard| table.lock(shard)));
            shards.flat_map(|shard| shard.known.values().cloned().collect::<Vec<_>>()).collect::<Vec<_>>()
        };
        let all: Vec<_> = self.nodes.iter().map(known).collect();
        (left > 0).then(|| format!("{left} tombstones remain: {all:?}"))
    }
}

#[test]
fn copies_become_equal_whatever_was_lost_on_the_way() {
    let seed = Seed::of("copies_become_equal_whatever_was_lost_on_the_way");
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let rounds = number("MNEMON_ROUNDS").unwrap_or(mnemon_testkit::scaled(100, 300));
    for round in number("MNEMON_ROUND").unwrap_or(0)..rounds {
        let mut cluster = Cluster::new(3, seed.random(round));
        // Run short histories first, because their failures are easier to understand.
        for _ in 0..4 + round * 80 / rounds {
            cluster.step();
        }
        cluster.settle();
        if cluster.has_expiry {
            // Only anti-entropy restores a row that expired on one node and had its TTL extended on another.
            cluster.nodes.iter().for_each(|node| node.engine.compare_with_all());
            cluster.settle();
        }
        if let Some(difference) = cluster.difference() {
            panic!("round {round} of {rounds}: {difference}");
        }
    }
}
