//! Script execution and results. Error messages match Redis 7.0.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod advisories;
mod codecs;
mod patterns;
mod standard;
mod stopping;

use std::collections::HashMap;
use std::time::Duration;

use mnemon_script::{Calls, Interpreter, Limits, Script, ScriptError, Stop, Value, Words};
use mnemon_testkit::scaled;

/// A server with `SET`, `GET` and `INCR`.
#[derive(Default)]
struct Server(HashMap<Vec<u8>, Vec<u8>>);

impl Calls for Server {
    fn call(&mut self, words: &Words, version: u8) -> Value {
        let words: Vec<&[u8]> = words.iter().collect();
        match &words[..] {
            [b"SET", key, value] => {
                self.0.insert(key.to_vec(), value.to_vec());
                Value::Status(b"OK".to_vec())
            }
            [b"GET", key] => self.0.get(*key).cloned().map_or(Value::Nil, Value::Bulk),
            [b"VERSION"] => Value::Int(version.into()),
            _ => Value::Error(b"ERR no such command".to_vec()),
        }
    }
}

fn interpreter() -> Interpreter {
    Interpreter::new(Limits { memory: 32 << 20 }).unwrap()
}

fn run_in(interpreter: &mut Interpreter, script: &str) -> Result<Value, ScriptError> {
    let script = Script::new(script.as_bytes()).unwrap();
    interpreter.run_within(&script, (&[b"k"], &[b"1", b"2"]), Duration::from_secs(10), &mut Server::default())
}

fn run(script: &str) -> Result<Value, ScriptError> {
    run_in(&mut interpreter(), script)
}

/// Runs a script that returns one string, and returns that string.
fn text(script: &str) -> String {
    match run(script) {
        Ok(Value::Bulk(text)) => String::from_utf8(text).unwrap(),
        other => panic!("{script}: {other:?}"),
    }
}

/// The error that a script raises, without the script's name.
fn raised(script: &str) -> String {
    match run(script) {
        Err(ScriptError::Raised(text)) => {
            let text = String::from_utf8(text).unwrap();
            let (before, after) = text.split_once(" script: ").unwrap();
            assert!(after[40..].starts_with(", on @user_script:"), "{after}");
            before.to_owned()
        }
        other => panic!("{script}: {other:?}"),
    }
}

/// Asserts that a chunk, which returns a string, returns the same in the sandbox as in unchanged Lua.
fn assert_same_as_lua(interpreter: &mut Interpreter, chunk: &str, arguments: &[&[u8]]) {
    // `try` describes the results of a call, or its error without the source position.
    let chunk = format!("{}\n{chunk}", include_str!("try.lua"));
    let lua = mlua::Lua::new();
    let strings: Vec<_> = arguments.iter().map(|bytes| lua.create_string(bytes).unwrap()).collect();
    lua.globals().set("ARGV", strings).unwrap();
    let expected: mlua::LuaString = lua.load(&chunk).set_name("=lua").call(()).unwrap();
    let answer =
        interpreter.run(&Script::new(chunk.as_bytes()).unwrap(), &[], arguments, &mut Server::default());
    let Ok(Value::Bulk(found)) = answer else { panic!("{chunk}: {answer:?}") };
    let shown = |bytes: &[u8]| bytes.escape_ascii().to_string();
    assert_eq!(shown(&found), shown(&expected.as_bytes()), "{}", chunk.lines().last().unwrap());
}

#[test]
fn pcall_gives_an_error_reply_as_text_and_xpcall_as_a_table() {
    assert_eq!(text("return select(2, pcall(redis.call, 'NOPE'))"), "ERR no such command");
    assert_eq!(text("return select(2, pcall(error, {code = 'own'})).code"), "own");
    assert_eq!(text("return select(2, pcall(redis.pcall, 'NOPE')).err"), "ERR no such command");
    assert_eq!(text("return select(2, xpcall(function() redis.call('NOPE') end, type))"), "table");
}

#[test]
fn a_script_can_measure_memory_but_cannot_stop_the_collector() {
    assert_eq!(run("return gcinfo() > 0 and collectgarbage('count') > 0"), Ok(Value::Int(1)));
    let garbage = "collectgarbage('stop') for _ = 1, 1e6 do local t = {1, 2} end return collectgarbage()";
    assert_eq!(run(garbage), Ok(Value::Int(0)));
}

#[test]
fn repeated_strings_count_towards_size_limits() {
    let many = "local s, t = ('x'):rep(2^20), {} for i = 1, 600 do t[i] = s end";
    for end in ["return t", "redis.call(unpack(t))"] {
        let script = Script::new(format!("{many} {end}").as_bytes()).unwrap();
        let error = interpreter().run(&script, &[], &[], &mut Server::default()).err().unwrap();
        assert!(error.to_string().contains("too many bytes"), "{end}: {error}");
    }
}

#[test]
fn script_results_convert_to_replies() {
    let bulk = |text: &str| Value::Bulk(text.into());
    for (script, answer) in [
        ("return", Value::Nil),
        ("return 3.99", Value::Int(3)),
        ("return -3.99", Value::Int(-3)),
        ("return {1, 2, nil, 4}", Value::Array(vec![Value::Int(1), Value::Int(2)])),
        ("return {true, false, 'x', {1}}", {
            Value::Array(vec![Value::Int(1), Value::Nil, bulk("x"), Value::Array(vec![Value::Int(1)])])
        }),
        ("return {ok = 'fine'}", Value::Status(b"fine".to_vec())),
        ("return redis.error_reply('My Err')", Value::Error(b"My Err".to_vec())),
        ("return redis.error_reply('one')", Value::Error(b"ERR one".to_vec())),
        ("return {KEYS[1], ARGV[2], #ARGV}", Value::Array(vec![bulk("k"), bulk("2"), Value::Int(2)])),
        ("redis.call('SET', KEYS[1], 1.5); return redis.call('GET', KEYS[1])", bulk("1.5")),
        ("return redis.call('GET', 'none')", Value::Nil),
        ("return tostring(redis.call('GET', 'none'))", bulk("false")),
        ("return redis.pcall('NOPE')", Value::Error(b"ERR no such command".to_vec())),
        ("return redis.pcall('NOPE').err", bulk("ERR no such command")),
        ("redis.setresp(3); return {double = 3.5}", Value::Double(3.5)),
        ("redis.setresp(3); return redis.call('VERSION')", Value::Int(3)),
        ("return redis.call('VERSION')", Value::Int(2)),
        ("return redis.sha1hex('')", bulk("da39a3ee5e6b4b0d3255bfef95601890afd80709")),
        ("local n = 0 for _ in pairs(redis) do n = n + 1 end return n > 10", Value::Int(1)),
        ("return ('x'):rep(3):upper()", bulk("XXX")),
        ("return loadstring('return ARGV[1] + 1')()", Value::Int(2)),
    ] {
        assert_eq!(run(script).unwrap(), answer, "{script}");
    }
}

#[test]
fn keys_and_arguments_are_distinguished() {
    let script = Script::new(b"return {#KEYS, #ARGV, KEYS[#KEYS] or '', ARGV[1] or ''}").unwrap();
    let mut interpreter = interpreter();
    let words: Vec<String> = (0..40).map(|word| word.to_string()).collect();
    let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    for (all, keys) in (0..words.len()).flat_map(|all| (0..=all).map(move |keys| (all, keys))) {
        let (keys, arguments) = words[..all].split_at(keys);
        let bulk = |word: Option<&&[u8]>| Value::Bulk(word.copied().unwrap_or_default().to_vec());
        let count = |words: &[&[u8]]| Value::Int(words.len() as i64);
        let expected = vec![count(keys), count(arguments), bulk(keys.last()), bulk(arguments.first())];
        let answer = interpreter.run(&script, keys, arguments, &mut Server::default());
        assert_eq!(answer, Ok(Value::Array(expected)));
    }
}

#[test]
fn errors_include_their_source_line() {
    for (script, text) in [
        ("return x", "ERR user_script:1: Script attempted to access nonexistent global variable 'x'"),
        ("x = 1", "ERR user_script:1: Attempt to modify a readonly table"),
        ("KEYS = {}", "ERR user_script:1: Attempt to modify a readonly table"),
        ("table.insert(math, 1)", "ERR user_script:1: Attempt to modify a readonly table"),
        ("string.x = 1", "ERR user_script:1: Attempt to modify a readonly table"),
        ("error('boom')", "ERR user_script:1: boom"),
        ("error({err = 'My boom'})", "My boom"),
        ("error({})", "ERR unknown error"),
        ("return redis.call('NOPE')", "ERR no such command"),
        ("return redis.call()", "ERR Please specify at least one argument for this redis lib call"),
        ("return redis.call({})", "ERR Lua redis lib command arguments must be strings or integers"),
        ("redis.sha1hex()", "ERR wrong number of arguments"),
        ("redis.setresp(4)", "ERR RESP version must be 2 or 3."),
        (
            "local v = cjson.decode('x')",
            "ERR user_script:1: Expected value but found invalid token at character 1",
        ),
        ("local v = cjson.encode({[1] = 1, [20] = 2})", {
            "ERR user_script:1: Cannot serialise table: excessively sparse array"
        }),
        ("local function f() return f() + 1 end return f()", "ERR user_script:1: stack overflow"),
        ("local v = unpack({}, 0, 2^40)", "ERR user_script:1: too many results to unpack"),
    ] {
        assert_eq!(raised(script), text, "{script}");
    }
    let Err(ScriptError::Raised(text)) = run("\n\nlocal x = nil\nreturn x.y") else {
        panic!("it has raised nothing")
    };
    assert!(text.ends_with(b", on @user_script:4."), "{}", text.escape_ascii());
    let invalid = run("if").unwrap_err().to_string();
    assert_eq!(
        invalid,
        "Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'"
    );
}

#[test]
fn a_script_leaves_nothing_to_the_next_one() {
    let mut interpreter = interpreter();
    for attack in [
        "rawset(_G, 'left', 1)",
        "rawset(string, 'left', 1)",
        "table.insert(redis, 1); table.insert(string, 1)",
        "table.insert(redis, 9, 1)",
        "getmetatable('').__index = {}",
        "getmetatable(_G).__index = {}",
        "setmetatable(redis, nil)",
        "setmetatable(_G, nil)",
        "string.len = nil",
        "_G.left = 1",
        "_G._G._G = 1",
        "table.insert(_G, 1)",
        "table.insert(_G, 9, 1)",
        "table.foreach({_G, math}, function(_, library) table.insert(library, 1) end)",
        "cjson = nil",
        "setmetatable(ARGV, {__index = _G}); table.insert(ARGV, 1)",
        "ARGV[9] = 1; redis.setresp(3)",
        "cjson.encode_max_depth(1); math.randomseed(1)",
        "loadstring('left = 1')()",
        "coroutine.wrap(function() left = 1 end)()",
        "for _, library in pairs(_G) do if type(library) == 'table' then library.left = 1 end end",
        "next(string); pairs(string)",
    ] {
        // For later scripts it does not matter whether the attempt fails or has no effect.
        let _ = run_in(&mut interpreter, attack);
        let look = "
            local found = {}
            for _, name in ipairs({'_G', 'string', 'redis', 'table', 'math', 'cjson'}) do
                local library = _G[name]
                if rawget(library, 'left') or rawget(library, 1) then found[#found + 1] = name end
                if rawget(library, 9) or name ~= '_G' and (library[1] or library[9]) then found[#found + 1] = name end
            end
            return {#found, ('abc'):len(), #ARGV, cjson.encode({{{1}}}), redis.call('VERSION')}";
        let bulk = Value::Bulk(b"[[[1]]]".to_vec());
        let expected = vec![Value::Int(0), Value::Int(3), Value::Int(2), bulk, Value::Int(2)];
        assert_eq!(run_in(&mut interpreter, look), Ok(Value::Array(expected)), "{attack}");
    }
    for name in ["getfenv", "setfenv", "newproxy", "debug", "io", "os", "package", "require", "dofile"] {
        assert!(raised(&format!("return {name}")).contains("nonexistent global"), "{name}");
    }
    assert_eq!(run("return string.dump == nil"), Ok(Value::Int(1)));
    assert_eq!(run("return {loadstring('\\27Lua')}"), Ok(Value::Array(Vec::new())), "no compiled code");
}

#[test]
fn a_script_cannot_catch_its_timeout() {
    let mut interpreter = interpreter();
    for script in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do pcall(pcall, function() while true do end end) end",
        "while true do xpcall(function() while true do end end, function() while true do end end) end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "while true do coroutine.wrap(function() while true do end end)() end",
        "while true do redis.pcall('GET', 'a') end",
        "while true do pcall(error) end",
    ] {
        let of = Script::new(script.as_bytes()).unwrap();
        let within = Duration::from_millis(50);
        let answer = interpreter.run_within(&of, (&[], &[]), within, &mut Server::default());
        assert_eq!(answer, Err(ScriptError::Stopped(Stop::TimedOut)), "{script}");
        assert_eq!(run_in(&mut interpreter, "return 1"), Ok(Value::Int(1)), "the next one is not concerned");
    }
}

#[test]
fn a_script_takes_no_more_memory_than_it_may() {
    // The last script catches memory errors, so it may run until the time limit.
    let (memory, limit) = (scaled(4 << 20, 32 << 20), Duration::from_secs(scaled(3, 10)));
    for script in [
        "return #string.rep('x', 2^30)",
        "local t = {} while true do t[#t + 1] = ('x'):rep(1000) .. #t end",
        "local t = {} while true do pcall(function() while true do t[#t + 1] = ('x'):rep(1000) .. #t end end) end",
    ] {
        let mut interpreter = Interpreter::new(Limits { memory }).unwrap();
        let parsed = Script::new(script.as_bytes()).unwrap();
        let answer = interpreter.run_within(&parsed, (&[b"k"], &[b"1", b"2"]), limit, &mut Server::default());
        assert!(
            matches!(answer, Err(ScriptError::Memory | ScriptError::Stopped(Stop::TimedOut))),
            "{script}: {answer:?}"
        );
    }
}

#[test]
fn stack_and_memory_exhaustion_are_errors() {
    assert!(raised("local v = ('x'):find(('a*'):rep(100000))").ends_with("the pattern is too long"));
    assert_eq!(
        run("return (('x'):rep(5000) .. 'y'):find(('x'):rep(2000) .. 'y', 1, true)"),
        Ok(Value::Int(3_001))
    );
    let doubled = "local t = {('x'):rep(1000)} for _ = 1, 34 do t = {t, t} end";
    assert!(raised(&format!("{doubled} local v = cjson.encode(t)")).ends_with("the output is too long"));
    let large = "local t, m = {}, {} for i = 1, 20000 do t[i] = 'v' .. i m['k' .. i] = i end
        local a, b = cmsgpack.unpack(cmsgpack.pack(t, m)) return {#a, a[20000], b.k20000}";
    let text = Value::Bulk(b"v20000".to_vec());
    assert_eq!(run(large), Ok(Value::Array(vec![Value::Int(20_000), text, Value::Int(20_000)])));
    assert!(raised("local v = cmsgpack.unpack(('\\1'):rep(100000))").ends_with("too many results to unpack"));
    assert_eq!(
        run("local t = {} for i = 1, 7900 do t[i] = 'GET' end return #redis.pcall(unpack(t)).err"),
        Ok(Value::Int(19))
    );
}

#[test]
fn values_go_through_json() {
    for (script, json) in [
        ("{1, 2, {a = 1}, 1.5, 'x', true, cjson.null}", r#"[1,2,{"a":1},1.5,"x",true,null]"#),
        ("{}", "{}"),
        ("{[1] = 1, [3] = 2}", "[1,null,2]"),
        ("{[1.5] = 1}", r#"{"1.5":1}"#),
        ("1 / 3", "0.33333333333333"),
        ("1e20", "1e+20"),
        (r#"'a/b"\\ \1 é'"#, r#""a\/b\"\\ \u0001 é""#),
    ] {
        assert_eq!(text(&format!("return cjson.encode({script})")), json);
    }
    let read = r#"local v = cjson.decode('{"a":[1,-2.5e1,"\\u00e9\\ud83d\\ude00\\n",null,true,{}]}').a
        return v[1] .. v[2] .. v[3] .. tostring(v[4] == cjson.null) .. tostring(v[5]) .. #v[6]"#;
    assert_eq!(text(read), "1-25é😀\ntruetrue0");
    for bad in
        ["", "[1", "[1,]", "{\"a\"}", "{\"a\":}", "{1:2}", "1 2", "\"a", "tru", "[1}", "\"\\x\"", "1e1e1"]
    {
        assert!(raised(&format!("return cjson.decode([==[{bad}]==])")).contains("Expected"), "{bad}");
    }
    let deep = "local t = {} for _ = 1, 2000 do t = {t} end return cjson.encode(t)";
    assert!(raised(deep).contains("excessive depth"));
    assert!(raised("return cjson.decode(('['):rep(2000))").contains("too many nested"));
    let deepest =
        "local t = {} for _ = 1, 990 do t = {t} end return #cjson.encode(cjson.decode(cjson.encode(t)))";
    assert_eq!(run(deepest), Ok(Value::Int(2 * 991)));
}

#[test]
fn values_go_through_messagepack() {
    let packed = "local p = cmsgpack.pack({1, -2, 300, {a = 1}, 1.5, 0.1, 'x', true, 2^40, -2^40})
        return p:gsub('.', function(c) return ('%02x'):format(c:byte()) end)";
    let expected =
        "9a01fecd012c81a16101ca3fc00000cb3fb999999999999aa178c3cf0000010000000000d3ffffff0000000000";
    assert_eq!(text(packed), expected);
    let again = "local a, b, c = cmsgpack.unpack(cmsgpack.pack({1, {k = 'v'}}, ('y'):rep(70000), -70000))
        local at, one = cmsgpack.unpack_one(cmsgpack.pack(7, 8))
        return {a[1], a[2].k, #b, c, at, one}";
    let bulk = Value::Bulk(b"v".to_vec());
    let numbers = [70_000, -70_000, 1, 7].map(Value::Int);
    assert_eq!(run(again), Ok(Value::Array([vec![Value::Int(1), bulk], numbers.to_vec()].concat())));
    for bad in ["'\\217'", "'\\193'", "'\\221\\255\\255\\255\\255'", "('\\145'):rep(1000)"] {
        assert!(
            raised(&format!("local v = cmsgpack.unpack({bad})")).starts_with("ERR user_script:1: "),
            "{bad}"
        );
    }
}

#[test]
fn bits_and_structures() {
    let bits = "return {bit.band(5, 3), bit.bnot(1), bit.lshift(1, 31), bit.arshift(-8, 1), bit.bswap(1), bit.tohex(255)}";
    let numbers = [1, -2, -2_147_483_648, -4, 16_777_216].map(Value::Int);
    let hexadecimal = Value::Bulk(b"000000ff".to_vec());
    assert_eq!(run(bits), Ok(Value::Array([numbers.to_vec(), vec![hexadecimal]].concat())));
    let structure = "local p = struct.pack('>I2sBc3d', 258, 'ab', 7, 'xyz', 0.5)
        local a, b, c, d, e, at = struct.unpack('>I2sBc3d', p)
        return {p:byte(1), p:byte(2), a, b, c, d, e * 2, at, struct.size('!8bi8'), (struct.unpack('b', '\\255'))}";
    let text = |text: &str| Value::Bulk(text.into());
    let values = [1, 2, 258].map(Value::Int).to_vec();
    let rest = [1, 18, 16, -1].map(Value::Int).to_vec();
    assert_eq!(
        run(structure),
        Ok(Value::Array([values, vec![text("ab"), Value::Int(7), text("xyz")], rest].concat()))
    );
    assert!(raised("return struct.unpack('I4', 'abc')").contains("data string too short"));
    assert!(raised("return struct.pack('I99', 1)").contains("integral size"));
}

#[test]
fn a_command_takes_as_many_arguments_as_unpack_returns() {
    let script = "local t = {} for i = 1, 7999 do t[i] = i end return redis.pcall('X', 'k', unpack(t)).err";
    assert_eq!(text(script), "ERR no such command");
}

/// Replies to every command with the same value; panics if there is none.
struct Fixed(Option<Value>);

impl Calls for Fixed {
    fn call(&mut self, _: &Words, _: u8) -> Value {
        self.0.clone().expect("the command failed")
    }
}

#[test]
fn nested_replies_pass_through_a_script() {
    let script = Script::new(b"redis.setresp(3) return redis.call('X')").unwrap();
    let mut reply = Value::Array(vec![
        Value::Status(b"OK".to_vec()),
        Value::Error(b"ERR x".to_vec()),
        Value::Double(0.5),
        Value::Set(vec![Value::Bulk(vec![0, 255])]),
    ]);
    for _ in 0..40 {
        reply = Value::Map(vec![(Value::Int(1), Value::Array(vec![Value::Bool(false), reply]))]);
    }
    assert_eq!(interpreter().run(&script, &[], &[], &mut Fixed(Some(reply.clone()))), Ok(reply));
}

#[test]
#[should_panic = "the command failed"]
fn a_script_cannot_catch_a_panic_in_a_command() {
    let script = Script::new(b"pcall(redis.call, 'X') return 1").unwrap();
    let _ = interpreter().run(&script, &[], &[], &mut Fixed(None));
}
