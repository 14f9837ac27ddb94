//! The command table: one entry per command, with all its metadata.

use crate::command::entry::Family::{
    Bitmap, Connection, Generic, Hash, HyperLogLog, List, PubSub, Scripting, Server, Set, SortedSet, Stream,
    String as Strings, Table, Transactions,
};
use crate::command::entry::flag::{
    ADMIN, ALLOW_BUSY, AUDITED, BLOCKING, CONSTANT_COST, DANGEROUS, DENYOOM, FAST, LOADING, MOVABLE_KEYS,
    NO_AUTH, NO_MULTI, NOSCRIPT, PUBSUB, READONLY, SHORT_UPDATE, SKIP_SLOWLOG, STALE, SUBSCRIBER, WRITE,
};
use crate::command::entry::{Command, Family, MovableKeys, Run, Subcommand};
use crate::command::splitting::Splitting;
use crate::command::{
    acl, bits, channel, client, cluster, config, connection, counter, database, hash, hyperloglog, info,
    introspection, key, list, script, sentinel, server, set, slowlog, sort, sorted_set, stream, string,
    subscription, table_backup, table_changes, table_conflicts, table_history, table_join, table_query,
    table_row, table_schema, table_transform, table_wait, transaction,
};

/// Key positions.
type Keys = (i16, i16, i16);

const NO_KEYS: Keys = (0, 0, 0);
const ONE_KEY: Keys = (1, 1, 1);
const TWO_KEYS: Keys = (1, 2, 1);
/// The key follows a subcommand, as in `OBJECT ENCODING key`.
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
        movable: MovableKeys::None,
        waits: 0,
        splitting: Splitting::Never,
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
        self.movable = MovableKeys::Counted(place);
        self.flags |= MOVABLE_KEYS;
        self
    }

    /// The keys follow the word `STREAMS`.
    const fn streams(mut self) -> Self {
        self.movable = MovableKeys::Streams;
        self.flags |= MOVABLE_KEYS;
        self
    }

    /// A key follows the word `STORE`.
    const fn stored(mut self) -> Self {
        self.movable = MovableKeys::Stored;
        self.flags |= MOVABLE_KEYS;
        self
    }

    /// The command blocks, and its timeout is at this index.
    const fn waits(mut self, place: i16) -> Self {
        self.waits = place;
        self.flags |= BLOCKING;
        self
    }

    /// Sets how the command is split over partitions.
    const fn splits(mut self, splitting: Splitting) -> Self {
        self.splitting = splitting;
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
    entry("set", -3, WRITE | DENYOOM | CONSTANT_COST, ONE_KEY, Strings, Run::Data(string::set), "Set the string value of a key").cost("O(1)"),
    entry("get", 2, READONLY | FAST, ONE_KEY, Strings, Run::Data(string::get), "Get the value of a key").cost("O(1)"),
    entry("getset", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(string::getset), "Set a key's value and return the old one").cost("O(1)"),
    entry("getdel", 2, WRITE | FAST | SHORT_UPDATE, ONE_KEY, Strings, Run::Data(string::getdel), "Get the value of a key and delete the key").cost("O(1)"),
    entry("delifeq", 3, WRITE | FAST, ONE_KEY, Strings, Run::Data(string::delifeq), "Delete a key if it has a given value").cost("O(n) in the length of the value"),
    entry("getex", -2, WRITE | FAST, ONE_KEY, Strings, Run::Data(string::getex), "Get the value of a key and optionally set its expiration").cost("O(1)"),
    entry("setnx", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(string::setnx), "Set a key's value unless the key exists").cost("O(1)"),
    entry("setex", 4, WRITE | DENYOOM, ONE_KEY, Strings, Run::Data(string::setex), "Set a key's value and its time to live in seconds").cost("O(1)"),
    entry("psetex", 4, WRITE | DENYOOM, ONE_KEY, Strings, Run::Data(string::psetex), "Set a key's value and its time to live in milliseconds").cost("O(1)"),
    entry("mget", -2, READONLY | FAST, ALL_KEYS, Strings, Run::Data(string::mget), "Get the values of several keys").splits(Splitting::ValuesByKey).cost("O(n) in the number of keys"),
    entry("mset", -3, WRITE | DENYOOM, KEY_VALUE_PAIRS, Strings, Run::Data(string::mset), "Set the values of several keys").cost("O(n) in the number of keys"),
    entry("msetnx", -3, WRITE | DENYOOM | SHORT_UPDATE, KEY_VALUE_PAIRS, Strings, Run::Data(string::msetnx), "Set the values of several keys unless one of them exists").cost("O(n) in the number of keys"),
    entry("strlen", 2, READONLY | FAST, ONE_KEY, Strings, Run::Data(string::strlen), "Get the length of a key's value").cost("O(1)"),
    entry("append", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(string::append), "Append to a key's value").cost("O(1) amortized; O(n) in the length of a value that is being read"),
    entry("incr", 2, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::incr), "Add one to an integer").cost("O(1)"),
    entry("decr", 2, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::decr), "Subtract one from an integer").cost("O(1)"),
    entry("incrby", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::incrby), "Add to an integer").cost("O(1)"),
    entry("decrby", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::decrby), "Subtract from an integer").cost("O(1)"),
    entry("incrbyfloat", 3, WRITE | DENYOOM | FAST, ONE_KEY, Strings, Run::Data(counter::incrbyfloat), "Add to a decimal number").cost("O(1)").differs("Sums are exact in decimal, to 17 digits after the point. Redis uses 80-bit binary floats, so results may differ from the 19th digit of the larger number onward. Hexadecimal numbers are not accepted."),
    entry("getrange", 4, READONLY, ONE_KEY, Strings, Run::Data(string::part::getrange), "Get a part of a key's value").cost("O(n) in the length of the part"),
    entry("substr", 4, READONLY, ONE_KEY, Strings, Run::Data(string::part::getrange), "Get a part of a key's value").cost("O(n) in the length of the part"),
    entry("setrange", 4, WRITE | DENYOOM, ONE_KEY, Strings, Run::Data(string::part::setrange), "Write into a key's value at an offset").cost("O(m) in the length of the part; O(n) in the length of a value that is being read"),
    entry("lcs", -3, READONLY, TWO_KEYS, Strings, Run::Data(string::lcs::lcs), "Find the longest common subsequence of two values").cost("O(n × m) in the lengths of the values"),
    entry("setbit", 4, WRITE | DENYOOM, ONE_KEY, Bitmap, Run::Data(bits::setbit), "Set a bit of a key's value").cost("O(1), O(n) in the length of a value that is being read"),
    entry("getbit", 3, READONLY | FAST, ONE_KEY, Bitmap, Run::Data(bits::getbit), "Get a bit of a key's value").cost("O(1)"),
    entry("bitcount", -2, READONLY, ONE_KEY, Bitmap, Run::Data(bits::count::bitcount), "Count the bits that are set").cost("O(n) in the length of the value"),
    entry("bitpos", -3, READONLY, ONE_KEY, Bitmap, Run::Data(bits::count::bitpos), "Find the first bit that is set, or clear").cost("O(n) in the length of the value"),
    entry("bitop", -4, WRITE | DENYOOM, (2, -1, 1), Bitmap, Run::Data(bits::bitop), "Combine values bit by bit into another key").cost("O(n) in the lengths of the values"),
    entry("bitfield", -2, WRITE | DENYOOM, ONE_KEY, Bitmap, Run::Data(bits::field::bitfield), "Read and write numbers of any width inside a value").cost("O(1) per operation, O(n) in the length of a value that is being read"),
    entry("bitfield_ro", -2, READONLY | FAST, ONE_KEY, Bitmap, Run::Data(bits::field::bitfield_ro), "Read numbers of any width inside a value").cost("O(1) per operation"),
    entry("del", -2, WRITE, ALL_KEYS, Generic, Run::Data(key::del), "Delete keys").splits(Splitting::SumByKey).cost("O(n) in the number of keys"),
    entry("unlink", -2, WRITE | FAST, ALL_KEYS, Generic, Run::Data(key::del), "Delete keys").splits(Splitting::SumByKey).cost("O(n) in the number of keys").differs("Same as DEL: both free memory after replying."),
    entry("exists", -2, READONLY | FAST, ALL_KEYS, Generic, Run::Data(key::exists), "Count the keys that exist").splits(Splitting::SumByKey).cost("O(n) in the number of keys"),
    entry("touch", -2, READONLY | FAST, ALL_KEYS, Generic, Run::Data(key::exists), "Count the keys that exist and mark them as used").splits(Splitting::SumByKey).cost("O(n) in the number of keys").differs("Marks a key as used only in tables with size limits. Idle times are not tracked."),
    entry("rename", 3, WRITE, TWO_KEYS, Generic, Run::Data(key::transfer::rename), "Rename a key").cost("O(1); O(n) in the size of the value between partitions or in an eventual database"),
    entry("renamenx", 3, WRITE | FAST, TWO_KEYS, Generic, Run::Data(key::transfer::renamenx), "Rename a key unless the new name exists").cost("O(1); O(n) in the size of the value between partitions or in an eventual database"),
    entry("copy", -3, WRITE | DENYOOM, TWO_KEYS, Generic, Run::Data(key::transfer::copy), "Copy a key's value to another key").splits(Splitting::Transfer).cost("O(n) in the size of the value"),
    entry("move", 3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::transfer::move_key), "Move a key to another database").splits(Splitting::Transfer).cost("O(n) in the size of the value"),
    entry("scan", -2, READONLY, NO_KEYS, Generic, Run::Data(key::walk::scan), "Iterate over the keys incrementally").splits(Splitting::Scan).cost("O(1) per call, O(n) for a full scan").differs("Cursors are arbitrary numbers below 2^53."),
    entry("keys", 2, READONLY | DANGEROUS, NO_KEYS, Generic, Run::Data(key::walk::keys), "Find all keys that match a pattern").splits(Splitting::ElementsOfAll).cost("O(n) in the number of keys"),
    entry("randomkey", 1, READONLY, NO_KEYS, Generic, Run::Data(key::walk::randomkey), "Get a random key").splits(Splitting::RandomOfAll).cost("O(1)").differs("In a large database, some keys are slightly more likely than others."),
    entry("sort", -2, WRITE | DENYOOM, ONE_KEY, Generic, Run::Stepwise(sort::sort), "Sort the elements of a list, set or sorted set").stored().cost("O(n log n), and a look-up for each BY and GET").differs("A sorted set keeps its encoding. If the keys that BY and GET read change constantly, their values may not form a consistent snapshot."),
    entry("sort_ro", -2, READONLY, ONE_KEY, Generic, Run::Stepwise(sort::sort), "Sort the elements of a list, set or sorted set without storing them").cost("O(n log n), and a look-up for each BY and GET").differs("As `SORT`."),
    entry("dump", 2, READONLY, ONE_KEY, Generic, Run::Data(key::dump::dump), "Serialize a key's value in Redis's format").cost("O(n) in the size of the value").differs("Uses the oldest format that supports the type, so that older servers can read it."),
    entry("restore", -4, WRITE | DENYOOM | DANGEROUS, ONE_KEY, Generic, Run::Data(key::dump::restored), "Create a key from the output of DUMP").cost("O(n log n) in the size of the value").differs("Accepts dumps from Redis up to 8 and Valkey up to 9. Module values are rejected. IDLETIME and FREQ are ignored."),
    entry("object", -2, READONLY, SECOND_KEY, Generic, Run::Data(key::object::object), "Inspect a key's value").with(key::object::OBJECT_SUBCOMMANDS).cost("O(1)").differs("IDLETIME is rejected, because reads are not tracked. REFCOUNT is always 1. ENCODING chooses between int, embstr and raw by the value alone, and a hash changes from listpack to hashtable at 128 fields instead of 512."),
    entry("type", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::type_of), "Get the type of a key's value").cost("O(1)"),
    entry("expire", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::expire), "Set a key's time to live in seconds").cost("O(1)"),
    entry("pexpire", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::pexpire), "Set a key's time to live in milliseconds").cost("O(1)"),
    entry("expireat", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::expireat), "Set when a key expires, in seconds since the epoch").cost("O(1)"),
    entry("pexpireat", -3, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::pexpireat), "Set when a key expires, in milliseconds since the epoch").cost("O(1)"),
    entry("ttl", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::ttl), "Get a key's time to live in seconds").cost("O(1)"),
    entry("pttl", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::pttl), "Get a key's time to live in milliseconds").cost("O(1)"),
    entry("expiretime", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::expiretime), "Get when a key expires, in seconds since the epoch").cost("O(1)"),
    entry("pexpiretime", 2, READONLY | FAST, ONE_KEY, Generic, Run::Data(key::pexpiretime), "Get when a key expires, in milliseconds since the epoch").cost("O(1)"),
    entry("persist", 2, WRITE | FAST, ONE_KEY, Generic, Run::Data(key::persist), "Remove a key's expiration").cost("O(1)"),
    entry("dbsize", 1, READONLY | FAST, NO_KEYS, Generic, Run::Data(database::dbsize), "Count the keys of the selected database").splits(Splitting::SumOfAll).cost("O(1)"),
    entry("swapdb", 3, WRITE | FAST | DANGEROUS | AUDITED, NO_KEYS, Generic, Run::Data(database::swapdb), "Swap two databases").splits(Splitting::TwoDatabases).cost("O(1)").differs("Subscribers of either database get a `lagged` event. After a swap, writing a key in one database also aborts `EXEC` for clients that watched the key while it was absent from the other."),
    entry("flushdb", -1, WRITE | DANGEROUS | AUDITED, NO_KEYS, Generic, Run::Data(database::flushdb), "Delete all keys of the selected database").splits(Splitting::AllOk).cost("O(1); memory is freed after the reply").differs("ASYNC and SYNC are equivalent: the database is emptied immediately, and memory is freed after the reply."),
    entry("flushall", -1, WRITE | DANGEROUS | AUDITED, NO_KEYS, Generic, Run::Data(database::flushall), "Delete all keys of all databases").splits(Splitting::FlushAll).cost("O(1); memory is freed after the reply").differs("ASYNC and SYNC are equivalent. Tables created by T.CREATE are not affected."),
    entry("hset", -4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hset), "Set fields of a hash").cost("O(log n) per field, O(n) up to 128 fields"),
    entry("hmset", -4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hmset), "Set fields of a hash").cost("O(log n) per field, O(n) up to 128 fields"),
    entry("hsetnx", 4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hsetnx), "Set a field of a hash unless it exists").cost("O(log n)"),
    entry("hget", 3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hget), "Get the value of a field").cost("O(log n)"),
    entry("hmget", -3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hmget), "Get the values of several fields").cost("O(log n) per field"),
    entry("hgetall", 2, READONLY, ONE_KEY, Hash, Run::Data(hash::hgetall), "Get all fields and values of a hash").cost("O(n)").differs("Hashes with more than 128 fields are returned in a different order than in Redis."),
    entry("hkeys", 2, READONLY, ONE_KEY, Hash, Run::Data(hash::hkeys), "Get all fields of a hash").cost("O(n)").differs("Hashes with more than 128 fields are returned in a different order than in Redis."),
    entry("hvals", 2, READONLY, ONE_KEY, Hash, Run::Data(hash::hvals), "Get all values of a hash").cost("O(n)").differs("Hashes with more than 128 fields are returned in a different order than in Redis."),
    entry("hlen", 2, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hlen), "Count the fields of a hash").cost("O(1)"),
    entry("hexists", 3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hexists), "Check whether a field exists").cost("O(log n)"),
    entry("hdel", -3, WRITE | FAST, ONE_KEY, Hash, Run::Data(hash::hdel), "Delete fields of a hash").cost("O(log n) per field"),
    entry("hstrlen", 3, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::hstrlen), "Get the length of a field's value").cost("O(log n)"),
    entry("hincrby", 4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hincrby), "Add to an integer field").cost("O(log n)"),
    entry("hincrbyfloat", 4, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::hincrbyfloat), "Add to a decimal field").cost("O(log n)").differs("Sums are exact in decimal, to 17 digits after the point. Redis uses 80-bit binary floats, so results may differ from the 19th digit of the larger number onward. Hexadecimal numbers are not accepted."),
    entry("hscan", -3, READONLY, ONE_KEY, Hash, Run::Data(hash::part::hscan), "Iterate over the fields incrementally").cost("O(count) per call, O(n) for a full scan").differs("Accepts NOVALUES, as in Redis 7.4."),
    entry("hexpire", -6, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hexpire), "Set the time to live of fields in seconds").cost("O(log n) per field"),
    entry("hpexpire", -6, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hpexpire), "Set the time to live of fields in milliseconds").cost("O(log n) per field"),
    entry("hexpireat", -6, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hexpireat), "Set when fields expire, in seconds since the epoch").cost("O(log n) per field"),
    entry("hpexpireat", -6, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hpexpireat), "Set when fields expire, in milliseconds since the epoch").cost("O(log n) per field"),
    entry("httl", -5, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::httl), "Get the time to live of fields in seconds").cost("O(log n) per field"),
    entry("hpttl", -5, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hpttl), "Get the time to live of fields in milliseconds").cost("O(log n) per field"),
    entry("hexpiretime", -5, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hexpiretime), "Get when fields expire, in seconds since the epoch").cost("O(log n) per field"),
    entry("hpexpiretime", -5, READONLY | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hpexpiretime), "Get when fields expire, in milliseconds since the epoch").cost("O(log n) per field"),
    entry("hsetex", -6, WRITE | DENYOOM | FAST, ONE_KEY, Hash, Run::Data(hash::compound::hsetex), "Set fields of a hash and their expiration").cost("O(log n) per field"),
    entry("hgetex", -5, WRITE | FAST, ONE_KEY, Hash, Run::Data(hash::compound::hgetex), "Get the values of fields and optionally set their expiration").cost("O(log n) per field"),
    entry("hgetdel", -5, WRITE | FAST, ONE_KEY, Hash, Run::Data(hash::compound::hgetdel), "Get the values of fields and delete them").cost("O(log n) per field"),
    entry("hpersist", -5, WRITE | FAST, ONE_KEY, Hash, Run::Data(hash::expiry::hpersist), "Remove the expiration of fields").cost("O(log n) per field"),
    entry("hrandfield", -2, READONLY, ONE_KEY, Hash, Run::Data(hash::part::hrandfield), "Get random fields of a hash").cost("O(count × log n), at most O(n) without repeats").differs("Returns TOOLARGE for more than 1048576 fields with repeats. In hashes with more than 128 fields, some fields are more likely than others."),
    entry("lpush", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::lpush), "Prepend elements to a list").cost("O(log n) per element"),
    entry("rpush", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::rpush), "Append elements to a list").cost("O(log n) per element"),
    entry("lpushx", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::lpushx), "Prepend elements to a list if it exists").cost("O(log n) per element"),
    entry("rpushx", -3, WRITE | DENYOOM | FAST, ONE_KEY, List, Run::Data(list::rpushx), "Append elements to a list if it exists").cost("O(log n) per element"),
    entry("lpop", -2, WRITE | FAST, ONE_KEY, List, Run::Data(list::lpop), "Pop elements from the head of a list").cost("O(log n) per element"),
    entry("rpop", -2, WRITE | FAST, ONE_KEY, List, Run::Data(list::rpop), "Pop elements from the tail of a list").cost("O(log n) per element"),
    entry("lmpop", -4, WRITE | SHORT_UPDATE, NO_KEYS, List, Run::Data(list::transfer::lmpop), "Pop elements from the first non-empty list").counted(1).cost("O(log n) per element"),
    entry("llen", 2, READONLY | FAST, ONE_KEY, List, Run::Data(list::llen), "Count the elements of a list").cost("O(1)"),
    entry("lindex", 3, READONLY, ONE_KEY, List, Run::Data(list::lindex), "Get an element by its position").cost("O(log n)"),
    entry("lrange", 4, READONLY, ONE_KEY, List, Run::Data(list::lrange), "Get a range of elements").cost("O(log n + m) in the elements returned"),
    entry("lset", 4, WRITE | DENYOOM, ONE_KEY, List, Run::Data(list::lset), "Replace an element").cost("O(log n)"),
    entry("linsert", 5, WRITE | DENYOOM, ONE_KEY, List, Run::Data(list::linsert), "Insert an element before or after another").cost("O(n)"),
    entry("lrem", 4, WRITE, ONE_KEY, List, Run::Data(list::lrem), "Remove elements equal to a value").cost("O(n) in the elements before the last match that is removed"),
    entry("ltrim", 4, WRITE, ONE_KEY, List, Run::Data(list::ltrim), "Trim a list to a range").cost("O(m log n), where m is the smaller of the number removed and the number kept"),
    entry("lpos", -3, READONLY, ONE_KEY, List, Run::Data(list::lpos), "Find the positions of a value").cost("O(n) in the elements before the last match that is returned"),
    entry("lmove", 5, WRITE | DENYOOM | SHORT_UPDATE, TWO_KEYS, List, Run::Data(list::transfer::lmove), "Move an element from one list to another").cost("O(log n)"),
    entry("rpoplpush", 3, WRITE | DENYOOM | SHORT_UPDATE, TWO_KEYS, List, Run::Data(list::transfer::rpoplpush), "Move the last element of a list to the head of another").cost("O(log n)"),
    entry("blpop", -3, WRITE | NOSCRIPT, (1, -2, 1), List, Run::Data(list::transfer::blpop), "Pop the head of the first non-empty list, or block until there is one").waits(-1).cost("O(k) in the number of keys"),
    entry("brpop", -3, WRITE | NOSCRIPT, (1, -2, 1), List, Run::Data(list::transfer::brpop), "Pop the tail of the first non-empty list, or block until there is one").waits(-1).cost("O(k) in the number of keys"),
    entry("blmpop", -5, WRITE, NO_KEYS, List, Run::Data(list::transfer::blmpop), "Pop elements from the first non-empty list, or block until there is one").counted(2).waits(1).cost("O(log n) per element"),
    entry("blmove", 6, WRITE | DENYOOM | NOSCRIPT, TWO_KEYS, List, Run::Data(list::transfer::lmove), "Move an element from one list to another, or block until there is one").waits(-1).cost("O(log n)"),
    entry("brpoplpush", 4, WRITE | DENYOOM | NOSCRIPT, TWO_KEYS, List, Run::Data(list::transfer::rpoplpush), "Move the last element of a list to the head of another, or block until there is one").waits(-1).cost("O(log n)"),
    entry("sadd", -3, WRITE | DENYOOM | FAST, ONE_KEY, Set, Run::Data(set::sadd), "Add members to a set").cost("O(log n) per member"),
    entry("srem", -3, WRITE | FAST, ONE_KEY, Set, Run::Data(set::srem), "Remove members of a set").cost("O(log n) per member"),
    entry("scard", 2, READONLY | FAST, ONE_KEY, Set, Run::Data(set::scard), "Count the members of a set").cost("O(1)"),
    entry("sismember", 3, READONLY | FAST, ONE_KEY, Set, Run::Data(set::sismember), "Check whether a set contains a member").cost("O(log n)"),
    entry("smismember", -3, READONLY | FAST, ONE_KEY, Set, Run::Data(set::smismember), "Check which of several members a set contains").cost("O(log n) per member"),
    entry("smembers", 2, READONLY, ONE_KEY, Set, Run::Data(set::smembers), "Get all members of a set").cost("O(n)"),
    entry("spop", -2, WRITE | FAST, ONE_KEY, Set, Run::Data(set::spop), "Pop random members from a set").cost("O(log n) per member"),
    entry("srandmember", -2, READONLY, ONE_KEY, Set, Run::Data(set::srandmember), "Get members of a set at random").cost("O(m log n) in the members returned, O(n) if they are a large fraction"),
    entry("smove", 4, WRITE | FAST | SHORT_UPDATE, TWO_KEYS, Set, Run::Data(set::smove), "Move a member from one set to another").cost("O(log n)"),
    entry("sscan", -3, READONLY, ONE_KEY, Set, Run::Data(set::sscan), "Iterate over the members of a set incrementally").cost("O(1) per call, O(n) for a full scan"),
    entry("sunion", -2, READONLY, ALL_KEYS, Set, Run::Data(set::algebra::sunion), "Get the union of several sets").cost("O(n) in the total number of members"),
    entry("sinter", -2, READONLY, ALL_KEYS, Set, Run::Data(set::algebra::sinter), "Get the intersection of several sets").cost("O(n × k) in the size of the smallest set and the number of keys"),
    entry("sdiff", -2, READONLY, ALL_KEYS, Set, Run::Data(set::algebra::sdiff), "Get the difference between the first set and the others").cost("O(n × k) in the size of the first set and the number of keys"),
    entry("sintercard", -3, READONLY, NO_KEYS, Set, Run::Data(set::algebra::sintercard), "Count the members of the intersection of several sets").counted(1).cost("O(n × k) in the size of the smallest set and the number of keys"),
    entry("sunionstore", -3, WRITE | DENYOOM, ALL_KEYS, Set, Run::Data(set::algebra::sunionstore), "Store the union of several sets").cost("As SUNION"),
    entry("sinterstore", -3, WRITE | DENYOOM, ALL_KEYS, Set, Run::Data(set::algebra::sinterstore), "Store the intersection of several sets").cost("As SINTER"),
    entry("sdiffstore", -3, WRITE | DENYOOM, ALL_KEYS, Set, Run::Data(set::algebra::sdiffstore), "Store the difference between the first set and the others").cost("As SDIFF"),
    entry("zadd", -4, WRITE | DENYOOM | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zadd), "Add members to a sorted set or update their scores").cost("O(log n) per member").differs("Negative zero is stored as zero."),
    entry("zincrby", 4, WRITE | DENYOOM | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zincrby), "Add to the score of a member").cost("O(log n)"),
    entry("zrem", -3, WRITE | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zrem), "Remove members of a sorted set").cost("O(log n) per member"),
    entry("zcard", 2, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zcard), "Count the members of a sorted set").cost("O(1)"),
    entry("zscore", 3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zscore), "Get the score of a member").cost("O(log n)"),
    entry("zmscore", -3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zmscore), "Get the scores of several members").cost("O(log n) per member"),
    entry("zrank", -3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zrank), "Get a member's rank, lowest score first").cost("O(log n)").differs("Accepts WITHSCORE, as in Redis 7.2."),
    entry("zrevrank", -3, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::zrevrank), "Get a member's rank, highest score first").cost("O(log n)").differs("Accepts WITHSCORE, as in Redis 7.2."),
    entry("zrange", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrange), "Get members by rank, score or lexicographical range").cost("O(log n + m) in the members returned"),
    entry("zrevrange", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrevrange), "Get members by rank, the highest first").cost("O(log n + m) in the members returned"),
    entry("zrangebyscore", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrangebyscore), "Get members by score").cost("O(log n + m) in the members returned"),
    entry("zrevrangebyscore", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrevrangebyscore), "Get members by score, the highest first").cost("O(log n + m) in the members returned"),
    entry("zrangebylex", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrangebylex), "Get members by lexicographical range").cost("O(log n + m) in the members returned"),
    entry("zrevrangebylex", -4, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zrevrangebylex), "Get members by lexicographical range, the highest first").cost("O(log n + m) in the members returned"),
    entry("zrangestore", -5, WRITE | DENYOOM, TWO_KEYS, SortedSet, Run::Data(sorted_set::range::zrangestore), "Store members by rank, score or lexicographical range").cost("O(log n + m log m) in the members stored"),
    entry("zcount", 4, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zcount), "Count members by score").cost("O(log n)"),
    entry("zlexcount", 4, READONLY | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zlexcount), "Count members by lexicographical range").cost("O(log n)"),
    entry("zremrangebyrank", 4, WRITE, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zremrangebyrank), "Remove members by rank").cost("O(m log n) in the members removed"),
    entry("zremrangebyscore", 4, WRITE, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zremrangebyscore), "Remove members by score").cost("O(m log n) in the members removed"),
    entry("zremrangebylex", 4, WRITE, ONE_KEY, SortedSet, Run::Data(sorted_set::range::zremrangebylex), "Remove members by lexicographical range").cost("O(m log n) in the members removed"),
    entry("zpopmin", -2, WRITE | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::pop::zpopmin), "Pop the members with the lowest scores").cost("O(log n) per member"),
    entry("zpopmax", -2, WRITE | FAST, ONE_KEY, SortedSet, Run::Data(sorted_set::pop::zpopmax), "Pop the members with the highest scores").cost("O(log n) per member"),
    entry("zmpop", -4, WRITE | SHORT_UPDATE, NO_KEYS, SortedSet, Run::Data(sorted_set::pop::zmpop), "Pop members from the first non-empty sorted set").counted(1).cost("O(log n) per member"),
    entry("bzpopmin", -3, WRITE | NOSCRIPT | FAST, (1, -2, 1), SortedSet, Run::Data(sorted_set::pop::bzpopmin), "Pop the lowest member of the first non-empty sorted set, or block until there is one").waits(-1).cost("O(k + log n) in the number of keys"),
    entry("bzpopmax", -3, WRITE | NOSCRIPT | FAST, (1, -2, 1), SortedSet, Run::Data(sorted_set::pop::bzpopmax), "Pop the highest member of the first non-empty sorted set, or block until there is one").waits(-1).cost("O(k + log n) in the number of keys"),
    entry("bzmpop", -5, WRITE, NO_KEYS, SortedSet, Run::Data(sorted_set::pop::bzmpop), "Pop members from the first non-empty sorted set, or block until there is one").counted(2).waits(1).cost("O(log n) per member"),
    entry("zrandmember", -2, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::zrandmember), "Get members of a sorted set at random").cost("O(m log n) in the members returned, O(n) if they are a large fraction"),
    entry("zscan", -3, READONLY, ONE_KEY, SortedSet, Run::Data(sorted_set::zscan), "Iterate over the members of a sorted set incrementally").cost("O(1) per call, O(n) for a full scan"),
    entry("zunion", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zunion), "Get the union of several sorted sets").counted(1).cost("O(n log n) in the total number of members"),
    entry("zinter", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zinter), "Get the intersection of several sorted sets").counted(1).cost("O(n log n) in the total number of members"),
    entry("zdiff", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zdiff), "Get the difference between the first sorted set and the others").counted(1).cost("O(n log n) in the total number of members"),
    entry("zintercard", -3, READONLY, NO_KEYS, SortedSet, Run::Data(sorted_set::algebra::zintercard), "Count the members of the intersection of several sorted sets").counted(1).cost("O(n × k) in the size of the smallest set and the number of keys"),
    entry("zunionstore", -4, WRITE | DENYOOM, ONE_KEY, SortedSet, Run::Data(sorted_set::algebra::zunionstore), "Store the union of several sorted sets").counted(2).cost("As ZUNION"),
    entry("zinterstore", -4, WRITE | DENYOOM, ONE_KEY, SortedSet, Run::Data(sorted_set::algebra::zinterstore), "Store the intersection of several sorted sets").counted(2).cost("As ZINTER"),
    entry("zdiffstore", -4, WRITE | DENYOOM, ONE_KEY, SortedSet, Run::Data(sorted_set::algebra::zdiffstore), "Store the difference between the first sorted set and the others").counted(2).cost("As ZDIFF"),
    entry("xadd", -5, WRITE | DENYOOM | FAST, ONE_KEY, Stream, Run::Data(stream::xadd), "Add an entry to a stream").cost("O(log n), and O(log n) for each entry that a trim deletes").differs("`~` trims exactly to the threshold."),
    entry("xlen", 2, READONLY | FAST, ONE_KEY, Stream, Run::Data(stream::xlen), "Count the entries of a stream").cost("O(1)"),
    entry("xrange", -4, READONLY, ONE_KEY, Stream, Run::Data(stream::xrange), "Get entries in a range of IDs").cost("O(log n + m) in the entries returned"),
    entry("xrevrange", -4, READONLY, ONE_KEY, Stream, Run::Data(stream::xrevrange), "Get entries in a range of IDs, in reverse order").cost("O(log n + m) in the entries returned"),
    entry("xdel", -3, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::xdel), "Delete entries of a stream").cost("O(log n) per entry"),
    entry("xtrim", -4, WRITE, ONE_KEY, Stream, Run::Data(stream::xtrim), "Delete the oldest entries of a stream").cost("O(log n) per deleted entry").differs("`~` trims exactly to the threshold."),
    entry("xsetid", -3, WRITE | DENYOOM | FAST, ONE_KEY, Stream, Run::Data(stream::xsetid), "Set the last ID of a stream").cost("O(1)"),
    entry("xread", -4, READONLY, NO_KEYS, Stream, Run::Data(stream::read::xread), "Read new entries from streams, optionally blocking").streams().waits(BLOCK).cost("O(log n + m) per stream, in the entries returned").differs("The ID `+` reads the last entry, as in Redis 7.4."),
    entry("xreadgroup", -7, WRITE, NO_KEYS, Stream, Run::Data(stream::read::xreadgroup), "Read entries from streams as a consumer in a group, optionally blocking").streams().waits(BLOCK).cost("O(m log n) per stream, in the entries returned"),
    entry("xgroup", -2, WRITE | DENYOOM, SECOND_KEY, Stream, Run::Data(stream::group::xgroup), "Create, change and remove consumer groups").with(stream::group::SUBCOMMANDS).cost("O(1), O(n) in the pending entries of a consumer that is removed").differs("ENTRIESREAD is accepted but ignored; the count is computed from the stream."),
    entry("xack", -4, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::group::xack), "Acknowledge entries").cost("O(log n) per entry"),
    entry("xpending", -3, READONLY, ONE_KEY, Stream, Run::Data(stream::group::xpending), "List the pending entries of a group").cost("O(log n) per entry examined, or O(1) per consumer"),
    entry("xclaim", -6, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::group::xclaim), "Transfer pending entries to a consumer").cost("O(log n) per entry"),
    entry("xautoclaim", -6, WRITE | FAST, ONE_KEY, Stream, Run::Data(stream::group::xautoclaim), "Transfer idle pending entries to a consumer").cost("O(m log n) in the entries examined"),
    entry("xinfo", -2, READONLY, SECOND_KEY, Stream, Run::Data(stream::info::xinfo), "Inspect a stream").with(stream::info::SUBCOMMANDS).cost("O(log n) per entry, group or consumer shown").differs("Radix tree counts are always 0, because streams do not use radix trees. After a restart, a consumer's `inactive` and `active-time` may count from its last poll."),
    entry("pfadd", -2, WRITE | DENYOOM | FAST | SHORT_UPDATE, ONE_KEY, HyperLogLog, Run::Stepwise(hyperloglog::pfadd), "Add elements to a HyperLogLog").cost("O(1) per element").differs("Rejects a corrupt sparse value even if the affected register is intact."),
    entry("pfcount", -2, READONLY, ALL_KEYS, HyperLogLog, Run::Data(hyperloglog::pfcount), "Estimate the number of distinct elements in the union of HyperLogLogs").cost("O(1) per key").differs("Never writes, so it caches the count only in memory."),
    entry("pfmerge", -2, WRITE | DENYOOM, ALL_KEYS, HyperLogLog, Run::Stepwise(hyperloglog::pfmerge), "Merge HyperLogLogs into the first key").cost("O(1) per key"),
    entry("eval", -3, NOSCRIPT | STALE, NO_KEYS, Scripting, Run::Script(script::eval), "Run a script").counted(2).cost("Depends on the script").differs("A script runs concurrently with other commands and commits atomically at its end, so `SCRIPT KILL` always works. `math.random` is not deterministic. In multi-line scripts, errors in a `return` statement have no line number."),
    entry("evalsha", -3, NOSCRIPT | STALE, NO_KEYS, Scripting, Run::Script(script::eval), "Run a script by its digest").counted(2).cost("Depends on the script").differs("As `EVAL`."),
    entry("eval_ro", -3, NOSCRIPT | STALE | READONLY, NO_KEYS, Scripting, Run::Script(script::eval), "Run a read-only script").counted(2).cost("Depends on the script").differs("As `EVAL`."),
    entry("evalsha_ro", -3, NOSCRIPT | STALE | READONLY, NO_KEYS, Scripting, Run::Script(script::eval), "Run a read-only script by its digest").counted(2).cost("Depends on the script").differs("As `EVAL`."),
    entry("script", -2, NOSCRIPT, NO_KEYS, Scripting, Run::Host(script::script), "Manage the script cache").with(script::SUBCOMMANDS).cost("O(n) in the length of the script").differs("Only the last 1000 scripts sent by `EVAL` are cached. Each cluster node has its own cache; clients resend missing scripts. DEBUG is rejected."),
    entry("ping", -1, FAST | SUBSCRIBER, NO_KEYS, Connection, Run::Client(connection::ping), "Ping the server").cost("O(1)"),
    entry("echo", 2, CONNECTION, NO_KEYS, Connection, Run::Executor(connection::echo), "Echo a string").cost("O(1)"),
    entry("select", 2, CONNECTION, NO_KEYS, Connection, Run::Executor(connection::select), "Select a database").cost("O(1)"),
    entry("hello", -1, CONTROL | NO_AUTH, NO_KEYS, Connection, Run::Client(connection::hello), "Negotiate the protocol version").cost("O(1)"),
    entry("auth", -2, CONTROL | NO_AUTH, NO_KEYS, Connection, Run::Client(connection::auth), "Authenticate").cost("O(1)"),
    entry("quit", -1, CONTROL | NO_AUTH | SUBSCRIBER, NO_KEYS, Connection, Run::Control(connection::quit), "Close the connection").cost("O(1)"),
    entry("reset", 1, CONTROL | NO_AUTH | SUBSCRIBER, NO_KEYS, Connection, Run::Control(connection::reset), "Reset the connection").cost("O(1)"),
    entry("client", -2, 0, NO_KEYS, Connection, Run::Client(client::client), "Inspect and control connections").with(client::SUBCOMMANDS).cost("O(1), O(n) in the number of clients for LIST and KILL").differs("TRACKING applies NOLOOP only to common writes, and is not shown by LIST. NO-TOUCH has no effect on eviction."),
    entry("command", -1, LOADING | STALE, NO_KEYS, Connection, Run::Executor(introspection::command), "Describe the commands").with(introspection::SUBCOMMANDS).cost("O(n) in the number of commands").differs("DOCS returns the summary, group, complexity and differences from Redis. GETKEYSANDFLAGS is not supported."),
    entry("info", -1, LOADING | STALE | DANGEROUS, NO_KEYS, Server, Run::Executor(info::info), "Get server information and statistics").cost("O(n) in the number of tables").differs("Reports the fields that apply to Mnemon; the persistence and replication sections are short. Each table created by T.CREATE has a line `tableN:name=…,records=…`, where N is its position in name order and may change."),
    entry("subscribe", -2, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Client(channel::subscribe), "Subscribe to channels").splits(Splitting::AnyNode).cost("O(n) in the number of channels"),
    entry("unsubscribe", -1, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Client(channel::unsubscribe), "Unsubscribe from channels").cost("O(n) in the number of channels"),
    entry("psubscribe", -2, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Client(channel::psubscribe), "Subscribe to channels that match patterns").cost("O(n) in the number of patterns"),
    entry("punsubscribe", -1, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, NO_KEYS, PubSub, Run::Client(channel::punsubscribe), "Unsubscribe from patterns").cost("O(n) in the number of patterns"),
    entry("ssubscribe", -2, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, ALL_KEYS, PubSub, Run::Client(channel::ssubscribe), "Subscribe to shard channels").cost("O(n) in the number of channels"),
    entry("sunsubscribe", -1, PUBSUB | NOSCRIPT | LOADING | STALE | SUBSCRIBER, ALL_KEYS, PubSub, Run::Client(channel::sunsubscribe), "Unsubscribe from shard channels").cost("O(n) in the number of channels"),
    entry("publish", 3, PUBSUB | LOADING | STALE | FAST, NO_KEYS, PubSub, Run::Host(channel::publish), "Send a message to a channel").cost("O(n + m) in the numbers of subscribers and of patterns").differs("A client that publishes to a channel it subscribes to receives the reply before the message."),
    entry("spublish", 3, PUBSUB | LOADING | STALE | FAST, ONE_KEY, PubSub, Run::Host(channel::spublish), "Send a message to a shard channel").cost("O(n) in the number of subscribers"),
    entry("pubsub", -2, 0, NO_KEYS, PubSub, Run::Executor(channel::pubsub), "Inspect channels and subscriptions").with(channel::PUBSUB_SUBCOMMANDS).cost("O(n) in the number of channels").differs("Covers all nodes of a cluster. At the `--resp-cluster` address it covers one node, as in Redis Cluster."),
    entry("memory", -2, READONLY, SECOND_KEY, Server, Run::Data(key::object::memory), "Get the memory usage of a key").with(key::object::MEMORY_SUBCOMMANDS).cost("O(1)").differs("USAGE and HELP only. USAGE reports Mnemon's memory usage and counts all elements, regardless of SAMPLES."),
    entry("time", 1, CONNECTION, NO_KEYS, Server, Run::Host(server::time), "Get the server's time").cost("O(1)"),
    entry("config", -2, 0, NO_KEYS, Server, Run::Host(config::config), "Get or set configuration parameters").with(config::SUBCOMMANDS).cost("O(n) in the number of parameters").differs("Only the parameters that apply to Mnemon are recognized."),
    entry("acl", -2, 0, NO_KEYS, Server, Run::Executor(acl::acl), "List users and their permissions").with(acl::SUBCOMMANDS).cost("O(n) in the number of users").differs("GETUSER, LIST, USERS, WHOAMI and HELP only. Users are configured at startup."),
    entry("slowlog", -2, 0, NO_KEYS, Server, Run::Host(slowlog::slowlog), "Inspect recent slow commands").with(slowlog::SUBCOMMANDS).cost("O(n) in the number of entries"),
    entry("debug", -2, ADMIN | NOSCRIPT | LOADING | STALE | DANGEROUS, NO_KEYS, Server, Run::Control(server::debug), "Always rejected, as in Redis by default").cost("O(1)").differs("Refused."),
    entry("monitor", 1, ADMIN | NOSCRIPT | LOADING | STALE | NO_MULTI, NO_KEYS, Server, Run::Client(server::monitor), "Stream the commands of this node's clients").cost("O(1)").differs("Shows commands in `MULTI` when they are queued, and omits those of scripts. Long arguments are abbreviated."),
    entry("role", 1, NOSCRIPT | LOADING | STALE | FAST | DANGEROUS, NO_KEYS, Server, Run::Executor(sentinel::role), "Get the replication role").cost("O(1)"),
    entry("wait", 3, NOSCRIPT, NO_KEYS, Connection, Run::Schema(cluster::wait), "Wait for other nodes to store earlier writes").cost("O(n) in the number of nodes").differs("Counts the other nodes that have on disk the earlier writes to the selected database's group, or to the main group if the database is local. Returns 0 immediately after a write to a local table or database."),
    entry("cluster", -2, LOADING | STALE, NO_KEYS, Connection, Run::Executor(cluster::cluster), "Describe the cluster to Redis Cluster clients").with(cluster::SUBCOMMANDS).cost("O(n) in the number of partitions").differs("Available only at the `--resp-cluster` address."),
    entry("sentinel", -2, NOSCRIPT | LOADING | STALE, NO_KEYS, Connection, Run::Client(sentinel::sentinel), "Find a usable node for a Sentinel client").with(sentinel::SUBCOMMANDS).cost("O(n) in the number of nodes").differs("Only on the port that `--sentinel` opens."),
    entry("asking", 1, FAST, NO_KEYS, Connection, Run::Executor(cluster::asking), "Signal that the next command follows a redirection").cost("O(1)").differs("Has no effect: a partition moves as a whole, so no node returns `ASK`."),
    entry("readonly", 1, FAST | LOADING | STALE, NO_KEYS, Connection, Run::Executor(cluster::read_only), "Read from the local replica without contacting other nodes").cost("O(1)").differs("Allowed on every node. Applies to replicated tables and databases."),
    entry("readwrite", 1, FAST | LOADING | STALE, NO_KEYS, Connection, Run::Executor(cluster::read_write), "Turn READONLY off").cost("O(1)"),
    entry("latency", -2, 0, NO_KEYS, Server, Run::Host(server::latency), "Inspect latency events").with(server::LATENCY_SUBCOMMANDS).cost("O(1)").differs("HISTORY, LATEST, RESET and HELP only, and no events are recorded. For command latency, use INFO commandstats, INFO latencystats, SLOWLOG or the metrics."),
    entry("module", -2, 0, NO_KEYS, Server, Run::Host(server::module), "List modules").with(server::MODULE_SUBCOMMANDS).cost("O(1)").differs("LIST only, which is always empty."),
    entry("lolwut", -1, READONLY | FAST, NO_KEYS, Server, Run::Host(server::lolwut), "Get the server's version").cost("O(1)"),
    entry("multi", 1, CONTROL, NO_KEYS, Transactions, Run::Control(transaction::multi), "Begin a transaction").cost("O(1)"),
    entry("exec", 1, NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG | AUDITED, NO_KEYS, Transactions, Run::Control(transaction::exec), "Run a transaction's commands").cost("Depends on the queued commands").differs("Commits atomically. At most 1048576 commands and 1 GiB of arguments. In a cluster `HELLO`, `AUTH`, `READONLY` and subscriptions are rejected after `WATCH`, and take effect even if the commit fails."),
    entry("discard", 1, CONTROL, NO_KEYS, Transactions, Run::Control(transaction::discard), "Discard a transaction's commands").cost("O(n) in the number of queued commands"),
    entry("watch", -2, CONTROL, ALL_KEYS, Transactions, Run::Control(transaction::watch), "Make the next transaction depend on keys").cost("O(n) in the number of keys").differs("A watched key that is absent also counts as changed if its database is cleared or very many other keys are removed."),
    entry("unwatch", 1, CONTROL, NO_KEYS, Transactions, Run::Client(transaction::unwatch), "Stop watching all keys").cost("O(n) in the number of watched keys"),
    entry("t.create", -2, WRITE | DENYOOM | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::create), "Create a table").splits(Splitting::AnyNode).cost("O(log t) in the number of tables"),
    entry("t.drop", 2, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::drop_table), "Drop a table with all its records").splits(Splitting::AnyNode).cost("O(log t) in the number of tables; memory is freed after the reply"),
    entry("t.addindex", -3, WRITE | DENYOOM | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::add_index), "Add an index on an attribute").splits(Splitting::Alter).cost("O(n log n); the table stays available"),
    entry("t.delindex", 3, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::del_index), "Drop the index on an attribute").splits(Splitting::Alter).cost("O(1)"),
    entry("t.storage", -3, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::set_storage), "Store a table in RAM, in RAM and on disk, or on disk only").splits(Splitting::AnyNode).cost("O(N) disk I/O if the data moves"),
    entry("t.place", -4, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::place), "Replicate or partition a table or database across cluster nodes").splits(Splitting::AnyNode).cost("O(N)"),
    entry("t.copy", -4, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::copy), "Add, drop or move a replica of a table").splits(Splitting::AnyNode).cost("O(N)"),
    entry("t.access", 3, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::set_access), "Make a table read-only or writable").splits(Splitting::Alter).cost("O(1)"),
    entry("t.protect", 3, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::protect), "Make a table or database refuse changes that discard its data").splits(Splitting::Alter).cost("O(1)"),
    entry("t.ttl", 3, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::set_ttl), "Change the time to live of a table's future writes").splits(Splitting::Alter).cost("O(1)"),
    entry("t.bounds", -2, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_schema::set_bounds), "Change the size limits of a table").splits(Splitting::Alter).cost("O(n) if the table had no limits, otherwise O(1)"),
    entry("t.transform", -2, WRITE | DENYOOM | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_transform::transform), "Convert a table's records to a new schema").splits(Splitting::Alter).cost("O(n)"),
    entry("t.history", -2, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_history::set), "Keep a table's recent changes, or delete them").splits(Splitting::AnyNode).cost("O(p) in the number of partitions"),
    entry("t.historyinfo", 2, READONLY | NO_MULTI, NO_KEYS, Table, Run::Schema(table_history::info), "Get the period and the consumers of a table's history").splits(Splitting::AnyNode).cost("O(n) in the changes that its consumers have not read"),
    entry("t.feed", -3, READONLY | NO_MULTI | SKIP_SLOWLOG, NO_KEYS, Table, Run::Schema(table_history::feed), "Read a table's changes after a cursor").splits(Splitting::AnyNode).cost("O(n) in the changes returned, plus O(p) in the number of partitions"),
    entry("t.consumer", 4, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_history::consumer), "Create, move or delete a named consumer").splits(Splitting::AnyNode).cost("O(p) in the number of partitions"),
    entry("t.ack", 5, WRITE | NOSCRIPT | FAST, NO_KEYS, Table, Run::Data(table_history::acknowledge), "Move a named consumer past a batch").cost("O(1)"),
    entry("t.versions", -3, READONLY | NO_MULTI, NO_KEYS, Table, Run::Schema(table_history::versions), "List the recent changes of a key").splits(Splitting::AnyNode).cost("O(n) in the changes of the key's partition"),
    entry("t.wait", -3, READONLY | LOADING | NO_MULTI, NO_KEYS, Table, Run::Schema(table_wait::wait), "Wait until tables are loaded from disk").splits(Splitting::AnyNode).cost("O(t) in the number of tables named"),
    entry("t.backup", -1, ADMIN | DANGEROUS | NO_MULTI, NO_KEYS, Table, Run::Schema(table_backup::backup), "Take a backup of tables").splits(Splitting::AnyNode).cost("O(n); reads and writes continue"),
    entry("t.changes", 1, READONLY, NO_KEYS, Table, Run::Executor(table_changes::changes), "List long-running table changes").cost("O(1)"),
    entry("t.cancel", 2, WRITE | NO_MULTI | AUDITED, NO_KEYS, Table, Run::Schema(table_changes::cancel), "Cancel a running table change").splits(Splitting::AnyNode).cost("O(n) in the records to roll back"),
    entry("t.conflicts", 2, READONLY, NO_KEYS, Table, Run::Executor(table_conflicts::conflicts), "List the writes that this node has seen lose to later ones").splits(Splitting::AnyNode).cost("O(1)"),
    entry("t.list", 1, READONLY, NO_KEYS, Table, Run::Executor(table_schema::list), "List the tables").cost("O(t) in the number of tables"),
    entry("t.info", 2, READONLY, NO_KEYS, Table, Run::Executor(table_schema::info), "Get a table's schema and sizes").splits(Splitting::Describe).cost("O(1)"),
    entry("t.read", -3, READONLY | FAST, NO_KEYS, Table, Run::Data(table_row::read), "Read records by key").splits(Splitting::CallPerKey).cost("O(1) per key, O(log n) in an ordered_set"),
    entry("t.write", -3, WRITE | DENYOOM | FAST, NO_KEYS, Table, Run::Data(table_row::write), "Write a record").splits(Splitting::FirstRecord).cost("O(1) plus O(log n) per index; O(log n) in an ordered_set"),
    entry("t.delete", -3, WRITE | FAST, NO_KEYS, Table, Run::Data(table_row::delete), "Delete records by key").splits(Splitting::SumByKey).cost("O(1) per key plus O(log n) per index; O(log n) in an ordered_set"),
    entry("t.deleteobject", -3, WRITE | FAST, NO_KEYS, Table, Run::Data(table_row::delete_object), "Delete the records equal to the given ones").splits(Splitting::SumByRecord).cost("O(log n) each"),
    entry("t.counter", 5, WRITE | DENYOOM | FAST, NO_KEYS, Table, Run::Data(table_row::counter), "Add to an integer attribute").splits(Splitting::FirstKey).cost("O(1), O(log n) in an ordered_set"),
    entry("t.clear", 2, WRITE | DANGEROUS | AUDITED, NO_KEYS, Table, Run::Data(table_row::clear), "Delete all records of a table").splits(Splitting::Clear).cost("O(1); memory is freed after the reply"),
    entry("t.explain", -3, READONLY, NO_KEYS, Table, Run::Host(table_query::explain), "Show how T.MATCH or T.JOIN would find its records").splits(Splitting::AnyNode).cost("O(n) in the size of the condition"),
    entry("t.match", -3, READONLY, NO_KEYS, Table, Run::Data(table_query::matching), "Read the records that match a condition").splits(Splitting::Match).cost("O(m) in the records selected by the chosen index, otherwise O(n)"),
    entry("t.range", -2, READONLY, NO_KEYS, Table, Run::Data(table_query::range), "Read the records of a range of keys").splits(Splitting::Range).cost("O(log n + m) in the records returned"),
    entry("t.indexread", 4, READONLY, NO_KEYS, Table, Run::Data(table_query::index_read), "Read the records by an indexed attribute").splits(Splitting::IndexRead).cost("O(log n + m) in the records returned"),
    entry("t.join", -4, READONLY | NOSCRIPT | NO_MULTI, NO_KEYS, Table, Run::Schema(table_join::join), "Join, sort and aggregate the records of tables").splits(Splitting::AnyNode).cost("O(n + m) in the records read and the rows joined; O(m log m) to sort"),
    entry("t.subscribe", -2, NO_MULTI | SUBSCRIBER, NO_KEYS, Table, Run::Control(subscription::subscribe), "Subscribe to the changes of a table").cost("O(1)"),
    entry("t.unsubscribe", -1, NO_MULTI | SUBSCRIBER, NO_KEYS, Table, Run::Control(subscription::unsubscribe), "Unsubscribe from tables").cost("O(n) in the number of subscriptions"),
];
