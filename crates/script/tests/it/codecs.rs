//! `cjson`, `cmsgpack` and `struct` with random input and at their limits.

use mnemon_script::{Interpreter, Limits, Script, ScriptError, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::{Server, interpreter, raised, run, run_in, text};

const JSON: &str = r#"[ ] { } , : " "a" "a": \ \u \ud83d \udc00 00e9 1 - .5 e 1e999 true null"#;
const FORMAT: &str = "< > ! !4 b B h H l L T i I i3 f d s x c c0 0 2 c18446744073709551615";

/// Random bytes, or random tokens with a few random bytes between them.
fn input(tokens: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let token = select(tokens.split(' ').map(Vec::from).collect::<Vec<_>>());
    let tokens = vec(prop_oneof![20 => token, 1 => vec(any::<u8>(), 1)], 0..8);
    prop_oneof![1 => bytes(), 3 => tokens.prop_map(|tokens| tokens.concat())]
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![any::<u8>(), 0..4_u8, 0xC0..0xE0_u8], 0..48)
}

/// Asserts that each call succeeds or raises an error string. A Rust panic would not appear as a string.
fn assert_survives(calls: &[&str], arguments: &[&[u8]]) {
    let mut interpreter = interpreter();
    for call in calls {
        let text =
            format!("local a, b = unpack(ARGV) local ok, e = pcall({call}) return ok or type(e) == 'string'");
        let script = Script::new(text.as_bytes()).unwrap();
        assert_eq!(
            interpreter.run(&script, &[], arguments, &mut Server::default()),
            Ok(Value::Int(1)),
            "{call}"
        );
    }
}

proptest! {
    #[test]
    fn cjson_decodes_or_refuses_any_bytes(json in input(JSON)) {
        assert_survives(&["cjson.decode, a", "cjson.decode, '[\"' .. a .. '\"]'"], &[&json]);
    }

    #[test]
    fn cmsgpack_decodes_or_refuses_any_bytes(data in bytes(), offset in -1..50_i32) {
        let calls = ["cmsgpack.unpack, a", "cmsgpack.unpack_one, a, b", "cmsgpack.unpack_limit, a, 3, b"];
        assert_survives(&calls, &[&data, offset.to_string().as_bytes()]);
    }

    #[test]
    fn struct_follows_or_refuses_any_format(format in input(FORMAT), data in bytes()) {
        let calls = ["struct.unpack, a, b", "struct.size, a", "struct.pack, a, 1, -1, 2^64, 0/0, b"];
        assert_survives(&calls, &[&format, &data]);
    }

    #[test]
    fn any_bytes_come_back_from_each_library(data in bytes()) {
        let script = Script::new(b"local a = ARGV[1] return {cjson.decode(cjson.encode(a)),
            cmsgpack.unpack(cmsgpack.pack(a)), (struct.unpack('Bc0', struct.pack('Bc0', #a, a)))}").unwrap();
        let answer = interpreter().run(&script, &[], &[&data], &mut Server::default());
        prop_assert_eq!(answer, Ok::<_, ScriptError>(Value::Array(vec![Value::Bulk(data); 3])));
    }
}

#[test]
fn packing_and_unpacking_are_bounded() {
    let many = "local s, t = ('x'):rep(2^20), {} for i = 1, 100 do t[i] = s end";
    for (call, error) in [
        ("cmsgpack.pack(t)", "the packed string is too long"),
        ("struct.pack(('s'):rep(100), unpack(t))", "the packed string is too long"),
        ("struct.size(s)", "the struct format string is too long"),
        ("struct.size('bc18446744073709551615')", "integral size overflow"),
        ("struct.unpack(('c'):rep(20000), s)", "too many results to unpack"),
    ] {
        assert!(raised(&format!("{many} {call}")).ends_with(error), "{call}");
    }
}

#[test]
fn cjson_new_has_options_of_its_own() {
    let script = "cjson.encode_number_precision(4) local own = cjson.new() own.encode_number_precision(2)
        return table.concat({own.encode(1/3), cjson.encode(1/3), own.new().encode(1/3), own.decode('7')}, ' ')";
    assert_eq!(text(script), "0.33 0.3333 0.33333333333333 7");
}

#[test]
fn cjson_encodes_invalid_numbers_only_in_the_run_that_allows_them() {
    let mut interpreter = interpreter();
    for (setting, json) in [("true", "[inf,-inf,nan,1]"), ("'null'", "[null,null,null,1]")] {
        let encode = "return cjson.encode({1/0, -1/0, 0/0, 1})";
        let script = format!("cjson.encode_invalid_numbers({setting}) {encode}");
        assert_eq!(run_in(&mut interpreter, &script), Ok(Value::Bulk(json.into())));
        assert!(run_in(&mut interpreter, encode).is_err());
    }
    assert_eq!(text("return tostring(cjson.encode_invalid_numbers())"), "false");
    assert!(raised("cjson.encode_invalid_numbers('x')").ends_with("(invalid option 'x')"));
}

/// Lua code that applies `wrapper` to the variable `t`, `depth` times.
fn nested(depth: usize, wrapper: &str) -> String {
    format!("local t = 1 for _ = 1, {depth} do t = {wrapper} end")
}

#[test]
fn json_nests_exactly_to_its_limit() {
    for wrapper in ["{t}", "{a = t}"] {
        let again = "local json = cjson.encode(t) return tostring(cjson.encode(cjson.decode(json)) == json)";
        assert_eq!(text(&format!("{} {again}", nested(1_000, wrapper))), "true");
        assert!(raised(&format!("{} cjson.encode(t)", nested(1_001, wrapper))).ends_with("depth (1001)"));
    }
    assert!(raised("cjson.decode(('['):rep(1001))").ends_with("structures (1001) at character 1001"));
}

#[test]
fn the_deepest_json_fits_on_the_stack_below_the_deepest_calls() {
    let script = "local function f(n)
            if n > 0 then return (select(2, assert(pcall(f, n - 1)))) end
            return cjson.encode(cjson.decode(('{\"a\":'):rep(1000) .. 1 .. ('}'):rep(1000)))
        end
        return #f(190)";
    assert_eq!(run(script), Ok(Value::Int(6_001)));
}

#[test]
fn messagepack_and_results_nest_exactly_to_their_limits() {
    assert_eq!(run("return #cmsgpack.unpack(('\\145'):rep(200) .. '\\1')"), Ok(Value::Int(1)));
    assert!(raised("cmsgpack.unpack(('\\145'):rep(201) .. '\\1')").ends_with("nested too deeply."));
    for wrapper in ["{t}", "{map = {a = t}}", "{set = {[t] = 1}}"] {
        assert!(run(&format!("{} return t", nested(100, wrapper))).is_ok());
        let too_deep = ScriptError::ReplyTooLarge("reached lua stack limit".to_owned());
        assert_eq!(run(&format!("{} return t", nested(101, wrapper))), Err(too_deep));
    }
}

#[test]
fn cycles_end_at_the_nesting_limit() {
    let cycle = "local t = {} t[1] = t";
    let packed = [&[0x91; 16][..], &[0xC0]].concat();
    assert_eq!(run(&format!("{cycle} return cmsgpack.pack(t)")), Ok(Value::Bulk(packed)));
    assert!(raised(&format!("{cycle} cjson.encode(t)")).ends_with("excessive depth (1001)"));
    assert!(matches!(run(&format!("{cycle} return t")), Err(ScriptError::ReplyTooLarge(_))));
}

#[test]
fn sparse_arrays_and_large_numbers_are_encoded() {
    for (value, json, packed) in [
        ("{[2] = 1}", "[null,1]", &b"\x81\x02\x01"[..]),
        ("{[11] = 1}", r#"{"11":1}"#, b"\x81\x0b\x01"),
        ("{[0] = 1}", r#"{"0":1}"#, b"\x81\x00\x01"),
        ("{[2^53] = 1}", r#"{"9007199254740992":1}"#, b"\x81\xcf\0\x20\0\0\0\0\0\0\x01"),
        ("1e14 - 1", "99999999999999", b"\xcf\0\0\x5a\xf3\x10\x7a\x3f\xff"),
        ("1e14", "1e+14", b"\xcf\0\0\x5a\xf3\x10\x7a\x40\0"),
        ("2^63", "9.2233720368548e+18", b"\xca\x5f\0\0\0"),
        ("-2^63", "-9.2233720368548e+18", b"\xd3\x80\0\0\0\0\0\0\0"),
        ("tonumber('-0')", "-0", b"\0"),
        ("setmetatable({}, {__index = error})", "{}", b"\x90"),
    ] {
        assert_eq!(text(&format!("cjson.encode_sparse_array(true) return cjson.encode({value})")), json);
        assert_eq!(
            run(&format!("return cmsgpack.pack({value})")),
            Ok(Value::Bulk(packed.to_vec())),
            "{value}"
        );
    }
}

#[test]
fn truncated_input_is_an_error() {
    let script = r#"local value = {a = {1.5, 300, -2^40, 'x\n\0"', {}}, [('k'):rep(40)] = true}
        for decode, whole in pairs({[cjson.decode] = cjson.encode(value), [cmsgpack.unpack] = cmsgpack.pack(value)}) do
            assert(decode(whole).a[4] == value.a[4])
            for len = 1, #whole - 1 do
                local ok, cause = pcall(decode, whole:sub(1, len))
                assert(not ok and (cause:find('Expected') or cause:find('Missing bytes')), len)
            end
        end"#;
    assert_eq!(run(script), Ok(Value::Nil));
}

#[test]
fn unpacking_keeps_nils_and_rejects_invalid_keys() {
    assert_eq!(run(r"return select('#', cmsgpack.unpack('\192\1\192'))"), Ok(Value::Int(3)));
    assert_eq!(run(r"return cmsgpack.unpack('\147\1\192\3')[3]"), Ok(Value::Int(3)));
    assert!(raised(r"cmsgpack.unpack('\129\192\1')").ends_with("table index is nil"));
    assert!(raised("cmsgpack.unpack('\\129' .. cmsgpack.pack(0/0, 1))").ends_with("table index is NaN"));
}

#[test]
fn messagepack_takes_and_returns_thousands_of_values() {
    for count in (0..40).chain([7_000]) {
        let script = format!("return select('#', cmsgpack.unpack_limit(('\\144'):rep({count}), 1e9))");
        assert_eq!(run(&script), Ok(Value::Int(count + 1)));
    }
    assert_eq!(run("return #cmsgpack.pack(('\\1'):rep(7990):byte(1, -1))"), Ok(Value::Int(7_990)));
}

#[test]
fn a_number_is_decoded_as_its_text() {
    assert_eq!(run("return cjson.decode(2^53)"), Ok(Value::Int(1 << 53)));
    assert_eq!(run("return cmsgpack.unpack(7)"), Ok(Value::Int(b'7'.into())));
}

#[test]
fn libraries_stay_within_the_memory_limit() {
    let large = "local s, t = ('x'):rep(2^16), {} for i = 1, 100 do t[i] = s end";
    for call in [
        "cjson.decode('[' .. ('[],'):rep(1e5) .. '1]')",
        r"cmsgpack.unpack('\221\255\255\255\255' .. ('\144'):rep(1e5))",
        "cjson.encode(t)",
        "cmsgpack.pack(t)",
    ] {
        let small = || Interpreter::new(Limits { memory: 4 << 20 }).unwrap();
        assert_eq!(run_in(&mut small(), &format!("{large} {call}")), Err(ScriptError::Memory), "{call}");
    }
    let caught = format!("{large} return {{select(2, pcall(cjson.encode, t)), cjson.encode({{1}})}}");
    let texts = ["not enough memory", "[1]"].map(|text| Value::Bulk(text.into()));
    let mut interpreter = Interpreter::new(Limits { memory: 4 << 20 }).unwrap();
    assert_eq!(run_in(&mut interpreter, &caught), Ok(Value::Array(texts.to_vec())));
}
