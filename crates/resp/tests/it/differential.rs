//! Differential test: sends the same random commands to this server and to Redis, and requires identical
//! replies.
//!
//! `MNEMON_SEED` replays a run, `MNEMON_COMMANDS` sets its length, and `MNEMON_REQUIRE_PEERS=1` makes a
//! missing `redis-server` a failure.

pub(crate) mod commands;
mod redis;
mod server_commands;

use std::net::SocketAddr;

use mnemon_resp::protocol::Reply;
use mnemon_resp::{Server, ServerConfig};
use mnemon_sim::Late;
use mnemon_store::SystemClock;

use crate::client::{Client, serve};
use crate::cluster::on_a_follower;
use commands::Random;
use redis::Redis;

/// Number of commands per run, across both protocol versions.
const COMMANDS: usize = 10_000;

/// One client for each server, run in lockstep.
struct Pair {
    ours: Client,
    theirs: Client,
    history: Vec<String>,
    /// The commands of the transaction that is being built.
    queued: Vec<Command>,
    is_cluster: bool,
}

type Command = Vec<Vec<u8>>;

impl Pair {
    fn ask(&mut self, command: &Command) -> (Reply, Reply) {
        if self.is_cluster && command[0].eq_ignore_ascii_case(b"SWAPDB") {
            // Replicated databases reject `SWAPDB`, so send `PING` instead.
            return self.ask(&vec![b"PING".to_vec()]);
        }
        let shown = command.iter().map(|arg| arg.escape_ascii().to_string()).collect::<Vec<_>>().join(" ");
        self.history.push(shown);
        self.ours.send(command);
        self.theirs.send(command);
        let (our_reply, our_bytes) = self.ours.receive();
        let (their_reply, their_bytes) = self.theirs.receive();
        if our_bytes != their_bytes && !self.equal_enough(command, &our_reply, &their_reply) {
            let history = self.history[self.history.len().saturating_sub(25)..].join("\n  ");
            panic!(
                "the replies differ\n  ours:   {}\n  theirs: {}\nafter\n  {history}",
                our_bytes.escape_ascii(),
                their_bytes.escape_ascii()
            );
        }
        match &our_reply {
            Reply::Simple(text) if text == "QUEUED" => self.queued.push(command.clone()),
            _ if command[0].eq_ignore_ascii_case(b"MULTI") => {}
            _ if command[0].eq_ignore_ascii_case(b"EXEC") || command[0].eq_ignore_ascii_case(b"DISCARD") => {
                self.queued.clear();
            }
            _ => {}
        }
        (our_reply, their_reply)
    }

    fn equal_enough(&self, command: &Command, ours: &Reply, theirs: &Reply) -> bool {
        match (ours, theirs) {
            (Reply::Array(ours), Reply::Array(theirs)) if command[0].eq_ignore_ascii_case(b"EXEC") => {
                let replies = self.queued.iter().zip(ours.iter().zip(theirs));
                ours.len() == theirs.len()
                    && ours.len() == self.queued.len()
                    && replies
                        .into_iter()
                        .all(|(command, (one, other))| one == other || equal_enough(command, one, other))
            }
            _ => equal_enough(command, ours, theirs),
        }
    }
}

/// Whether two replies are equal, apart from allowed differences: clock readings, the order of keys and of
/// large hashes, random choices, and memory sizes.
fn equal_enough(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    let name = command[0].to_ascii_uppercase();
    if let Some(called) = commands::called(command) {
        // Lua numbers are doubles, and C does not define the conversion of an out-of-range double to an
        // integer.
        let is_beyond = *ours == Reply::Int(i64::MAX) && *theirs == Reply::Int(i64::MIN);
        return ours == theirs
            || is_beyond
            || without_place(ours) == without_place(theirs)
            || equal_enough(&called, ours, theirs);
    }
    let is_large = command.get(1).is_some_and(|key| key == commands::LARGE);
    // A stream command with several faults may report a different one, because all arguments are parsed
    // before the stream is looked up.
    let of_names = matches!(ours, Reply::Error(text) if text.starts_with("ERR Invalid stream ID"));
    let has_no_text = !matches!(theirs, Reply::Bulk(_) | Reply::Simple(_));
    if name.starts_with(b"X") && (ours.is_error() && theirs.is_error() || of_names && has_no_text) {
        return true;
    }
    match (&name[..], ours, theirs) {
        (b"TTL" | b"EXPIRETIME", Reply::Int(ours), Reply::Int(theirs)) => {
            (ours - theirs).abs() <= 3 && *ours > 0
        }
        (b"PTTL" | b"PEXPIRETIME", Reply::Int(ours), Reply::Int(theirs)) => {
            (ours - theirs).abs() <= 3_000 && *ours > 0
        }
        (b"MEMORY", Reply::Int(_), Reply::Int(_)) => true,
        // Redis does not always know how many entries a group has read.
        (b"XINFO", Reply::Array(ours), Reply::Array(theirs)) => ours.len() == theirs.len(),
        // Redis reports a value's actual reference count, which is very large for shared small integers.
        (b"OBJECT", Reply::Int(1), Reply::Int(theirs)) => *theirs >= 1,
        // Redis changes the encoding of a sorted set for `SORT`.
        (b"OBJECT", ours, theirs) if *theirs == Reply::bulk("skiplist") => *ours == Reply::bulk("listpack"),
        (b"OBJECT", ours, theirs) => is_text(ours) && is_text(theirs),
        (b"KEYS", ours, theirs) => sorted(ours) == sorted(theirs),
        (b"RANDOMKEY", ours, theirs) => *ours != Reply::Null && *theirs != Reply::Null,
        (b"SCAN" | b"HSCAN" | b"SSCAN" | b"ZSCAN", Reply::Array(ours), Reply::Array(theirs)) => {
            ours.len() == 2 && ours[0] == theirs[0] && sorted(&ours[1]) == sorted(&theirs[1])
        }
        (b"HRANDFIELD" | b"SRANDMEMBER" | b"ZRANDMEMBER", ours, theirs) => {
            random_replies_match(command, ours, theirs)
        }
        (b"SMEMBERS" | b"SUNION" | b"SINTER" | b"SDIFF" | b"SPOP", ours, theirs) => {
            sorted(ours) == sorted(theirs)
        }
        _ => is_large && sorted(ours) == sorted(theirs),
    }
}

/// A reply without the script position at which it was raised.
fn without_place(reply: &Reply) -> String {
    let Reply::Error(text) = reply else { return format!("{reply:?}") };
    text.split_once(", on @user_script").map_or(&**text, |(text, _)| text).to_owned()
}

/// Whether a reply names an encoding that Redis picks by how the value was created, so that the servers may
/// differ.
fn is_text(reply: &Reply) -> bool {
    ["int", "embstr", "raw", "intset", "hashtable"].iter().any(|form| *reply == Reply::bulk(form))
}

fn random_replies_match(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    match (ours, theirs) {
        (Reply::Array(ours_drawn), Reply::Array(theirs_drawn)) => {
            let all = command.get(2).is_some_and(|count| count == b"10000" || count.len() == 19);
            ours_drawn.len() == theirs_drawn.len() && (!all || sorted(ours) == sorted(theirs))
        }
        (Reply::Bulk(_), Reply::Bulk(_)) => true,
        _ => false,
    }
}

/// The elements of a reply, sorted. This separates the pairs of a flat `HGETALL`, so values are checked by
/// `HGET`.
fn sorted(reply: &Reply) -> Vec<String> {
    let mut parts: Vec<String> = match reply {
        Reply::Array(items) | Reply::Set(items) => items.iter().map(|item| format!("{item:?}")).collect(),
        Reply::Map(pairs) => pairs.iter().map(|pair| format!("{pair:?}")).collect(),
        other => vec![format!("{other:?}")],
    };
    parts.sort_unstable();
    parts
}

fn from_env<T: std::str::FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn random_commands_get_the_replies_of_redis() {
    compare_with_redis(serve(|_| {}).local_addr(), COMMANDS, false);
}

#[test]
fn random_commands_get_the_replies_of_redis_where_commits_are_answered_later() {
    let config = ServerConfig { addr: ([127, 0, 0, 1], 0).into(), ..ServerConfig::default() };
    let (catalog, _) = Late::catalog(Box::new(SystemClock));
    compare_with_redis(Server::bind(config, catalog).unwrap().local_addr(), COMMANDS / 2, false);
}

#[test]
fn random_commands_get_the_replies_of_redis_from_a_follower_of_three_nodes() {
    on_a_follower("differential-cluster", |follower| compare_with_redis(follower, COMMANDS / 5, true));
}

fn compare_with_redis(server: SocketAddr, commands: usize, is_cluster: bool) {
    let Some(redis) = Redis::start() else { return };
    let seed = from_env("MNEMON_SEED").unwrap_or_else(Random::seed);
    let commands: usize = from_env("MNEMON_COMMANDS").unwrap_or(commands);
    println!("MNEMON_SEED={seed}");
    let mut random = Random::new(seed);
    for version in ["2", "3"] {
        let connect = || Pair {
            ours: Client::connect(server),
            theirs: Client::connect(redis.addr),
            history: vec![format!("MNEMON_SEED={seed} HELLO {version}")],
            queued: Vec::new(),
            is_cluster,
        };
        let (mut pair, mut other) = (connect(), connect());
        for client in [&mut pair.ours, &mut pair.theirs, &mut other.ours, &mut other.theirs] {
            let greeting = client.call(&["HELLO", version]);
            assert!(!greeting.is_error(), "{greeting:?}");
        }
        pair.ask(&vec![b"FLUSHALL".to_vec()]);
        let mut asked = 0;
        while asked < commands / 2 {
            asked += play(&mut random, &mut pair, &mut other);
        }
        compare_all(&mut pair);
    }
}

/// Runs one scenario: a few single commands, or a transaction. Returns the number of commands sent.
fn play(random: &mut Random, pair: &mut Pair, other: &mut Pair) -> usize {
    if !random.one_in(12) {
        pair.ask(&random.command());
        return 1;
    }
    let before = pair.history.len();
    if random.one_in(2) {
        pair.ask(&random.watch());
        for _ in 0..random.below(3) {
            let concurrent_write = random.concurrent_write();
            let shown = concurrent_write.iter().map(|arg| arg.escape_ascii().to_string()).collect::<Vec<_>>();
            pair.history.push(format!("(another client) {}", shown.join(" ")));
            other.ask(&concurrent_write);
        }
        // Swap last: a key written after a swap may be mistaken for one that moved with the swapped rows.
        for _ in 0..random.below(3) {
            pair.history.push("(another client) SWAPDB 0 1".to_owned());
            other.ask(&[b"SWAPDB".to_vec(), b"0".to_vec(), b"1".to_vec()].into());
        }
    }
    pair.ask(&vec![b"MULTI".to_vec()]);
    for _ in 0..random.below(7) {
        pair.ask(&random.transaction_command());
    }
    let end: &[u8] = if random.one_in(6) { b"DISCARD" } else { b"EXEC" };
    pair.ask(&vec![end.to_vec()]);
    pair.history.len() - before
}

/// Compares the final contents of both databases that were written to.
fn compare_all(pair: &mut Pair) {
    let words = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect::<Command>();
    for database in [b"0", b"1"] {
        pair.ask(&words(&[b"SELECT", database]));
        let (Reply::Array(keys), _) = pair.ask(&words(&[b"KEYS", b"*"])) else { panic!("KEYS gave no keys") };
        for key in keys {
            let Reply::Bulk(key) = key else { panic!("a key that is no string: {key:?}") };
            pair.ask(&words(&[b"PTTL", &key]));
            let (kind, _) = pair.ask(&words(&[b"TYPE", &key]));
            let Reply::Simple(kind) = kind else { panic!("{kind:?} is no type") };
            pair.ask(&match &*kind {
                "hash" => words(&[b"HGETALL", &key]),
                "stream" => words(&[b"XRANGE", &key, b"-", b"+"]),
                "list" => words(&[b"LRANGE", &key, b"0", b"-1"]),
                "set" => words(&[b"SMEMBERS", &key]),
                "zset" => words(&[b"ZRANGE", &key, b"0", b"-1", b"WITHSCORES"]),
                _ => words(&[b"GET", &key]),
            });
        }
    }
}
