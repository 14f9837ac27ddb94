//! Scripts: a fixed set, and wrappers that call any other command.

use super::keys::FLOAT_KEYS;
use super::{Command, Random};

/// Scripts that call the command in their arguments.
const CALLING: [&str; 2] = ["return redis.pcall(unpack(ARGV))", "return redis.call(unpack(ARGV))"];

/// Typical user scripts that take two keys and a value.
const SCRIPTS: [&str; 12] = [
    // Releases a lock if the caller holds it.
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
    // A rate limiter.
    "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 1000) end return n",
    "redis.call('set', KEYS[1], ARGV[1]) return {redis.call('get', KEYS[1]), redis.call('strlen', KEYS[2])}",
    "redis.call('del', KEYS[1]) redis.call('rpush', KEYS[1], 1, 2, 3) return redis.call('lrange', KEYS[1], 0, -1)",
    "local v = redis.pcall('hgetall', KEYS[1]) return v.err or #v",
    "return {redis.call('exists', KEYS[1]), redis.call('type', KEYS[2]).ok, tostring(redis.call('ttl', KEYS[1]) < 0)}",
    "redis.call('set', KEYS[1], 'before') redis.call('lpush', KEYS[1], 1) return 1",
    "redis.call('zadd', KEYS[2], 1, 'a', 2, 'b') return redis.call('zrange', KEYS[2], 0, -1, 'withscores')",
    "return cjson.encode({KEYS[1], ARGV[1], #ARGV, {n = redis.call('exists', KEYS[1])}})",
    "redis.call('rename', KEYS[1], KEYS[2]) return redis.call('exists', KEYS[1], KEYS[2])",
    "return redis.error_reply('LEN ' .. #ARGV[1])",
    "local t = {} for i = 1, 5 do t[i] = redis.call('incr', KEYS[2]) end return t",
];

/// Whether a command is a script that calls the command in its arguments.
pub(super) fn is_wrapper(command: &Command) -> bool {
    command[0].eq_ignore_ascii_case(b"EVAL")
        && command.get(1).is_some_and(|text| CALLING.iter().any(|script| script.as_bytes() == text))
}

/// The command that a wrapper script calls.
pub(in crate::differential) fn called(command: &Command) -> Option<Command> {
    let is_script = command[0].eq_ignore_ascii_case(b"EVAL");
    // On a partitioned database, a wrapper has one key, which selects the partition.
    let start = if command.get(2).is_some_and(|keys| keys == b"1") { 4 } else { 3 };
    let called = if is_wrapper(command) { command.get(start..)?.to_vec() } else { vec![b"GET".to_vec()] };
    is_script.then_some(called).filter(|called| !called.is_empty())
}

impl Random {
    pub(super) fn script_command(&mut self) -> Command {
        let words = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect::<Command>();
        if self.one_in(2) {
            let mut command = words(&["EVAL", self.pick(&CALLING), "0"]);
            let mut called = self.transaction_command();
            // Do not let the script call `EVAL` or `SELECT`.
            while called[0].eq_ignore_ascii_case(b"EVAL") || called[0].eq_ignore_ascii_case(b"SELECT") {
                called = self.transaction_command();
            }
            command.append(&mut called);
            return command;
        }
        let mut command = words(&["EVAL", self.pick(&SCRIPTS), "2"]);
        let mut keys = [self.key(), self.key()];
        // One script renames the first key, which must not give a long number to a key with float increments.
        keys.sort_by_key(|key| !FLOAT_KEYS.iter().any(|float| float.as_bytes() == key));
        command.extend(keys.into_iter().chain([self.value()]));
        command
    }
}
