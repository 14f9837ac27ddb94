//! Differential test: sends the same random commands to this server and to Redis, and requires identical
//! replies.
//!
//! `MNEMON_SEED` replays a run, `MNEMON_COMMANDS` sets its length, and `MNEMON_REQUIRE_PEERS=1` makes a
//! missing `redis-server` a failure.

pub(crate) mod commands;
mod hyperloglog;
mod keyspace_events;
mod limitations;
mod pair;
mod placements;
mod redis;
mod server_commands;

use std::net::SocketAddr;

use mnemon_resp::protocol::Reply;
use mnemon_resp::{Server, ServerConfig};
use mnemon_store::SystemClock;
use mnemon_testkit::conformance::Placement;
use mnemon_testkit::{Late, scaled};

use crate::client::serve;
use crate::cluster::on_a_follower;
use commands::{Random, Rewriter, words};
use pair::Pair;
use placements::{Target, min_compared_percent};
use redis::Redis;

/// How many more commands a short run may send until it has compared a transaction.
const EXTRA_COMMANDS: usize = 2_000;

type Command = Vec<Vec<u8>>;

/// Whether two replies are equal, apart from allowed differences: clock readings, the order of keys and of
/// large hashes, random choices, and memory sizes.
fn equal_enough(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    let name = command[0].to_ascii_uppercase();
    if equal_scores(ours, theirs) {
        return true;
    }
    if let Some(called) = commands::called(command) {
        return equal_lua_numbers(ours, theirs)
            || without_place(ours) == without_place(theirs)
            || equal_enough(&called, ours, theirs);
    }
    let is_large = command.get(1).is_some_and(|key| key.starts_with(commands::LARGE));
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

/// Whether two replies are equal, apart from the scores that Redis 7.0 prints with 17 digits instead of the fewest.
fn equal_scores(ours: &Reply, theirs: &Reply) -> bool {
    let number = |text: &[u8]| str::from_utf8(text).ok()?.parse::<f64>().ok().map(f64::to_bits);
    match (ours, theirs) {
        (Reply::Bulk(ours), Reply::Bulk(theirs))
            if theirs.contains(&b'e') || theirs.len() > 17 && theirs.contains(&b'.') =>
        {
            ours == theirs || number(ours).is_some_and(|ours| Some(ours) == number(theirs))
        }
        (Reply::Array(ours), Reply::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(one, other)| equal_scores(one, other))
        }
        _ => ours == theirs,
    }
}

/// Whether two script replies are equal, apart from integers of 2^63. Lua numbers are doubles, and C does not define
/// the conversion of an out-of-range double to an integer.
fn equal_lua_numbers(ours: &Reply, theirs: &Reply) -> bool {
    match (ours, theirs) {
        (Reply::Int(i64::MAX), Reply::Int(i64::MIN)) => true,
        (Reply::Array(ours), Reply::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(one, other)| equal_lua_numbers(one, other))
        }
        _ => ours == theirs,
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

/// Number of commands per run, across both protocol versions.
fn command_count() -> usize {
    scaled(2_500, 10_000)
}

fn from_env<T: std::str::FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

/// Selects the seed of a test and prints it.
fn seed() -> u64 {
    let seed = from_env("MNEMON_SEED").unwrap_or_else(Random::seed);
    println!("MNEMON_SEED={seed}");
    seed
}

#[test]
fn random_commands_get_the_replies_of_redis() {
    compare_whole_server(serve(|_| {}).local_addr(), Placement::Local, command_count());
}

#[test]
fn random_commands_get_the_replies_of_redis_where_commits_are_answered_later() {
    let config = ServerConfig { addr: ([127, 0, 0, 1], 0).into(), ..ServerConfig::default() };
    let (catalog, _) = Late::catalog(Box::new(SystemClock));
    compare_whole_server(
        Server::bind(config, catalog).unwrap().local_addr(),
        Placement::Local,
        command_count() / 2,
    );
}

#[test]
fn random_commands_get_the_replies_of_redis_from_a_follower_of_three_nodes() {
    on_a_follower("differential-cluster", |follower| {
        compare_whole_server(follower, Placement::AllNodes, command_count() / 5);
    });
}

/// Compares a server whose databases all have the same placement.
fn compare_whole_server(addr: SocketAddr, placement: Placement, commands: usize) {
    let Some(redis) = Redis::start() else { return };
    let target = Target { addr, placement, has_replica: true, first_database: 0 };
    compare_with_redis(target, redis.addr, seed(), commands);
}

fn compare_with_redis(target: Target, redis: SocketAddr, seed: u64, commands: usize) {
    let per_version = from_env("MNEMON_COMMANDS").unwrap_or(commands) / 2;
    // Each target gets different commands from the same seed.
    let offset = target.first_database as u64 + u64::from(!target.has_replica);
    let mut random = Random::new(seed.wrapping_add(offset));
    let (mut compared, mut sent) = (0, 0);
    for version in ["2", "3"] {
        let (mut pair, mut other) =
            (Pair::connect(target, redis, version), Pair::connect(target, redis, version));
        let rewriter = Rewriter::new(target, &mut random);
        for command in ["SELECT 1", "FLUSHALL", "SELECT 0", "FLUSHALL"] {
            other.ask(&rewriter.apply(words(&command.split(' ').collect::<Vec<_>>()), &mut random));
        }
        pair.ask(&words(&["SELECT", &target.first_database.to_string()]));
        while pair.sent() < per_version || pair.transactions == 0 {
            assert!(pair.sent() < per_version + EXTRA_COMMANDS, "no transaction was compared on {target:?}");
            play(&mut random, &mut pair, &mut other);
        }
        compared += pair.compared;
        sent += pair.sent();
        compare_all(&mut pair);
    }
    println!("{target:?}: compared {compared} of {sent} commands");
    let required = sent * min_compared_percent(target.placement) / 100;
    assert!(compared >= required, "only {compared} of {sent} commands were compared on {target:?}");
}

/// Precedes `SORT` with a command that clears `errno` in Redis.
///
/// `SORT` in Redis 7.0 checks `errno` without clearing it. After any command with an out-of-range number, such as
/// `SCAN 18446744073709551616`, it therefore rejects valid scores. Parsing a cursor clears `errno`.
fn with_errno_reset(command: Command) -> Vec<Command> {
    let name = commands::called(&command).as_ref().unwrap_or(&command)[0].to_ascii_uppercase();
    if name.starts_with(b"SORT") { vec![words(&["SSCAN", "none", "0"]), command] } else { vec![command] }
}

/// Runs one scenario: a single command, or a transaction.
fn play(random: &mut Random, pair: &mut Pair, other: &mut Pair) {
    let rewriter = Rewriter::new(pair.target, random);
    if !random.one_in(12) {
        for command in with_errno_reset(random.command()) {
            pair.ask(&rewriter.apply(command, random));
        }
        return;
    }
    let mut watch = None;
    if random.one_in(2) {
        let command = rewriter.apply(random.watch(), random);
        watch = pair.ask(&command).is_some().then_some(command);
        let mut writes: Vec<Command> = (0..random.below(3)).map(|_| random.concurrent_write()).collect();
        // Swap last: a key written after a swap may be mistaken for one that moved with the swapped rows.
        writes.extend((0..random.below(3)).map(|_| words(&["SWAPDB", "0", "1"])));
        for write in writes {
            let write = rewriter.apply(write, random);
            pair.record("(another client) ", &write);
            other.ask(&write);
        }
    }
    let commands: Vec<Command> =
        (0..random.below(7)).flat_map(|_| with_errno_reset(random.transaction_command())).collect();
    let commands: Vec<Command> =
        commands.into_iter().map(|command| rewriter.apply(command, random)).collect();
    pair.transact(watch.as_ref(), &commands, if random.one_in(6) { "DISCARD" } else { "EXEC" });
}

/// Compares the final contents of both databases that were written to.
fn compare_all(pair: &mut Pair) {
    let words = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect::<Command>();
    let first = pair.target.first_database;
    for database in [first, first + 1] {
        pair.ask(&words(&[b"SELECT", database.to_string().as_bytes()]));
        let Some(Reply::Array(keys)) = pair.ask(&words(&[b"KEYS", b"*"])) else {
            panic!("KEYS gave no keys")
        };
        for key in keys {
            let Reply::Bulk(key) = key else { panic!("a key that is no string: {key:?}") };
            pair.ask(&words(&[b"PTTL", &key]));
            let kind = pair.ask(&words(&[b"TYPE", &key]));
            let Some(Reply::Simple(kind)) = kind else { panic!("{kind:?} is no type") };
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
