//! Tests of the sandbox's wrappers around Lua's standard library. They must behave like Lua's functions for
//! ordinary arguments, and must not crash or hang for extreme ones.

use std::time::Duration;

use mnemon_script::{Script, ScriptError, Value};

use crate::{Server, assert_same_as_lua, interpreter, raised, run, run_in};

#[test]
fn guarded_functions_match_standard_lua() {
    let mut interpreter = interpreter();
    for call in [
        "unpack(t, '1', '2')",
        "unpack(t, -1.5, 2.9)",
        "unpack(t, nil, 2)",
        "unpack(t, 3, 1)",
        "unpack(t, false)",
        "unpack('x')",
        "table.insert(t, 9)",
        "table.insert(t, '2', 9)",
        "table.insert(t, 2, nil)",
        "table.insert(t, -1, 9)",
        "table.insert(t, 1, 2, 3)",
        "table.insert(t)",
        "table.insert(nil, 1)",
        "table.remove(t)",
        "table.remove(t, 1)",
        "table.remove(t, 0)",
        "table.remove({})",
        "table.sort(t)",
        "table.sort(t, function(a, b) return a > b end)",
        "table.sort(t, false)",
        "table.sort({1, 'a'})",
        "table.concat(t, ',', 2, 3)",
        "table.concat({{}})",
        "table.maxn(t)",
        "table.foreach(t, show)",
        "table.foreachi(t, show)",
        "string.rep(12, '2.5')",
        "string.rep('x', -1)",
        "string.rep('x', {})",
        "string.format('%5d %q', 1, 'a')",
        "string.upper('a'), string.lower('A'), string.reverse(12)",
        "string.gsub(1232, 2, 0.5)",
        "string.gsub('a', 'a')",
        "string.find(nil, 'a')",
        "string.gfind('ab', '.')()",
        "coroutine.wrap(show)(1)",
    ] {
        // For the longer table, the wrappers move elements in Lua code instead of calling the C function.
        for len in [3, 70_000] {
            let table = format!("local t = {{}} for i = 1, {len} do t[i] = i * 7 % 11 end");
            let call = format!("try(function() return show({call}) end)");
            let chunk = format!(
                "{table} return {call} .. show(unpack(t, -1, 4)) .. show(unpack(t, {len} - 1, {len} + 2))"
            );
            assert_same_as_lua(&mut interpreter, &chunk, &[]);
        }
    }
}

#[test]
fn tonumber_matches_standard_lua() {
    let mut interpreter = interpreter();
    let digits = (0..22).map(|len| format!("'{}'", "9".repeat(len)));
    let others =
        ["'007'", "'-0'", "' 1'", "'1x'", "'0x10'", "'1e2'", "'1\\0'", "'11', 2", "'1', 99", "{}", ""];
    for arguments in digits.chain(others.map(String::from)) {
        let call = format!("local n = tonumber({arguments}) return n and ('%.17g'):format(n)");
        assert_same_as_lua(&mut interpreter, &format!("return try(function() {call} end)"), &[]);
    }
}

#[test]
fn no_extreme_number_crashes_or_hangs_a_function() {
    let numbers = [
        "0", "1", "-1", "2^31-2", "2^31-1", "2^31", "2-2^31", "-2^31", "2^32", "2^63", "-2^63", "1/0", "0/0",
    ];
    let mut interpreter = interpreter();
    for call in [
        "unpack(t, a, b)",
        "select(a, b)",
        "tonumber('1', a)",
        "error('x', a)",
        "ipairs(t)(t, a)",
        "next(t, a)",
        "rawset(t, a, t[b])",
        "table.insert(t, a, b)",
        "table.remove(t, a)",
        "table.concat(t, s, a, b)",
        "s:rep(a)",
        "(''):rep(a)",
        "s:byte(a, b)",
        "s:sub(a, b)",
        "string.char(a)",
        "('%c%99d%99.99f%x'):format(a, a, b, b)",
        "s:find('b', a)",
        "s:match('.', a)",
        "s:gsub('.', 'x', a)",
        "math.ldexp(a, b)",
        "math.random(a, b)",
        "bit.tohex(a, b)",
        "bit.rol(a, b)",
        "struct.unpack('b', s, a)",
        "cmsgpack.unpack_limit(s, a, b)",
        "cjson.encode_number_precision(a), cjson.encode(b)",
    ] {
        for (a, b) in numbers.iter().flat_map(|a| numbers.map(|b| (a, b))) {
            let text = format!("local t, s, a, b = {{1, 2, 3}}, 'abc', {a}, {b} return {call}");
            let script = Script::new(text.as_bytes()).unwrap();
            let answer =
                interpreter.run_within(&script, (&[], &[]), Duration::from_millis(5), &mut Server::default());
            assert!(!matches!(answer, Err(ScriptError::Invalid(_) | ScriptError::Interpreter(_))), "{text}");
            assert!(interpreter.signals().took() < Duration::from_secs(5), "{text}");
        }
    }
    assert_eq!(run_in(&mut interpreter, "return 1"), Ok(Value::Int(1)));
}

#[test]
fn an_error_of_a_guarded_function_names_the_line_of_the_script() {
    let expected = "ERR user_script:2: bad argument #1 to 'insert' (table expected, got nil)";
    assert_eq!(raised("\ntable.insert(nil, 1)"), expected);
    assert_eq!(raised("\ntable.insert(nil, 1, 1)"), expected);
}

#[test]
fn the_bounds_of_random_numbers_may_be_texts_and_fractions() {
    for bounds in ["ARGV[1]", "'9', '10'", "1.5, 1.9"] {
        let is_whole =
            format!("local n = math.random({bounds}) return tostring(n == 1 or n == 9 or n == 10)");
        assert_eq!(crate::text(&is_whole), "true", "{bounds}");
    }
    assert!(raised("math.random({})").ends_with("(number expected)"));
}

#[test]
fn replacing_stays_within_the_memory_limit() {
    assert_eq!(run("local s = ('x'):rep(2^20) return s:gsub('.', s)"), Err(ScriptError::Memory));
}

#[test]
fn only_an_uncaught_allocation_failure_is_a_memory_error() {
    assert_eq!(run("local s = ('x'):rep(2^30)"), Err(ScriptError::Memory));
    assert!(raised("error('not enough memory')").ends_with("not enough memory"));
    assert!(raised("pcall(string.rep, 'x', 2^30) error('other')").ends_with("other"));
}

#[test]
fn endless_recursion_through_a_library_is_an_error() {
    for call in
        ["string.gsub('a', '.', f)", "table.sort({1, 2}, f)", "table.foreach({1}, f)", "coroutine.wrap(f)()"]
    {
        assert!(raised(&format!("local function f() {call} end f()")).ends_with("stack overflow"), "{call}");
    }
}

#[test]
fn protected_calls_give_many_results() {
    let script = "local function many() return ('x'):rep(100):byte(1, -1) end
        return select('#', pcall(many)) .. ' ' .. select('#', xpcall(many, tostring))";
    assert_eq!(crate::text(script), "101 101");
}
