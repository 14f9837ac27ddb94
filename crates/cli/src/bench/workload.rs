//! Generates the requests of each test from a seed.

use clap::ValueEnum;

use crate::client::encode;

/// Keys per `MGET`.
const MGET_KEYS: usize = 10;
/// Fields per hash.
const FIELDS: u64 = 16;
/// The state increment of SplitMix64.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

const KEY: &str = "key";
const COUNTER: &str = "counter";
const HASH: &str = "hash";

/// The key with the given number.
pub(super) fn key_name(kind: &str, number: u64) -> Vec<u8> {
    format!("bench:{kind}:{number:012}").into_bytes()
}

/// A benchmark test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Test {
    /// `PING`
    Ping,
    /// `SET key value`
    Set,
    /// `GET key`
    Get,
    /// `INCR counter`
    Incr,
    /// `HSET hash field value`
    Hset,
    /// `MGET` of ten keys
    Mget,
}

impl Test {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ping => "ping",
            Self::Set => "set",
            Self::Get => "get",
            Self::Incr => "incr",
            Self::Hset => "hset",
            Self::Mget => "mget",
        }
    }

    /// The kind of keys that the test writes, if any.
    pub(super) fn writes(self) -> Option<&'static str> {
        match self {
            Self::Set => Some(KEY),
            Self::Incr => Some(COUNTER),
            Self::Hset => Some(HASH),
            Self::Ping | Self::Get | Self::Mget => None,
        }
    }
}

/// The requests of one client.
pub(super) struct Workload {
    test: Test,
    keyspace: u64,
    value: Vec<u8>,
    state: u64,
}

impl Workload {
    /// Creates the workload of the client with the given number.
    pub(super) fn new(test: Test, keyspace: u64, size: usize, seed: u64, client: u64) -> Self {
        let mut workload = Self { test, keyspace, value: Vec::new(), state: seed ^ (client << 32) };
        workload.value = (0..size).map(|_| b'a' + (workload.next() % 26) as u8).collect();
        workload
    }

    /// The numbers of the keys written by the client's first `requests` requests.
    pub(super) fn written(
        test: Test,
        keyspace: u64,
        size: usize,
        seed: u64,
        client: u64,
        requests: u64,
    ) -> impl Iterator<Item = u64> {
        // Skip the random numbers that `new` consumes to generate the value, one per byte.
        let state = (seed ^ (client << 32)).wrapping_add(STEP.wrapping_mul(size as u64));
        let mut workload = Self { test, keyspace, value: Vec::new(), state };
        (0..requests).map(move |_| {
            let number = workload.number();
            if test == Test::Hset {
                workload.field();
            }
            number
        })
    }

    /// SplitMix64, which is cheap enough that generating requests costs little compared with sending them.
    fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(STEP);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn key(&mut self, kind: &str) -> Vec<u8> {
        key_name(kind, self.number())
    }

    fn number(&mut self) -> u64 {
        self.next() % self.keyspace
    }

    fn field(&mut self) -> u64 {
        self.next() % FIELDS
    }

    /// Appends the next request.
    pub(super) fn write(&mut self, out: &mut Vec<u8>) {
        match self.test {
            Test::Ping => encode(&["PING"], out),
            Test::Set => {
                let key = self.key(KEY);
                encode(&[b"SET", key.as_slice(), &self.value], out);
            }
            Test::Get => {
                let key = self.key(KEY);
                encode(&[b"GET", key.as_slice()], out);
            }
            Test::Incr => {
                let key = self.key(COUNTER);
                encode(&[b"INCR", key.as_slice()], out);
            }
            Test::Hset => {
                let key = self.key(HASH);
                let field = format!("field:{}", self.field());
                encode(&[b"HSET", key.as_slice(), field.as_bytes(), &self.value], out);
            }
            Test::Mget => {
                let keys = (0..MGET_KEYS).map(|_| self.key(KEY));
                let words: Vec<Vec<u8>> = std::iter::once(b"MGET".to_vec()).chain(keys).collect();
                encode(&words, out);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(test: Test, seed: u64, client: u64) -> Vec<u8> {
        let mut workload = Workload::new(test, 1_000, 8, seed, client);
        let mut out = Vec::new();
        (0..50).for_each(|_| workload.write(&mut out));
        out
    }

    #[test]
    fn a_seed_makes_the_same_requests_and_clients_differ() {
        for test in [Test::Set, Test::Get, Test::Incr, Test::Hset, Test::Mget] {
            assert_eq!(requests(test, 1, 0), requests(test, 1, 0));
            assert_ne!(requests(test, 1, 0), requests(test, 2, 0));
            assert_ne!(requests(test, 1, 0), requests(test, 1, 1));
        }
    }

    #[test]
    fn the_keys_that_were_written_are_known_afterwards() {
        for test in [Test::Set, Test::Incr, Test::Hset] {
            let sent = String::from_utf8(requests(test, 7, 3)).unwrap();
            let sent: Vec<&str> = sent.lines().filter(|line| line.starts_with("bench:")).collect();
            let kind = test.writes().unwrap();
            let known = Workload::written(test, 1_000, 8, 7, 3, 50)
                .map(|number| String::from_utf8(key_name(kind, number)).unwrap());
            assert_eq!(known.collect::<Vec<_>>(), sent);
        }
    }

    #[test]
    fn keys_stay_within_the_keyspace() {
        let mut workload = Workload::new(Test::Get, 3, 8, 7, 0);
        let mut keys: Vec<Vec<u8>> = (0..100).map(|_| workload.key("key")).collect();
        keys.sort();
        keys.dedup();
        assert_eq!(keys.len(), 3);
        assert_eq!(keys[2], b"bench:key:000000000002");
    }
}
