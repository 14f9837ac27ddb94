//! Random faults on three nodes under load: kills, freezes, network partitions, and clock and disk faults.
//! Every read must see the writes acknowledged before it began, rejected writes must never be seen, and all
//! nodes must converge.
//!
//! `MNEMON_NEMESIS_ROUNDS` sets the number of faults (10 by default; `just nemesis N`), and
//! `MNEMON_NEMESIS_SEED` repeats a run's choices.

pub(crate) mod faults;
mod register;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, spawn};

use redis::{Cmd, Connection, RedisResult, Value, cmd};

use crate::cluster::{Cluster, ask};
use crate::crash::{RandomSource, connect, setting};
use crate::data::place;
use crate::full::Mounted;
use crate::nemesis::faults::Machine;
use crate::nemesis::register::Register;
use crate::process::wait_until;

const NODES: usize = 3;
const WRITERS: usize = 6;
const READERS: usize = 3;
const SMALL_DISC: usize = 1;
/// A table in RAM that is replicated on all nodes.
const IN_RAM: &str = "register:4";
const ONLY_MEMBER: &str = "redis.call('DEL', KEYS[1]) return redis.call('SADD', KEYS[1], ARGV[1])";

struct World {
    registers: [Register; WRITERS],
    /// The client addresses, which stay the same while a node is down.
    addresses: Vec<std::net::SocketAddr>,
    is_over: AtomicBool,
}

impl World {
    /// Runs `work` against each node in turn until the test is over.
    fn visit(&self, first: usize, mut work: impl FnMut(&mut Connection) -> RedisResult<()>) {
        let mut at = first;
        while !self.is_over.load(Ordering::SeqCst) {
            at += 1;
            let Ok(mut client) = connect(self.addresses[at % NODES]) else { continue };
            for _ in 0..200 {
                // After an error or a lost connection, switch to another node.
                if work(&mut client).is_err() || self.is_over.load(Ordering::SeqCst) {
                    break;
                }
            }
        }
    }

    fn write(&self, writer: usize) {
        let (register, key) = (&self.registers[writer], format!("register:{writer}"));
        self.visit(writer, |client| {
            select(client, writer)?;
            let value = register.next_value();
            let answer = match writer {
                0 => cmd("SET").arg(&key).arg(value).query::<()>(client),
                1 => cmd("LPUSH").arg(&key).arg(value).query(client),
                2 => cmd("ZADD").arg(&key).arg(value).arg("member").query(client),
                4 => cmd("T.WRITE").arg(IN_RAM).arg(format!("[1,{value}]")).query(client),
                5 => cmd("EVAL").arg(ONLY_MEMBER).arg(1).arg(&key).arg(value).query(client),
                _ => cmd("XADD").arg(&key).arg(&["MAXLEN", "9", "*", "value"]).arg(value).query(client),
            };
            match &answer {
                Ok(()) => register.acknowledge(value),
                Err(refused) if matches!(refused.code(), Some("NOQUORUM" | "DISCFULL")) => {
                    register.refuse(value)
                }
                Err(_) => register.give_up(value),
            }
            answer
        });
    }

    fn read(&self, reader: usize) {
        let mut turn = reader;
        self.visit(reader, |client| {
            turn += 1;
            if turn.is_multiple_of(3) {
                self.check_both(client)
            } else {
                self.check(client, turn % WRITERS).map(drop)
            }
        });
    }

    /// Reads a register of each database in one pipeline, because a node can be up to date with one and not
    /// the other.
    fn check_both(&self, client: &mut Connection) -> RedisResult<()> {
        let acknowledged = [0, 1].map(|writer| self.registers[writer].acknowledged());
        let mut pipeline = redis::pipe();
        for writer in [0, 1] {
            pipeline.cmd("SELECT").arg(writer).ignore().add_command(read_of(writer));
        }
        let values: [Value; 2] = pipeline.query(client)?;
        for (writer, (value, acknowledged)) in values.into_iter().zip(acknowledged).enumerate() {
            if let Err(fault) = self.registers[writer].check(last_of(&value), acknowledged) {
                panic!("register {writer} in a pipeline: {fault}; {}", self.describe(client, writer));
            }
        }
        Ok(())
    }

    /// Describes a register on all nodes, and its database on this client's node.
    fn describe(&self, client: &mut Connection, writer: usize) -> String {
        let info = ask::<Value>(client, &["T.INFO", &format!("db{}", writer % 2)]);
        let value = |address: &std::net::SocketAddr| -> RedisResult<u64> {
            let mut client = connect(*address)?;
            select(&mut client, writer)?;
            read_of(writer).query(&mut client).map(|value| last_of(&value))
        };
        let values: Vec<_> = self.addresses.iter().map(value).collect();
        format!("asked: {info:?}; all nodes now: {values:?}")
    }

    /// Reads a register and checks it against its writer's history.
    fn check(&self, client: &mut Connection, writer: usize) -> RedisResult<u64> {
        let register = &self.registers[writer];
        select(client, writer)?;
        let acknowledged = register.acknowledged();
        let value = last_of(&read_of(writer).query(client)?);
        if let Err(fault) = register.check(value, acknowledged) {
            panic!("register {writer}: {fault}; {}", self.describe(client, writer));
        }
        Ok(value)
    }
}

/// The command that reads a writer's latest value.
fn read_of(writer: usize) -> Cmd {
    let (name, options): (&str, &[&str]) = match writer {
        0 => ("GET", &[]),
        1 => ("LINDEX", &["0"]),
        2 => ("ZSCORE", &["member"]),
        4 => ("T.READ", &["1"]),
        5 => ("SMEMBERS", &[]),
        _ => ("XREVRANGE", &["+", "-", "COUNT", "1"]),
    };
    let mut read = cmd(name);
    read.arg(format!("register:{writer}")).arg(options);
    read
}

/// The last number in a reply, or 0 if there is none.
fn last_of(answer: &Value) -> u64 {
    match answer {
        Value::Array(values) => values.last().map_or(0, last_of),
        Value::BulkString(text) => {
            let value: serde_json::Value = serde_json::from_slice(text).expect("a number or a record");
            value.get("val").unwrap_or(&value).as_u64().expect("a number")
        }
        _ => 0,
    }
}

/// The registers are in two databases. The first is on all nodes, and the second on two of them.
fn select(client: &mut Connection, writer: usize) -> RedisResult<()> {
    ask(client, &["SELECT", &(writer % 2).to_string()])
}

#[derive(Debug, Clone, Copy)]
enum Act {
    Kill,
    Freeze,
    /// Cut the node off from both others.
    CutOff,
    /// Cut the node off from one other, so that every node still has a peer.
    CutOne,
    /// The node receives nothing, but its own messages arrive.
    Deafen,
    /// Move the second database to the other two nodes.
    Move,
    ClockAhead(i64),
    SlowDisc(i64),
    FullDisc,
}

impl Act {
    /// Returns every fault once in random order, then starts over.
    fn roll(rng: &mut RandomSource, left: &mut Vec<Self>) -> Self {
        if left.is_empty() {
            left.extend([
                Self::Kill,
                Self::Kill,
                Self::Freeze,
                Self::CutOff,
                Self::CutOne,
                Self::Deafen,
                Self::Move,
            ]);
            let hour = if rng.below(2) == 0 { 3_600 } else { -3_600 };
            left.extend([
                Self::ClockAhead(hour),
                Self::SlowDisc(20 + rng.below(1_000) as i64),
                Self::FullDisc,
            ]);
        }
        left.swap_remove(rng.below(left.len() as u64) as usize)
    }
}

/// A duration from 1 ms to 90 s, rarely a long one. Short runs are capped at 3 s.
fn roll_duration(rng: &mut RandomSource, rounds: u64) -> u64 {
    let longest = if rounds < 20 { 3_000 } else { 90_000 };
    let scale = 10_u64.pow(rng.below(5) as u32 + 1);
    (1 + rng.below(scale)).min(longest)
}

struct Storm {
    cluster: Cluster,
    machines: [Machine; NODES],
    /// The second node's disk, which is small enough to fill.
    small_disc: Option<Mounted>,
}

impl Storm {
    fn begin() -> Self {
        let place = place("nemesis");
        std::fs::create_dir_all(&place).expect("the tests' directory can be written");
        faults::build(&place);
        let data = |at: usize| place.join(format!("n{}", at + 1));
        let machines = std::array::from_fn(|at| Machine::new(&data(at)));
        // Enough for the logs of a long run.
        let small_disc = Mounted::at(data(SMALL_DISC), 400);
        let flags = ["--default-copies", "all", "--lab"];
        let mut cluster = Cluster::found_in(place, &flags, faults::environment);
        cluster.flags = vec!["--lab".to_owned()];
        cluster.join();
        cluster.join();
        ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "COPIES", "n1,n2"]).expect("all are there");
        ask::<()>(&mut cluster.client(0), &["T.CREATE", IN_RAM, "STORAGE", "ram", "COPIES", "all"])
            .expect("all are there");
        Self { cluster, machines, small_disc: small_disc.ok() }
    }

    /// Injects a fault on the node `at` for `lasts_ms`.
    fn act(&mut self, act: Act, at: usize, lasts_ms: u64) {
        let others = [(at + 1) % NODES, (at + 2) % NODES];
        let cluster = &mut self.cluster;
        let pause = |cluster: &Cluster| cluster.node(others[0]).idle_for_ms(lasts_ms);
        match act {
            Act::Kill => {
                cluster.kill(at);
                pause(cluster);
                cluster.restart(at);
            }
            Act::Freeze => {
                cluster.node(at).signal("STOP");
                pause(cluster);
                cluster.node(at).signal("CONT");
            }
            Act::CutOff | Act::CutOne | Act::Deafen => {
                let others = if matches!(act, Act::CutOne) { &others[..1] } else { &others };
                let is_one_way = matches!(act, Act::Deafen);
                if !is_one_way {
                    others.iter().for_each(|other| cluster.cut(*other, &[at], false));
                }
                cluster.cut(at, others, is_one_way);
                pause(cluster);
                (0..NODES).for_each(|node| cluster.cut(node, &[], false));
            }
            // The move may be rejected if a node was recently down.
            Act::Move => {
                let nodes = others.map(|other| format!("n{}", other + 1)).join(",");
                drop(ask::<()>(&mut cluster.client(at), &["T.PLACE", "db1", "COPIES", &nodes]));
            }
            // The clock stays wrong until its next jump.
            Act::ClockAhead(seconds) => self.machines[at].set_clock_ahead(seconds),
            Act::SlowDisc(sync_lasts_ms) => {
                self.machines[at].set_slow_disc(sync_lasts_ms);
                pause(cluster);
                self.machines[at].set_slow_disc(0);
            }
            Act::FullDisc if self.small_disc.is_some() => {
                let ballast = cluster.data(at).join("ballast");
                faults::fill_disc(&ballast);
                pause(cluster);
                std::fs::remove_file(ballast).expect("it is there");
            }
            Act::FullDisc => {}
        }
    }
}

#[test]
fn reads_see_what_was_acknowledged_whatever_happens_to_the_nodes() {
    let seed = setting("MNEMON_NEMESIS_SEED").unwrap_or_else(|| RandomState::new().hash_one(0) | 1);
    println!("repeat with MNEMON_NEMESIS_SEED={seed}");
    let mut rng = RandomSource(seed);
    let mut storm = Storm::begin();
    let world = Arc::new(World {
        registers: Default::default(),
        addresses: (0..NODES).map(|at| storm.cluster.node(at).address()).collect(),
        is_over: AtomicBool::new(false),
    });
    let start = |work: fn(&World, usize), number: usize| -> JoinHandle<()> {
        let world = world.clone();
        spawn(move || work(&world, number))
    };
    let writers = (0..WRITERS).map(|number| start(World::write, number));
    let clients: Vec<_> = writers.chain((0..READERS).map(|number| start(World::read, number))).collect();
    if storm.small_disc.is_none() {
        println!("no disc will be full, as no file system can be mounted here");
    }
    let rounds = setting("MNEMON_NEMESIS_ROUNDS").unwrap_or(10);
    let mut left = Vec::new();
    for _ in 0..rounds {
        let act = Act::roll(&mut rng, &mut left);
        let any = rng.below(NODES as u64) as usize;
        let at = if matches!(act, Act::FullDisc) { SMALL_DISC } else { any };
        let lasts_ms = roll_duration(&mut rng, rounds);
        println!("n{}: {act:?} for {lasts_ms} ms", at + 1);
        storm.act(act, at, lasts_ms);
        storm.cluster.node(0).idle_for_ms(rng.below(1_500));
    }
    let acknowledged = || world.registers.each_ref().map(|register| register.acknowledged());
    let before = acknowledged();
    wait_until(|| acknowledged().iter().zip(&before).all(|(now, before)| now > before));
    world.is_over.store(true, Ordering::SeqCst);
    clients.into_iter().for_each(|client| client.join().unwrap());

    let found = |at: usize| -> Vec<u64> {
        let mut client = storm.cluster.client(at);
        (0..WRITERS).map(|writer| world.check(&mut client, writer).unwrap()).collect()
    };
    assert_eq!(found(0), found(1));
    assert_eq!(found(0), found(2));
}
