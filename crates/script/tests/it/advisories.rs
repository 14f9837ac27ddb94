//! The Lua vulnerabilities that Redis fixed in 2025. The vendored Lua 5.1.5 is not patched, so the sandbox
//! must block them.

use mnemon_script::{Interpreter, Limits, Script, ScriptError, Value};

use crate::{Server, interpreter, raised, run, run_in, text};

#[test]
fn cve_2025_46817_the_range_of_unpack_cannot_overflow() {
    for range in [
        "0, 2^31 - 1",
        "-2^31, 2^31 - 1",
        "2 - 2^31, 2^31 - 2",
        "2^32, 2^31 - 1",
        "2^31, 0",
        "'2147483648', '0'",
        "0/0, 2^31 - 1",
    ] {
        let error = raised(&format!("return unpack({{1, 2, 3}}, {range})"));
        assert!(error.ends_with("too many results to unpack"), "{range}: {error}");
    }
}

#[test]
fn cve_2025_46818_shared_metatables_and_environments_are_out_of_reach() {
    let mut interpreter = interpreter();
    for value in [
        "nil",
        "true",
        "1",
        "''",
        "type",
        "coroutine.create(function() end)",
        "cjson.null",
        "_G",
        "redis",
        "select(2, pcall(loadstring, {}))",
    ] {
        assert_eq!(
            run_in(&mut interpreter, &format!("return not getmetatable({value})")),
            Ok(Value::Int(1)),
            "{value}"
        );
        let changed = run_in(&mut interpreter, &format!("setmetatable({value}, {{}})"));
        assert!(matches!(changed, Err(ScriptError::Raised(_))), "{value}");
    }
    for name in ["getfenv", "setfenv", "newproxy"] {
        assert!(raised(&format!("loadstring('return {name}')()")).contains("nonexistent global"), "{name}");
    }
}

#[test]
fn cve_2025_46819_the_lexer_sees_no_long_string_delimiter_that_overflows() {
    assert_eq!(
        text("local s = ('='):rep(2^20) return loadstring('return [' .. s .. '[x]' .. s .. ']')()"),
        "x"
    );
    let mut long = b"return [".to_vec();
    long.resize((64 << 20) + 1, b'=');
    let refusal = "a script must not exceed 67108864 bytes";
    assert_eq!(Script::new(&long).err(), Some(ScriptError::Invalid(refusal.to_owned())));
    // The limit does not depend on how much memory scripts have.
    let mut interpreter = Interpreter::new(Limits { memory: usize::MAX }).unwrap();
    for call in ["loadstring(ARGV[1])", "load(function() return table.remove(ARGV) end)"] {
        let script = Script::new(format!("return select(2, {call})").as_bytes()).unwrap();
        assert_eq!(
            interpreter.run(&script, &[], &[&long], &mut Server::default()),
            Ok(Value::Bulk(refusal.into()))
        );
    }
}

#[test]
fn cve_2025_49844_the_name_of_a_chunk_outlives_collections_while_it_is_read() {
    // The bug needs a chunk name that nothing else references, and scripts cannot choose the chunk name.
    let script = "
        for round = 1, 50 do
            local pieces = {'error(\"here\")', (' '):rep(1e5)}
            local function read()
                for i = 1, 2000 do local garbage = {round .. i} end
                return table.remove(pieces)
            end
            for _, chunk in ipairs({load(read, '@name' .. round), loadstring('error(\"here\")')}) do
                assert(select(2, pcall(chunk)) == 'user_script:1: here')
            end
        end
        return 1";
    assert_eq!(run(script), Ok(Value::Int(1)));
}
