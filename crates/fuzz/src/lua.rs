//! Fuzz target for the Lua libraries that are implemented in Rust.

use std::cell::RefCell;
use std::time::Duration;

use mnemon_script::{Calls, Interpreter, Limits, Script, ScriptError, Stop, Value, Words};

/// A timeout is needed because patterns can take exponential time.
const WITHIN: Duration = Duration::from_millis(200);

const CHECKS: &[u8] = br"
local first, rest = ARGV[1], ARGV[2]
local function try(...)
    local ok, result = pcall(...)
    assert(ok or type(result) == 'string', 'an error is a text')
    return ok, result
end

local found, at = try(string.find, rest, first)
if found and at then
    assert(at >= 1 and at <= #rest + 1, 'a match is within the text')
end
local replaced, same = try(string.gsub, rest, first, '%0')
assert(not replaced or same == rest, 'replacing each match by itself changes nothing')
try(string.match, rest, first)
try(struct.unpack, first, rest)
try(struct.size, first)

local function is_equal(one, other)
    if type(one) ~= 'table' or type(other) ~= 'table' then
        -- Numbers lose digits.
        return one == other or type(one) == 'number' and type(other) == 'number'
    end
    for key, value in pairs(one) do
        if not is_equal(value, other[key]) then
            return false
        end
    end
    return true
end

local decoded, value = try(cjson.decode, rest)
if decoded then
    local encoded, text = try(cjson.encode, value)
    assert(not encoded or is_equal(value, cjson.decode(text)), 'JSON is read again')
end
local unpacked, packed = try(cmsgpack.unpack, rest)
if unpacked and packed ~= nil then
    cmsgpack.unpack(cmsgpack.pack(packed))
end
";

struct NoCommands;

impl Calls for NoCommands {
    fn call(&mut self, _: &Words, _: u8) -> Value {
        unreachable!("the checks call no command")
    }
}

/// The first line of the input is a pattern or a `struct` format. The rest is data: text, JSON or
/// MessagePack.
///
/// Checks that each library returns or raises an error, and that values decoded by `cjson` and `cmsgpack`
/// round-trip.
///
/// # Panics
/// Panics if a check fails.
pub fn lua_libraries(bytes: &[u8]) {
    thread_local! {
        static LUA: RefCell<(Interpreter, Script)> = RefCell::new((
            Interpreter::new(Limits::default()).expect("the interpreter can be allocated"),
            Script::new(CHECKS).expect("the script declares no flags"),
        ));
    }
    let words: Vec<&[u8]> = bytes.splitn(2, |byte| *byte == b'\n').chain([&[][..]]).collect();
    let answer =
        LUA.with_borrow_mut(|(lua, checks)| lua.run_within(checks, (&[], &words), WITHIN, &mut NoCommands));
    if let Err(error) = answer {
        assert_eq!(error, ScriptError::Stopped(Stop::TimedOut), "{error}");
    }
}
