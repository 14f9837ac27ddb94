//! The command table: one entry per command, with all its metadata.

use crate::command::entry::Family::{
    Bitmap, Connection, Generic, Hash, List, PubSub, Scripting, Server, Set, SortedSet, Stream,
    String as Strings, Table, Transactions,
};
use crate::command::entry::flag::{
    ADMIN, ALLOW_BUSY, BLOCKING, BRISK, DANGEROUS, DENYOOM, FAST, LOADING, MOVABLE_KEYS, NO_AUTH, NO_MULTI,
    NOSCRIPT, PUBSUB, READONLY, SKIP_SLOWLOG, STALE, SUBSCRIBER, WRITE,
};
use crate::command::entry::{Command, Family, Movable, Run, Subcommand};
use crate::command::{
    acl, bits, channel, client, cluster, config, connection, counter, database, hash, info, introspection,
    key, list, script, server, set, slowlog, sort, sorted_set, stream, string, subscription, table_backup,
    table_changes, table_conflicts, table_query, table_row, table_schema, table_transform, table_wait,
    transaction,
};

/// Key positions.
type Keys = (i16, i16, i16);

const NO_KEYS: Keys = (0, 0, 0);
const ONE_KEY: Keys = (1, 1, 1);
const TWO_KEYS: Keys = (1, 2, 1);
/// The key of a subcommand.
const SECOND_KEY: Keys = (2, 2, 1);
const ALL_KEYS: Keys = (1, -1, 1);
const KEY_VALUE_PAIRS: Keys = (1, -1, 2);

/// Marks a timeout that follows the word `BLOCK` instead of having a fixed position.
const BLOCK: i16 = i16::MAX;

/// Flags of commands that concern the connection.
const CONNECTION: u32 = LOADING | STALE | FAST;
/// Flags of commands that govern transactions and authentication.
const CONTROL: u32 = NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY;

const fn entry(
    name: &'static str,
    arity: i16,
    flags: u32,
    keys: Keys,
    family: Family,
    run: Run,
    summary: &'static str,
) -> Command {
    Command {
        name,
        arity,
        flags,
        keys,
        movable: Movable::None,
        waits: 0,
        family,
        summary,
        complexity: "",
        differs: "",
        subcommands: &[],
        run,
    }
}

impl Command {
    const fn with(mut self, subcommands: &'static [Subcommand]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// The keys follow a `numkeys` argument at this index.
    const fn counted(mut self, place: usize) -> Self {
        self.movable = Movable::Counted(place);
        self.flags |= MOVABLE_KEYS;
        self
    }

    /// The keys follow the word `STREAMS`.
    const fn streams(mut self) -> Self {
        self.movable = Movable::Streams;
        self.flags |= MOVABLE_KEYS;
        self
    }

    /// A key follows the word `STORE`.
    const fn stored(mut self) -> Self {
        self.movable = Movable::Stored;
        self.flags |= MOVABLE_KEYS;
        self
    }

    /// The command blocks, and its timeout is at this index.
    const fn waits(mut self, place: i16) -> Self {
        self.waits = place;
        self.flags |= BLOCKING;
        self
    }

    /// Sets the time complexity.
    const fn cost(mut self, complexity: &'static str) -> Self {
        self.complexity = complexity;
        self
    }

    /// How the command differs from Redis's.
    const fn differs(mut self, how: &'static str) -> Self {
        self.differs = how;
        self
    }
}

/// Resolves the `$` of a blocking `XREAD` on a node that has the streams. It is not in [`COMMANDS`], so clients cannot call it.
pub(crate) static START_IDS: Command =
    entry("xread|start-ids", -4, READONLY, NO_KEYS, Stream, Run::Data(stream::read::start_ids), "").streams();

/// All commands, family by family.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    entry("set", -3, WRITE | DENYOOM | BRISK, ONE_KEY, Strings, Run::Data(string::set), "Set the string value of a key").cost("O(1)"),
    entry("get", 2, READONLY | FAST, ONE_KEY, Strings, Run::Data(string::get), "Get the value of a key").cost("O(1)"),
    entry("getset", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(string::getset), "Set a key's value and return the old one").cost("O(1)"),
    entry("getdel", 2, WRITE | FAST, ONE_KEY, Strings, Run::Data(string::getdel), "Get the value of a key and delete the key").cost("O(1)"),
    entry("getex", -2, WRITE | FAST, ONE_KEY, Strings, Run::Data(string::getex), "Get the value of a key and optionally set its expiration").cost("O(1)"),
    entry("setnx", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(string::setnx), "Set a key's value unless the key exists").cost("O(1)"),
    entry("setex", 4, WRITE | DENYOOM, ONE_KEY, Strings, Run::Data(string::setex), "Set a key's value and its time to live in seconds").cost("O(1)"),
    entry("psetex", 4, WRITE | DENYOOM, ONE_KEY, Strings, Run::Data(string::psetex), "Set a key's value and its time to live in milliseconds").cost("O(1)"),
    entry("mget", -2, READONLY | FAST, ALL_KEYS, Strings, Run::Data(string::mget), "Get the values of several keys").cost("O(n) in the number of keys"),
    entry("mset", -3, WRITE | DENYOOM, KEY_VALUE_PAIRS, Strings, Run::Data(string::mset), "Set the values of several keys").cost("O(n) in the number of keys"),
    entry("msetnx", -3, WRITE | DENYOOM, KEY_VALUE_PAIRS, Strings, Run::Data(string::msetnx), "Set the values of several keys unless one of them exists").cost("O(n) in the number of keys"),
    entry("strlen", 2, READONLY | FAST, ONE_KEY, Strings, Run::Data(string::strlen), "Get the length of a key's value").cost("O(1)"),
    entry("append", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(string::append), "Append to a key's value").cost("O(n) in the length of the value").differs("Copies the value, where Redis keeps room at its end."),
    entry("incr", 2, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::incr), "Add one to an integer").cost("O(1)"),
    entry("decr", 2, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::decr), "Subtract one from an integer").cost("O(1)"),
    entry("incrby", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::incrby), "Add to an integer").cost("O(1)"),
    entry("decrby", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::decrby), "Subtract from an integer").cost("O(1)"),
    entry("incrbyfloat", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::incrbyfloat), "Add to a number with a fraction").cost("O(1)").differs("Sums are exact in decimal, to 17 digits behind the point; Redis computes in binary floats of 80 bits, so digits from the 19th on (of the larger number) may differ. Hexadecimal numbers are not taken."),
    entry("getrange", 4, READONLY, ONE_KEY, Strings, Run::Data(string::part::getrange), "Get a part of a key's value").cost("O(n) in the length of the part"),
    entry("substr", 4, READONLY, ONE_KEY, Strings, Run::Data(string::part::getrange), "Get a part of a key's value").cost("O(n) in the length of the part"),
    entry("setrange", 4, WRITE | DENYOOM, ONE_KEY, Strings, Run::Data(string::part::setrange), "Write into a key's value at an offset").cost("O(m) in the length of the part, O(n) in that of a value that grows, expires or is being read"),
    entry("lcs", -3, READONLY, TWO_KEYS, Strings, Run::Data(string::lcs::lcs), "Find the longest common subsequence of two values").cost("O(n × m) in the lengths of the values"),
    entry("setbit", 4, WRITE | DENYOOM, ONE_KEY, Bitmap, Run::Data(bits::setbit), "Set a bit of a key's value").cost("O(1), O(n) in the length of a value that grows, expires or is being read"),
    entry("getbit", 3, READONLY | FAST, ONE_KEY, Bitmap, Run::Data(bits::getbit), "Get a bit of a key's value").cost("O(1)"),
    entry("bitcount", -2, READONLY, ONE_KEY, Bitmap, Run::Data(bits::count::bitcount), "Count the bits that are set").cost("O(n) in the length of the value"),
    entry("bitpos", -3, READONLY, ONE_KEY, Bitmap, Run::Data(bits::count::bitpos), "Find the first bit that is set, or clear").cost("O(n) in the length of the value"),
    entry("bitop", -4, WRITE | DENYOOM, (2, -1, 1), Bitmap, Run::Data(bits::bitop), "Combine values bit by bit into another key").cost("O(n) in the lengths of the values"),
    entry("bitfield", -2, WRITE | DENYOOM, ONE_KEY, Bitmap, Run::Data(bits::field::bitfield), "Read and write numbers of any width inside a value").cost("O(1) a step, O(n) in the length of a value that grows, expires or is being read"),
    entry("bitfield_ro", -2, READONLY | FAST, ONE_KEY, Bitmap, Run::Data(bits::field::bitfield_ro), "Read numbers of any width inside a value").cost("O(1) a step"),
    entry("del", -2, WRITE, ALL_KEYS, Generic, Run::Data(key::del), "Delete keys").cost("O(n) in the number of keys"),
    entry("unlink", -2, WRITE | FAST, ALL_KEYS, Generic, Run::Data(key::del), "Delete keys").cost("O(n) in the number of keys").differs("Is DEL: memory is freed behind the answer in both."),
    entry("exists", -2, READONLY | FAST, ALL_KEYS, Generic, Run::Data(key::exists), "Count the keys that exist").cost("O(n) in the number of keys"),
    entry("touch", -2, READONLY | FAST, ALL_KEYS, Generic, Run::Data(key::exists), "Count the keys that exist and mark them as used").cost("O(n) in the number of keys").differs("Marks a key as used in tables with bounds only; there are no idle times."),
    entry("rename", 3, WRITE, TWO_KEYS, Generic, Run::Data(key::transfer::rename), "Give a key another name").cost("O(1), O(n) in the length of a string"),
    entry("renamenx", 3, WRITE | FAST, TWO_KEYS, Generic, Run::Data(key::transfer::renamenx), "Give a key another name unless that exists").cost("O(1), O(n) in the length of a string"),
    entry("copy", -3, WRITE | DENYOOM, TWO_KEYS, Generic, Run::Data(key::transfer::copy), "Copy a key's value to another key").cost("O(1), O(n) in the length of a string"),
    entry("move", 3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::transfer::move_key), "Move a key to another database").cost("O(1), O(n) in the length of a string"),
    entry("scan", -2, READONLY, NO_KEYS, Generic, Run::Data(key::walk::scan), "Walk over the keys in small steps").cost("O(1) a call, O(n) for a whole walk").differs("Cursors are numbers below 2^53, no multiples of a size."),
    entry("keys", 2, READONLY | DANGEROUS, NO_KEYS, Generic, Run::Data(key::walk::keys), "Find all keys that match a pattern").cost("O(n) in the number of keys"),
    entry("randomkey", 1, READONLY, NO_KEYS, Generic, Run::Data(key::walk::randomkey), "Get a random key").cost("O(1)").differs("Some keys of a large database come up a little more often than others."),
    entry("sort", -2, WRITE | DENYOOM, ONE_KEY, Generic, Run::Stepwise(sort::sort), "Sort the elements of a list, set or sorted set").stored().cost("O(n log n), and a look-up for each BY and GET").differs("A sorted set keeps its encoding. Where BY and GET read keys that change all the time, their values may be of different moments."),
    entry("sort_ro", -2, READONLY, ONE_KEY, Generic, Run::Stepwise(sort::sort), "Sort the elements of a list, set or sorted set without storing them").cost("O(n log n), and a look-up for each BY and GET").differs("As `SORT`."),
    entry("dump", 2, READONLY, ONE_KEY, Generic, Run::Data(key::dump::dump), "Get a key's value in Redis's own form").cost("O(n) in the size of the value").differs("Written in the oldest form that has the type, so that older servers read it, too."),
    entry("restore", -4, WRITE | DENYOOM | DANGEROUS, ONE_KEY, Generic, Run::Data(key::dump::restored), "Make a key of what DUMP has answered").cost("O(n log n) in the size of the value").differs("Takes what Redis up to 8 and Valkey up to 9 have dumped. Values of modules, and hashes with fields that expire, are refused. IDLETIME and FREQ are forgotten."),
    entry("object", -2, READONLY, SECOND_KEY, Generic, Run::Data(key::object::object), "What is known of a key's value").with(key::object::OBJECT_SUBCOMMANDS).cost("O(1)").differs("IDLETIME is refused, because reads leave no trace; REFCOUNT is always 1; ENCODING tells int, embstr and raw by the value alone, and a hash turns from listpack to hashtable at 128 fields instead of 512."),
    entry("type", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::type_of), "Get the type of a key's value").cost("O(1)"),
    entry("expire", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::expire), "Set a key's time to live in seconds").cost("O(1)"),
    entry("pexpire", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::pexpire), "Set a key's time to live in milliseconds").cost("O(1)"),
    entry("expireat", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::expireat), "Set when a key expires, in seconds since the epoch").cost("O(1)"),
    entry("pexpireat", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::pexpireat), "Set when a key expires, in milliseconds since the epoch").cost("O(1)"),
    entry("ttl", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::ttl), "Get a key's time to live in seconds").cost("O(1)"),
    entry("pttl", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::pttl), "Get a key's time to live in milliseconds").cost("O(1)"),
    entry("expiretime", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::expiretime), "Get when a key expires, in seconds since the epoch").cost("O(1)"),
    entry("pexpiretime", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::pexpiretime), "Get when a key expires, in milliseconds since the epoch").cost("O(1)"),
    entry("persist", 2, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::persist), "Take a key's expiration away").cost("O(1)"),
    entry("dbsize", 1, READONLY | FAST, NO_KEYS, Generic, Run::Data(database::dbsize), "Count the keys of the selected database").cost("O(1)"),
    entry("swapdb", 3, WRITE | FAST | DANGEROUS, NO_KEYS, Generic, Run::Data(database::swapdb), "Exchange two databases").cost("O(1)").differs("Subscribers of either database get a `lagged` event. After it, writing a key to one database aborts `EXEC` also of those who watched the key while it was absent from the other."),
    entry("flushdb", -1, WRITE | DANGEROUS, NO_KEYS, Generic, Run::Data(database::flushdb), "Delete all keys of the selected database").cost("O(1); memory is freed behind the answer").differs("ASYNC and SYNC do the same: the database is empty at once and memory freed behind the answer."),
    entry("flushall", -1, WRITE | DANGEROUS, NO_KEYS, Generic, Run::Data(database::flushall), "Delete all keys of all databases").cost("O(1); memory is freed behind the answer").differs("ASYNC and SYNC do the same; tables made by T.CREATE are not touched."),
    entry("hset", -4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hset), "Set fields of a hash").cost("O(log n) a field, O(n) up to 128 fields"),
    entry("hmset", -4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hmset), "Set fields of a hash").cost("O(log n) a field, O(n) up to 128 fields"),
    entry("hsetnx", 4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hsetnx), "Set a field of a hash unless it exists").cost("O(log n)"),
    entry("hget", 3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hget), "Get the value of a field").cost("O(log n)"),
    entry("hmget", -3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hmget), "Get the values of several fields").cost("O(log n) a field"),
    entry("hgetall", 2, READONLY, ONE_KEY, Hash, Run::Data(hash::hgetall), "Get all fields and values of a hash").cost("O(n)").differs("Hashes of more than 128 fields are in another order than in Redis."),
    entry("hkeys", 2, READONLY, ONE_KEY, Hash, Run::Data(hash::hkeys), "Get all fields of a hash").cost("O(n)").differs("Hashes of more than 128 fields are in another order than in Redis."),
    entry("hvals", 2, READONLY, ONE_KEY, Hash, Run::Data(hash::hvals), "Get all values of a hash").cost("O(n)").differs("Hashes of more than 128 fields are in another order than in Redis."),
    entry("hlen", 2, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hlen), "Count the fields of a hash").cost("O(1)"),
    entry("hexists", 3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hexists), "Whether a field exists").cost("O(log n)"),
    entry("hdel", -3, WRITE | FAST, ONE_KEY, Hash, Run::Data(hash::hdel), "Delete fields of a hash").cost("O(log n) a field"),
    entry("hstrlen", 3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hstrlen), "Get the length of a field's value").cost("O(log n)"),
    entry("hincrby", 4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hincrby), "Add to a field that is an integer").cost("O(log n)"),
    entry("hincrbyfloat", 4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hincrbyfloat), "Add to a field that is a number with a fraction").cost("O(log n)").differs("Sums are exact in decimal, to 17 digits behind the point; Redis computes in binary floats of 80 bits, so digits from the 19th on (of the larger number) may differ. Hexadecimal numbers are not taken."),
    entry("hscan", -3, READONLY, ONE_KEY, Hash, Run::Data(hash::part::hscan), "Walk over the fields in small steps").cost("O(count) a call, O(n) for a whole walk"),
    entry("hrandfield", -2, READONLY, ONE_KEY, Hash, Run::Data(hash::part::hrandfield), "Get random fields of a hash").cost("O(count × log n), at most O(n) without repeats").differs("Draws at most 1048576 fields with repeats, else TOOLARGE; in hashes of more than 128 fields some fields come up more often than others."),
    entry("lpush", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::lpush), "Put elements at the head of a list").cost("O(log n) an element"),
    entry("rpush", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::rpush), "Put elements at the tail of a list").cost("O(log n) an element"),
    entry("lpushx", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::lpushx), "Put elements at the head of a list that exists").cost("O(log n) an element"),
    entry("rpushx", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::rpushx), "Put elements at the tail of a list that exists").cost("O(log n) an element"),
    entry("lpop", -2, WRITE | FAST, ONE_KEY, List, Run::Data(list::lpop), "Take elements off the head of a list").cost("O(log n) an element"),
    entry("rpop", -2, WRITE | FAST, ONE_KEY, List, Run::Data(list::rpop), "Take elements off the tail of a list").cost("O(log n) an element"),
    entry("lmpop", -4, WRITE, NO_KEYS, List, Run::Data(list::transfer::lmpop), "Take elements off the first list that has some").counted(1).cost("O(log n) an element"),
    entry("llen", 2, READONLY | FAST, ONE_KEY, List, Run::Data(list::llen), "Count the elements of a list").cost("O(1)"),
    entry("lindex", 3, READONLY, ONE_KEY, List, Run::Data(list::lindex), "Get an element by its position").cost("O(log n)"),
    entry("lrange", 4, READONLY, ONE_KEY, List, Run::Data(list::lrange), "Get elements from one position to another").cost("O(log n + m) in the elements given"),
    entry("lset", 4, WRITE | DENYOOM, ONE_KEY, List, Run::Data(list::lset), "Replace an element").cost("O(log n)"),
    entry("linsert", 5, WRITE | DENYOOM, ONE_KEY, List, Run::Data(list::linsert), "Insert an element beside another one").cost("O(n)"),
    entry("lrem", 4, WRITE, ONE_KEY, List, Run::Data(list::lrem), "Remove elements that equal another").cost("O(n)"),
    entry("ltrim", 4, WRITE, ONE_KEY, List, Run::Data(list::ltrim), "Remove all elements but a range").cost("O(m log n), where m is the smaller one of what goes and what stays"),
    entry("lpos", -3, READONLY, ONE_KEY, List, Run::Data(list::lpos), "Find elements that equal another").cost("O(n)"),
    entry("lmove", 5, WRITE | DENYOOM, TWO_KEYS, List, Run::Data(list::transfer::lmove), "Carry an element from one list to another").cost("O(log n)"),
    entry("rpoplpush", 3, WRITE | DENYOOM, TWO_KEYS, List, Run::Data(list::transfer::rpoplpush), "Carry the last element of a list to the head of another").cost("O(log n)"),
    entry("blpop", -3, WRITE | NOSCRIPT, (1, -2, 1), List, Run::Data(list::transfer::blpop), "Take the head of the first list that has one, or wait for it").waits(-1).cost("O(k) in the number of keys"),
    entry("brpop", -3, WRITE | NOSCRIPT, (1, -2, 1), List, Run::Data(list::transfer::brpop), "Take the tail of the first list that has one, or wait for it").waits(-1).cost("O(k) in the number of keys"),
    entry("blmpop", -5, WRITE, NO_KEYS, List, Run::Data(list::transfer::blmpop), "Take elements off the first list that has some, or wait for them").counted(2).waits(1).cost("O(log n) an element"),
    entry("blmove", 6, WRITE | DENYOOM | NOSCRIPT, TWO_KEYS, List, Run::Data(list::transfer::lmove), "Carry an element from one list to another, or wait for it").waits(-1).cost("O(log n)"),
    entry("brpoplpush", 4, WRITE | DENYOOM | NOSCRIPT, TWO_KEYS, List, Run::Data(list::transfer::rpoplpush), "Carry the last element of a list to the head of another, or wait for it").waits(-1).cost("O(log n)"),
    entry("sadd", -3, WRITE | DENYOOM | FAST, ONE_KEY, Set, Run::Data(set::sadd), "Add members to a set").cost("O(log n) a member"),
    entry("srem", -3, WRITE | FAST, ONE_KEY, Set, Run::Data(set::srem), "Remove members of a set").cost("O(log n) a member"),
    entry("scard", 2, READONLY | FAST, ONE_KEY, Set, Run::Data(set::scard), "Count the members of a set").cost("O(1)"),
    entry("sismember", 3, READONLY | FAST, ONE_KEY, Set, Run::Data(set::sismember), "Whether a set has a member").cost("O(log n)"),
    entry("smismember", -3, READONLY | FAST, ONE_KEY, Set, Run::Data(set::smismember), "Which of these a set has as members").cost("O(log n) a member"),
    entry("smembers", 2, READONLY, ONE_KEY, Set, Run::Data(set::smembers), "Get all members of a set").cost("O(n)"),
    entry("spop", -2, WRITE | FAST, ONE_KEY, Set, Run::Data(set::spop), "Take members off a set at random").cost("O(log n) a member"),
    entry("srandmember", -2, READONLY, ONE_KEY, Set, Run::Data(set::srandmember), "Get members of a set at random").cost("O(m log n) in the members given, O(n) when they are a large part"),
    entry("smove", 4, WRITE | FAST, TWO_KEYS, Set, Run::Data(set::smove), "Move a member from one set to another").cost("O(log n)"),
    entry("sscan", -3, READONLY, ONE_KEY, Set, Run::Data(set::sscan), "Walk over the members of a set in small steps").cost("O(1) a call, O(n) for a whole walk"),
    entry("sunion", -2, READONLY, ALL_KEYS, Set, Run::Data(set::algebra::sunion), "The members that any of several sets has").cost("O(n) in the members of all"),
    entry("sinter", -2, READONLY, ALL_KEYS, Set, Run::Data(set::algebra::sinter), "The members that all of several sets have").cost("O(n × k) in the members of the smallest and the number of keys"),
    entry("sdiff", -2, READONLY, ALL_KEYS, Set, Run::Data(set::algebra::sdiff), "The members of the first set that no other one has").cost("O(n × k) in the members of the first and the number of keys"),
    entry("sintercard", -3, READONLY, NO_KEYS, Set, Run::Data(set::algebra::sintercard), "Count the members that all of several sets have").counted(1).cost("O(n × k) in the members of the smallest and the number of keys"),
    entry("sunionstore", -3, WRITE | DENYOOM, ALL_KEYS, Set, Run::Data(set::algebra::sunionstore), "Store the members that any of several sets has").cost("As SUNION"),
    entry("sinterstore", -3, WRITE | DENYOOM, ALL_KEYS, Set, Run::Data(set::algebra::sinterstore), "Store the members that all of several sets have").cost("As SINTER"),
    entry("sdiffstore", -3, WRITE | DENYOOM, ALL_KEYS, Set, Run::Data(set::algebra::sdiffstore), "Store the members of the first set that no other one has").cost("As SDIFF"),
    entry("zadd", -4, WRITE | DENYOOM | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zadd), "Give members of a sorted set their scores").cost("O(log n) a member").differs("Minus zero becomes zero."),
    entry("zincrby", 4, WRITE | DENYOOM | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zincrby), "Add to the score of a member").cost("O(log n)"),
    entry("zrem", -3, WRITE | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zrem), "Remove members of a sorted set").cost("O(log n) a member"),
    entry("zcard", 2, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zcard), "Count the members of a sorted set").cost("O(1)"),
    entry("zscore", 3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zscore), "Get the score of a member").cost("O(log n)"),
    entry("zmscore", -3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zmscore), "Get the scores of several members").cost("O(log n) a member"),
    entry("zrank", 3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zrank), "How many members have a lower score").cost("O(log n)"),
    entry("zrevrank", 3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zrevrank), "How many members have a higher score").cost("O(log n)"),
    entry("zrange", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrange), "Get members by rank, score or bytes").cost("O(log n + m) in the members given"),
    entry("zrevrange", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrevrange), "Get members by rank, the highest first").cost("O(log n + m) in the members given"),
    entry("zrangebyscore", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrangebyscore), "Get members by score").cost("O(log n + m) in the members given"),
    entry("zrevrangebyscore", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrevrangebyscore), "Get members by score, the highest first").cost("O(log n + m) in the members given"),
    entry("zrangebylex", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrangebylex), "Get members by their bytes").cost("O(log n + m) in the members given"),
    entry("zrevrangebylex", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrevrangebylex), "Get members by their bytes, the highest first").cost("O(log n + m) in the members given"),
    entry("zrangestore", -5, WRITE | DENYOOM, TWO_KEYS, SortedSet, Run::Data(sorted_set::range::zrangestore), "Store members by rank, score or bytes").cost("O(log n + m log m) in the members stored"),
    entry("zcount", 4, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zcount), "Count members by score").cost("O(log n)"),
    entry("zlexcount", 4, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zlexcount), "Count members by their bytes").cost("O(log n)"),
    entry("zremrangebyrank", 4, WRITE, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zremrangebyrank), "Remove members by rank").cost("O(m log n) in the members removed"),
    entry("zremrangebyscore", 4, WRITE, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zremrangebyscore), "Remove members by score").cost("O(m log n) in the members removed"),
    entry("zremrangebylex", 4, WRITE, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zremrangebylex), "Remove members by their bytes").cost("O(m log n) in the members removed"),
    entry("zpopmin", -2, WRITE | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::pop::zpopmin), "Take the members with the lowest scores").cost("O(log n) a member"),
    entry("zpopmax", -2, WRITE | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::pop::zpopmax), "Take the members with the highest scores").cost("O(log n) a member"),
    entry("zmpop", -4, WRITE, NO_KEYS, SortedSet, Run::Data(sorted_set::pop::zmpop), "Take members of the first sorted set that has some").counted(1).cost("O(log n) a member"),
    entry("bzpopmin", -3, WRITE | NOSCRIPT | FAST, (1, -2, 1), SortedSet, Run::Data(sorted_set::pop::bzpopmin), "Take the lowest member of the first sorted set that has one, or wait for it").waits(-1).cost("O(k + log n) in the number of keys"),
    entry("bzpopmax", -3, WRITE | NOSCRIPT | FAST, (1, -2, 1), SortedSet, Run::Data(sorted_set::pop::bzpopmax), "Take the highest member of the first sorted set that has one, or wait for it").waits(-1).cost("O(k + log n) in the number of keys"),
    entry("bzmpop", -5, WRITE, NO_KEYS, SortedSet, Run::Data(sorted_set::pop::bzmpop), "Take members of the first sorted set that has some, or wait for them").counted(2).waits(1).cost("O(log n) a member"),
    entry("zrandmember", -2, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::zrandmember), "Get members of a sorted set at random").cost("O(m log n) in the members given, O(n) when they are a large part"),
    entry("zscan", -3, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::zscan), "Walk over the members of a sorted set in small steps").cost("O(1) a call, O(n) for a whole walk"),
    entry("zunion", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zunion), "The members that any of several sorted sets has").counted(1).cost("O(n log n) in the members of all"),
    entry("zinter", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zinter), "The members that all of several sorted sets have").counted(1).cost("O(n log n) in the members of all"),
    entry("zdiff", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zdiff), "The members of the first sorted set that no other one has").counted(1).cost("O(n log n) in the members of all"),
    entry("zintercard", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zintercard), "Count the members that all of several sorted sets have").counted(1).cost("O(n × k) in the members of the smallest and the number of keys"),
    entry("zunionstore", -4, WRITE | DENYOOM, ONE_KEY, SortedSet, Run::Data(sorted_set::algebra::zunionstore), "Store the members that any of several sorted sets has").counted(2).cost("As ZUNION"),
    entry("zinterstore", -4, WRITE | DENYOOM, ONE_KEY, SortedSet, Run::Data(sorted_set::algebra::zinterstore), "Store the members that all of several sorted sets have").counted(2).cost("As ZINTER"),
    entry("zdiffstore", -4, WRITE | DENYOOM, ONE_KEY, SortedSet, Run::Data(sorted_set::algebra::zdiffstore), "Store the members of the first sorted set that no other one has").counted(2).cost("As ZDIFF"),
    entry("xadd", -5, WRITE | DENYOOM | FAST, ONE_KEY, Stream, Run::Data(stream::xadd), "Add an entry to a stream").cost("O(log n), and O(log n) for each entry that a trim deletes").differs("`~` trims to the threshold itself."),
    entry("xlen", 2, READONLY | FAST, ONE_KEY, Stream, Run::Data(stream::xlen), "Count the entries of a stream").cost("O(1)"),
    entry("xrange", -4, READONLY, ONE_KEY, Stream, Run::Data(stream::xrange), "Get entries from one name to another").cost("O(log n + m) in the entries given"),
    entry("xrevrange", -4, READONLY, ONE_KEY, Stream, Run::Data(stream::xrevrange), "Get entries from one name back to another").cost("O(m log n) in the entries given"),
    entry("xdel", -3, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::xdel), "Delete entries of a stream").cost("O(log n) an entry"),
    entry("xtrim", -4, WRITE, ONE_KEY, Stream, Run::Data(stream::xtrim), "Delete the oldest entries of a stream").cost("O(log n) an entry that is deleted").differs("`~` trims to the threshold itself."),
    entry("xsetid", -3, WRITE | DENYOOM | FAST, ONE_KEY, Stream, Run::Data(stream::xsetid), "Set the last name of a stream").cost("O(1)"),
    entry("xread", -4, READONLY, NO_KEYS, Stream, Run::Data(stream::read::xread), "What is new in streams, or wait for it").streams().waits(BLOCK).cost("O(log n + m) a stream, in the entries given"),
    entry("xreadgroup", -7, WRITE, NO_KEYS, Stream, Run::Data(stream::read::xreadgroup), "What is new in streams for a consumer of a group, or wait for it").streams().waits(BLOCK).cost("O(m log n) a stream, in the entries given"),
    entry("xgroup", -2, WRITE | DENYOOM, SECOND_KEY, Stream, Run::Data(stream::group::xgroup), "Make, change and remove groups of consumers").with(stream::group::SUBCOMMANDS).cost("O(1), O(n) in the entries not acknowledged of a consumer that is removed").differs("ENTRIESREAD is taken and counted anew."),
    entry("xack", -4, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::group::xack), "Tell that entries were dealt with").cost("O(log n) an entry"),
    entry("xpending", -3, READONLY, ONE_KEY, Stream, Run::Data(stream::group::xpending), "Entries that were not acknowledged").cost("O(n) in the entries not acknowledged"),
    entry("xclaim", -6, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::group::xclaim), "Give entries that others have to a consumer").cost("O(log n) an entry"),
    entry("xautoclaim", -6, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::group::xautoclaim), "Give entries that others have had for long to a consumer").cost("O(m log n) in the entries looked at"),
    entry("xinfo", -2, READONLY, SECOND_KEY, Stream, Run::Data(stream::info::xinfo), "What is known of a stream").with(stream::info::SUBCOMMANDS).cost("O(n) in the entries shown and not acknowledged").differs("Radix trees are told to have no nodes, as there are none."),
    entry("eval", -3, NOSCRIPT | STALE, NO_KEYS, Scripting, Run::Script(script::eval), "Run a script").counted(2).cost("Of what the script does").differs("A script runs beside other commands and becomes one commit, so that `SCRIPT KILL` always works. `math.random` is random. Errors behind `return` name no line in scripts of several."),
    entry("evalsha", -3, NOSCRIPT | STALE, NO_KEYS, Scripting, Run::Script(script::eval), "Run a script by its digest").counted(2).cost("Of what the script does").differs("As `EVAL`."),
    entry("eval_ro", -3, NOSCRIPT | STALE | READONLY, NO_KEYS, Scripting, Run::Script(script::eval), "Run a script that only reads").counted(2).cost("Of what the script does").differs("As `EVAL`."),
    entry("evalsha_ro", -3, NOSCRIPT | STALE | READONLY, NO_KEYS, Scripting, Run::Script(script::eval), "Run a script that only reads by its digest").counted(2).cost("Of what the script does").differs("As `EVAL`."),
    entry("script", -2, NOSCRIPT, NO_KEYS, Scripting, Run::Host(script::script), "The scripts that are known").with(script::SUBCOMMANDS).cost("O(n) in the length of the script").differs("Of those that `EVAL` has brought the last 1000 are known. Each node of a cluster knows its own; clients send what is missing. DEBUG is refused."),
    entry("ping", -1, FAST | SUBSCRIBER, NO_KEYS, Connection, Run::Session(connection::ping), "Ping the server").cost("O(1)"),
    entry("echo", 2, CONNECTION, NO_KEYS, Connection, Run::Session(connection::echo), "Echo a string").cost("O(1)"),
    entry("select", 2, CONNECTION, NO_KEYS, Connection, Run::Session(connection::select), "Select a database").cost("O(1)"),
    entry("hello", -1, CONTROL | NO_AUTH, NO_KEYS, Connection, Run::Session(connection::hello), "Agree on the protocol version").cost("O(1)"),
    entry("auth", -2, CONTROL | NO_AUTH, NO_KEYS, Connection, Run::Session(connection::auth), "Authenticate").cost("O(1)"),
    entry("quit", -1, CONTROL | NO_AUTH | SUBSCRIBER, NO_KEYS, Connection, Run::Control(connection::quit), "Close the connection").cost("O(1)"),
    entry("reset", 1, CONTROL | NO_AUTH | SUBSCRIBER, NO_KEYS, Connection, Run::Control(connection::reset), "Put the connection back into its first state").cost("O(1)"),
    entry("client", -2, 0, NO_KEYS, Connection, Run::Session(client::client), "What is known of the connection").with(client::SUBCOMMANDS).cost("O(1), O(n) in the number of clients for LIST and KILL").differs("There is no client-side caching: TRACKING can only be switched off."),
    entry("command", -1, LOADING | STALE, NO_KEYS, Connection, Run::Session(introspection::command), "What is known of the commands").with(introspection::SUBCOMMANDS).cost("O(n) in the number of commands").differs("DOCS tells summary, group, complexity and how a command differs; GETKEYSANDFLAGS is absent."),
    entry("info", -1, LOADING | STALE | DANGEROUS, NO_KEYS, Server, Run::Session(info::info), "The state of the server").cost("O(n) in the number of tables").differs("Tells what is known here; sections about persistence and replication are short. Each table made by T.CREATE has a line `tableN:name=…,records=…`; N is its place by name and may change."),
    entry("subscribe", -2, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Session(channel::subscribe), "Listen to channels").cost("O(n) in the number of channels"),
    entry("unsubscribe", -1, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Session(channel::unsubscribe), "Stop listening to channels").cost("O(n) in the number of channels"),
    entry("psubscribe", -2, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Session(channel::psubscribe), "Listen to channels that match patterns").cost("O(n) in the number of patterns"),
    entry("punsubscribe", -1, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Session(channel::punsubscribe), "Stop listening to channels that match patterns").cost("O(n) in the number of patterns"),
    entry("ssubscribe", -2, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, ALL_KEYS, PubSub, Run::Session(channel::ssubscribe), "Listen to shard channels").cost("O(n) in the number of channels"),
    entry("sunsubscribe", -1, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, ALL_KEYS, PubSub, Run::Session(channel::sunsubscribe), "Stop listening to shard channels").cost("O(n) in the number of channels"),
    entry("publish", 3, PUBSUB | LOADING | STALE | FAST, NO_KEYS, PubSub, Run::Host(channel::publish), "Send a message to a channel").cost("O(n + m) in the numbers of subscribers and of patterns").differs("A client that publishes to a channel of its own gets the answer before the message."),
    entry("spublish", 3, PUBSUB | LOADING | STALE | FAST, ONE_KEY, PubSub, Run::Host(channel::spublish), "Send a message to a shard channel").cost("O(n) in the number of subscribers"),
    entry("pubsub", -2, 0, NO_KEYS, PubSub, Run::Host(channel::pubsub), "Who listens to what").with(channel::PUBSUB_SUBCOMMANDS).cost("O(n) in the number of channels"),
    entry("memory", -2, READONLY, SECOND_KEY, Server, Run::Data(key::object::memory), "The memory that a key takes").with(key::object::MEMORY_SUBCOMMANDS).cost("O(1)").differs("USAGE and HELP only; USAGE tells what this server takes, and counts all elements whatever SAMPLES says."),
    entry("time", 1, CONNECTION, NO_KEYS, Server, Run::Host(server::time), "The server's time").cost("O(1)"),
    entry("config", -2, 0, NO_KEYS, Server, Run::Host(config::config), "The server's configuration").with(config::SUBCOMMANDS).cost("O(n) in the number of parameters").differs("Knows the parameters that have a meaning here; the others are unknown."),
    entry("acl", -2, 0, NO_KEYS, Server, Run::Session(acl::acl), "Users and what they may do").with(acl::SUBCOMMANDS).cost("O(n) in the number of users").differs("GETUSER, LIST, USERS, WHOAMI and HELP only: users are given at the start."),
    entry("slowlog", -2, 0, NO_KEYS, Server, Run::Host(slowlog::slowlog), "The last commands that took long").with(slowlog::SUBCOMMANDS).cost("O(n) in the number of entries"),
    entry("debug", -2, ADMIN | NOSCRIPT | LOADING | STALE | DANGEROUS, NO_KEYS, Server, Run::Control(server::debug), "Refused, as in Redis unless it is switched on").cost("O(1)").differs("Refused."),
    entry("role", 1, NOSCRIPT | LOADING | STALE | FAST | DANGEROUS, NO_KEYS, Server, Run::Host(server::role), "The role in a replication").cost("O(1)"),
    entry("wait", 3, NOSCRIPT, NO_KEYS, Connection, Run::Schema(cluster::wait), "Wait for other nodes to have what was written").cost("O(n) in the number of nodes").differs("Counts the other nodes of the cluster that have on disc what was written to tables and databases of all nodes; 0 at once outside of a cluster."),
    entry("cluster", -2, LOADING | STALE, NO_KEYS, Connection, Run::Session(cluster::cluster), "The cluster as its clients see it").with(cluster::SUBCOMMANDS).cost("O(n) in the number of partitions").differs("Answers at the address of `--resp-cluster` only."),
    entry("asking", 1, FAST, NO_KEYS, Connection, Run::Session(cluster::asking), "Say that the next command follows a redirection").cost("O(1)").differs("Changes nothing: a partition moves as a whole, so no node answers `ASK`."),
    entry("readonly", 1, FAST | LOADING | STALE, NO_KEYS, Connection, Run::Session(cluster::read_only), "Read what this node has, without asking the others").cost("O(1)").differs("Allowed everywhere; concerns tables and databases of all nodes."),
    entry("readwrite", 1, FAST | LOADING | STALE, NO_KEYS, Connection, Run::Session(cluster::read_write), "Take READONLY back").cost("O(1)"),
    entry("latency", -2, 0, NO_KEYS, Server, Run::Host(server::latency), "Events that took long").with(server::LATENCY_SUBCOMMANDS).cost("O(1)").differs("HISTORY, LATEST, RESET and HELP only, and there are no events: INFO commandstats, INFO latencystats, SLOWLOG and the metrics tell how long commands take."),
    entry("module", -2, 0, NO_KEYS, Server, Run::Host(server::module), "The modules").with(server::MODULE_SUBCOMMANDS).cost("O(1)").differs("LIST only: there are none."),
    entry("lolwut", -1, READONLY | FAST, NO_KEYS, Server, Run::Host(server::lolwut), "The version").cost("O(1)"),
    entry("multi", 1, CONTROL, NO_KEYS, Transactions, Run::Control(transaction::multi), "Begin a transaction").cost("O(1)"),
    entry("exec", 1, NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG, NO_KEYS, Transactions, Run::Control(transaction::exec), "Run a transaction's commands").cost("Of the queued commands together").differs("Runs as one commit: other clients see all of it or nothing. At most 1048576 commands and 1 GiB of arguments. In a cluster `HELLO`, `AUTH`, `READONLY` and subscriptions are refused after `WATCH`, and take effect even if the commit fails."),
    entry("discard", 1, CONTROL, NO_KEYS, Transactions, Run::Control(transaction::discard), "Forget a transaction's commands").cost("O(n) in the number of queued commands"),
    entry("watch", -2, CONTROL, ALL_KEYS, Transactions, Run::Control(transaction::watch), "Make the next transaction depend on keys").cost("O(n) in the number of keys").differs("A key that is absent counts as changed also when its database was cleared, or very many other keys were removed, since."),
    entry("unwatch", 1, CONTROL, NO_KEYS, Transactions, Run::Session(transaction::unwatch), "Forget the watched keys").cost("O(n) in the number of watched keys"),
    entry("t.create", -2, WRITE | DENYOOM | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::create), "Make a table").cost("O(log t) in the number of tables"),
    entry("t.drop", 2, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::drop_table), "Drop a table with all its records").cost("O(log t) in the number of tables; memory is freed behind the answer"),
    entry("t.addindex", 3, WRITE | DENYOOM | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::add_index), "Add an index on an attribute").cost("O(n log n); the table goes on being used"),
    entry("t.delindex", 3, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::del_index), "Drop the index on an attribute").cost("O(1)"),
    entry("t.storage", -3, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::set_storage), "Keep a table in RAM, on disc too, or on disc alone").cost("O(N) of disc where it moves"),
    entry("t.place", -4, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::place), "Give a table or database to nodes of the cluster").cost("O(N)"),
    entry("t.copy", -4, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::copy), "Add, drop or move a copy of a table of the cluster").cost("O(N)"),
    entry("t.access", 3, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_schema::set_access), "Make a table read-only or writable").cost("O(1)"),
    entry("t.transform", -2, WRITE | DENYOOM | NO_MULTI, NO_KEYS, Table, Run::Schema(table_transform::transform), "Give a table's records another shape").cost("O(n); readers go on, writers are refused meanwhile"),
    entry("t.wait", -3, READONLY | LOADING | NO_MULTI, NO_KEYS, Table, Run::Schema(table_wait::wait), "Wait until tables are loaded from the disc").cost("O(t) in the number of tables named"),
    entry("t.backup", -1, ADMIN | DANGEROUS | NO_MULTI, NO_KEYS, Table, Run::Schema(table_backup::backup), "Take a backup of tables").cost("O(n); readers and writers go on"),
    entry("t.changes", 1, READONLY, NO_KEYS, Table, Run::Session(table_changes::changes), "Long changes of tables that are under way").cost("O(1)"),
    entry("t.cancel", 2, WRITE | NO_MULTI, NO_KEYS, Table, Run::Schema(table_changes::cancel), "Cancel the change of a table that is under way").cost("O(n) in the records that are to be taken back"),
    entry("t.conflicts", 2, READONLY, NO_KEYS, Table, Run::Session(table_conflicts::conflicts), "Writes that were lost to later ones of this node").cost("O(1)"),
    entry("t.list", 1, READONLY, NO_KEYS, Table, Run::Session(table_schema::list), "List the tables").cost("O(t) in the number of tables"),
    entry("t.info", 2, READONLY, NO_KEYS, Table, Run::Session(table_schema::info), "A table's schema and sizes").cost("O(1)"),
    entry("t.read", -3, READONLY | FAST, NO_KEYS, Table, Run::Data(table_row::read), "Read the records under keys").cost("O(1) a key, O(log n) in an ordered_set"),
    entry("t.write", -3, WRITE | DENYOOM | FAST, NO_KEYS, Table, Run::Data(table_row::write), "Write a record").cost("O(1) and O(log n) an index; O(log n) in an ordered_set"),
    entry("t.delete", -3, WRITE | FAST, NO_KEYS, Table, Run::Data(table_row::delete), "Delete the records under keys").cost("O(1) a key and O(log n) an index; O(log n) in an ordered_set"),
    entry("t.deleteobject", -3, WRITE | FAST, NO_KEYS, Table, Run::Data(table_row::delete_object), "Delete the records that equal these").cost("O(log n) each"),
    entry("t.counter", 5, WRITE | DENYOOM | FAST, NO_KEYS, Table, Run::Data(table_row::counter), "Add to an integer attribute").cost("O(1), O(log n) in an ordered_set"),
    entry("t.clear", 2, WRITE | DANGEROUS, NO_KEYS, Table, Run::Data(table_row::clear), "Delete all records of a table").cost("O(1); memory is freed behind the answer"),
    entry("t.match", -3, READONLY, NO_KEYS, Table, Run::Data(table_query::matching), "Read the records that fulfil a condition").cost("O(m) in the records that the chosen index leads to, else O(n)"),
    entry("t.range", -2, READONLY, NO_KEYS, Table, Run::Data(table_query::range), "Read the records of a range of keys").cost("O(log n + m) in the records given"),
    entry("t.indexread", 4, READONLY, NO_KEYS, Table, Run::Data(table_query::index_read), "Read the records by an indexed attribute").cost("O(log n + m) in the records given"),
    entry("t.subscribe", -2, NO_MULTI | SUBSCRIBER, NO_KEYS, Table, Run::Control(subscription::subscribe), "Follow the changes of a table").cost("O(1)"),
    entry("t.unsubscribe", -1, NO_MULTI | SUBSCRIBER, NO_KEYS, Table, Run::Control(subscription::unsubscribe), "Stop following tables").cost("O(n) in the number of subscriptions"),
];
