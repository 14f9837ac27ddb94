//! The properties that the fuzzers check, as functions of the input bytes.
//!
//! | target | input | properties |
//! |---|---|---|
//! | [`resp_request`] | client requests | chunking does not change the commands; they never exceed the input; errors are final |
//! | [`resp_reply`] | server replies | chunking does not change the replies; replies round-trip |
//! | [`json_record`] | JSON | parsed values round-trip through text and storage; types are enforced |
//! | [`key_order`] | JSON, a record, or any bytes | encoded keys compare and split as their terms do |
//! | [`external_term`] | output of Erlang's `term_to_binary` | decoded terms can be skipped and round-trip |
//! | [`redis_value`] | a value in Redis's dump format | its end is found without decoding it; values round-trip |
//! | [`lua_libraries`] | a pattern or a format, and data | Lua's patterns, `struct`, `cjson` and `cmsgpack` return or raise an error; decoded values round-trip |
//! | [`match_language`] | a condition and records | a query plan selects the same records, in order, as a filter over all records |
//!
//! Each function panics with a description if a property is violated. The functions depend only on their
//! input, so a failing file always reproduces the failure. `fuzz/` drives them with libFuzzer. This crate's
//! tests replay the files in `fuzz/corpus/`, which needs no special toolchain.

mod chunking;
mod condition_writer;
mod dump;
mod external;
mod json;
mod keys;
mod lua;
mod model;
mod query;
mod reply;
mod request;
mod terms;
mod test_table;

pub use dump::redis_value;
pub use external::external_term;
pub use json::json_record;
pub use keys::key_order;
pub use lua::lua_libraries;
pub use query::match_language;
pub use reply::resp_reply;
pub use request::resp_request;

/// A fuzz target: a property that must hold for all inputs.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of the function, of its file in `fuzz/fuzz_targets/` and of its directory in `fuzz/corpus/`.
    pub name: &'static str,
    /// Panics if the property does not hold for the input.
    pub check_input: fn(&[u8]),
}

/// All fuzz targets.
///
/// ```
/// let target = mnemon_fuzz::TARGETS.iter().find(|target| target.name == "key_order").expect("it is there");
/// (target.check_input)(br#"[1, 1.0, "one"]"#);
/// ```
pub const TARGETS: [Target; 8] = [
    Target { name: "resp_request", check_input: resp_request },
    Target { name: "resp_reply", check_input: resp_reply },
    Target { name: "json_record", check_input: json_record },
    Target { name: "key_order", check_input: key_order },
    Target { name: "external_term", check_input: external_term },
    Target { name: "redis_value", check_input: redis_value },
    Target { name: "lua_libraries", check_input: lua_libraries },
    Target { name: "match_language", check_input: match_language },
];
