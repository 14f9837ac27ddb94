//! `cjson`, `cmsgpack` and `struct` with random input and at their limits.

use mnemon_script::{Script, ScriptError, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::{Server, interpreter, raised, run_in, text};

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
