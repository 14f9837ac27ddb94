//! The clients of the shared cluster. Each sends one request at a time.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use crate::client::Client;
use crate::clock;
use crate::error::Error;

pub(super) const SHOPS: u64 = 64;
const PAGE_BYTES: usize = 4_000;
/// The cache holds one of this many pages.
const PAGES_PER_CACHED: u64 = 10;
const ACTIVE_SESSIONS: u64 = 100;
/// The number of session reads per new session.
const READS_PER_LOGIN: u64 = 20;
const WRITERS: u64 = 16;

#[derive(Clone, Copy)]
pub(super) enum Role {
    /// Reads random pages, and writes those that are missing.
    Cache,
    /// Reads the newest sessions in turn, and keeps adding more.
    Sessions,
    Producer,
    Worker,
    /// Counts the invoices of a few shops. Every eighth join covers all shops.
    Joins,
}

#[derive(Default)]
pub(super) struct Tally {
    pub(super) get_us: Vec<u64>,
    pub(super) failures: Vec<String>,
    pub(super) evicted_sessions: u64,
    pub(super) jobs: u64,
    pub(super) joins: u64,
}

impl Tally {
    pub(super) fn add(&mut self, other: Self) {
        self.get_us.extend(other.get_us);
        self.failures.extend(other.failures);
        self.evicted_sessions += other.evicted_sessions;
        self.jobs += other.jobs;
        self.joins += other.joins;
    }
}

fn mix(numbers: (u64, u64)) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(numbers)
}

/// Hexadecimal digits, which do not compress to nothing.
pub(super) fn text(seed: u64, bytes: usize) -> String {
    (0..bytes as u64 / 16).map(|part| format!("{:016x}", mix((seed, part)))).collect()
}

/// Sends a command that must succeed for each number below `count`, from several connections.
fn for_each(
    port: u16,
    database: &str,
    count: u64,
    words: impl Fn(u64) -> Vec<String> + Sync,
) -> Result<(), Error> {
    let write = |first: u64| {
        let mut connection = Connection::open(port, database)?;
        for number in (first..count).step_by(WRITERS as usize) {
            connection.ask(&Vec::from_iter(words(number).iter().map(String::as_str)))?;
        }
        connection.tally.failures.pop().map_or(Ok(()), |failure| Err(Error::Embedded(failure)))
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..WRITERS).map(|first| scope.spawn(move || write(first))));
        threads.into_iter().try_for_each(|thread| thread.join().expect("a writer does not panic"))
    })
}

pub(super) fn write_records(
    port: u16,
    table: &str,
    count: u64,
    json: impl Fn(u64) -> String + Sync,
) -> Result<(), Error> {
    for_each(port, "0", count, |id| vec!["T.WRITE".to_owned(), table.to_owned(), json(id)])
}

pub(super) fn fill_cache(port: u16, bytes: u64) -> Result<(), Error> {
    let page = text(0, PAGE_BYTES);
    let words = |key| ["SET", &format!("page:{key}"), &page, "EX", "3600"].map(str::to_owned).into();
    for_each(port, "1", bytes / PAGE_BYTES as u64, words)
}

struct Connection {
    client: Client,
    tally: Tally,
}

impl Connection {
    fn open(port: u16, database: &str) -> Result<Self, Error> {
        let mut connection = Self { client: Client::connect(port)?, tally: Tally::default() };
        connection.ask(&["SELECT", database])?;
        Ok(connection)
    }

    /// Returns the first line of the reply. An error reply is counted.
    fn ask(&mut self, words: &[&str]) -> Result<String, Error> {
        let head = self.client.ask_head(words)?;
        self.tally.failures.extend(head.starts_with('-').then(|| format!("{}: {head}", words[0])));
        Ok(head)
    }

    fn is_missing(&mut self, key: &str) -> Result<bool, Error> {
        let sent = clock::now();
        let head = self.ask(&["GET", key])?;
        self.tally.get_us.push(sent.elapsed().as_micros() as u64);
        Ok(head == "$-1")
    }
}

impl Role {
    pub(super) fn run(self, port: u16, node: u64, max_memory: u64, time: Duration) -> Result<Tally, Error> {
        let mut own = Connection::open(port, if matches!(self, Self::Cache) { "1" } else { "0" })?;
        let (began, page) = (clock::now(), text(0, PAGE_BYTES));
        let session = |number: u64| format!("session:{}:{node}:{number}", time.as_secs());
        for turn in (0..).take_while(|_| began.elapsed() < time) {
            let random = mix((node + time.as_secs(), turn));
            match self {
                Self::Cache => {
                    let key =
                        format!("page:{}", random % (PAGES_PER_CACHED * max_memory / PAGE_BYTES as u64));
                    if own.is_missing(&key)? {
                        own.ask(&["SET", &key, &page, "EX", "3600"])?;
                    }
                }
                Self::Sessions => {
                    let newest = turn / READS_PER_LOGIN;
                    if turn % READS_PER_LOGIN == 0 {
                        own.ask(&["SET", &session(newest), &page[..200], "EX", "86400"])?;
                    }
                    let is_evicted =
                        own.is_missing(&session(newest.saturating_sub(turn % ACTIVE_SESSIONS)))?;
                    own.tally.evicted_sessions += u64::from(is_evicted);
                }
                Self::Producer => {
                    own.ask(&["LPUSH", "jobs", &node.to_string()])?;
                    own.ask(&["BRPOP", "results", "1"])?;
                }
                Self::Worker if own.ask(&["BRPOP", "jobs", "1"])? == "*2" => {
                    own.ask(&["LPUSH", "results", "done"])?;
                    own.tally.jobs += 1;
                }
                Self::Worker => {}
                Self::Joins => {
                    let shop = format!(
                        r#"{{"id":{{">=":{}}}}}"#,
                        if turn % 8 == 7 { 0 } else { SHOPS - 1 - random % 4 }
                    );
                    let on = ["JOIN", "invoices", "AS", "i", "ON", "s.id=i.shop", "SELECT", "count(*)"];
                    own.ask(&[&["T.JOIN", "shops", "AS", "s", "WHERE", &shop], &on[..]].concat())?;
                    own.tally.joins += 1;
                }
            }
        }
        Ok(own.tally)
    }
}
