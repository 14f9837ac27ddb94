//! A script stops even while it is inside a library function or the parser.

use std::time::Duration;

use mnemon_script::{Script, ScriptError, Stop, Value};

use crate::{Server, interpreter, run, run_in};

fn assert_stops(text: &str) {
    let mut interpreter = interpreter();
    for text in [text.to_owned(), format!("while true do pcall(function() {text} end) end")] {
        let script = Script::new(text.as_bytes()).unwrap();
        let answer =
            interpreter.run_within(&script, (&[], &[]), Duration::from_millis(50), &mut Server::default());
        assert_eq!(answer, Err(ScriptError::Stopped(Stop::TimedOut)), "{text}");
        assert!(interpreter.signals().took() < Duration::from_secs(5), "{text}");
        assert_eq!(run_in(&mut interpreter, "return 1"), Ok(Value::Int(1)));
    }
}

#[test]
fn a_search_for_a_pattern_stops() {
    for call in
        ["find(p)", "match(p)", "gmatch(p)()", "gfind(p)()", "gsub(p, '')", "gsub(p, {})", "gsub(p, type)"]
    {
        assert_stops(&format!("local p = '.-.-.-.-.-.-.-b' return ('a'):rep(200):{call}"));
    }
    for call in
        ["find('%bab')", "find('(a*)%1b')", "find(('a?'):rep(99) .. 'b')", "gsub('', ('%0'):rep(1e5))"]
    {
        assert_stops(&format!("return ('a'):rep(1e6):{call}"));
    }
}

#[test]
fn a_plain_search_takes_linear_time() {
    assert_eq!(run("return ('a'):rep(4e6):find(('a'):rep(2e6) .. 'b', 1, true)"), Ok(Value::Nil));
}

#[test]
fn work_on_a_table_with_a_huge_length_stops() {
    let fields: String = (0..30).map(|power| format!("[2^{power}] = 1,")).collect();
    for call in [
        "insert(t, 1, 1)",
        "insert({}, 2 - 2^31, 1)",
        "remove(t, 1)",
        "sort(t, rawequal)",
        "foreachi(t, coroutine.running)",
    ] {
        assert_stops(&format!("local t = {{{fields}}} assert(#t == 2^29) table.{call}"));
    }
}

#[test]
fn sorting_without_a_comparison_function_stops() {
    assert_stops("local s, t = ('\\0'):rep(1e4), {} for i = 1, 1e5 do t[i] = s end table.sort(t)");
}

#[test]
fn many_short_coroutines_stop() {
    for call in ["coroutine.wrap(f)(n - 1)", "coroutine.resume(coroutine.create(f), n - 1)"] {
        assert_stops(&format!("local function f(n) if n > 0 then {call} {call} end end f(60)"));
    }
}

#[test]
fn encoding_and_answering_stop() {
    for result in ["cmsgpack.pack(t)", "cjson.encode(t)", "t"] {
        assert_stops(&format!(
            "local t = {{}} for _ = 1, 15 do t = {{t, t, t, t, t, t}} end return {result}"
        ));
    }
}

#[test]
fn decoding_stops() {
    for (input, decode) in [
        ("'[' .. ('1,'):rep(1e5) .. '1]'", "cjson.decode"),
        (r"'\220\255\255' .. ('\1'):rep(65535)", "cmsgpack.unpack"),
    ] {
        assert_stops(&format!("local s = {input} while true do {decode}(s) end"));
    }
}

#[test]
fn compiling_stops() {
    assert_stops("loadstring('local a return a' .. (' and a'):rep(5e5))");
    let error = run(&format!("local a return a{}", " and a".repeat(500_000))).unwrap_err();
    assert!(error.to_string().contains("it takes too long"), "{error}");
}
