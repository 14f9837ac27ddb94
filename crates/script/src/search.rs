//! The native parts of `string.find`, `match`, `gmatch` and `gsub`. `standard.lua` checks their arguments and
//! calls the callbacks passed to `gsub`, so no script code runs inside a function of this file.

use std::ops::Range;
use std::sync::Arc;

use mlua::{FromLuaMulti, IntoLuaMulti, Lua, LuaString, MultiValue, Table, Value};

use crate::native::out_of_memory;
use crate::pattern::{Capture, Matcher, is_plain};
use crate::signals::{Signals, StopCheck};

type Results = Result<MultiValue, &'static str>;

/// The text and pattern of one call to a search function.
struct Search<'s> {
    lua: &'s Lua,
    text: &'s [u8],
    pattern: &'s [u8],
    stop: StopCheck<'s>,
}

/// Adds the search functions to `native`. `memory` is the interpreter's memory limit in bytes.
pub(crate) fn add(lua: &Lua, native: &Table, signals: &Arc<Signals>, memory: usize) -> mlua::Result<()> {
    native.set("find", function(lua, signals, |search, (first, plain)| search.find(first, plain))?)?;
    native.set("match", function(lua, signals, |search, first| search.first_match(first))?)?;
    let next =
        function(lua, signals, |search, (from, may_anchor, most)| search.next_match(from, may_anchor, most))?;
    native.set("next_match", next)?;
    let replace = function(lua, signals, move |search, (template, most): (LuaString, f64)| {
        search.replace(&template.as_bytes(), most as usize, memory)
    })?;
    native.set("replace", replace)
}

/// Creates a function that takes a text, a pattern and further arguments. It returns `true` and its results,
/// or `false` and an error message.
fn function<A: FromLuaMulti>(
    lua: &Lua,
    signals: &Arc<Signals>,
    run: impl Fn(&Search<'_>, A) -> Results + Send + 'static,
) -> mlua::Result<mlua::Function> {
    let signals = signals.clone();
    lua.create_function(move |lua, (text, pattern, more): (LuaString, LuaString, A)| {
        let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
        match run(&Search { lua, text: &text, pattern: &pattern, stop: StopCheck::new(&signals) }, more) {
            Ok(results) => (true, results).into_lua_multi(lua),
            Err(cause) => (false, cause).into_lua_multi(lua),
        }
    })
}

/// The first and last position of a match, counted from 1.
fn positions(found: &Range<usize>) -> MultiValue {
    [found.start + 1, found.end].into_iter().map(|position| Value::Number(position as f64)).collect()
}

fn not_found() -> MultiValue {
    MultiValue::from_iter([Value::Nil])
}

impl Search<'_> {
    fn matcher(&self, may_anchor: bool) -> Result<Matcher<'_>, &'static str> {
        Matcher::new(self.text, self.pattern, may_anchor, &self.stop)
    }

    /// Converts a Lua string position to a byte offset. Positions start at 1, and negative positions count
    /// from the end.
    fn offset(&self, position: f64) -> usize {
        let offset = if position < 0.0 { position + self.text.len() as f64 } else { position - 1.0 };
        (offset as usize).min(self.text.len())
    }

    fn string(&self, bytes: &[u8]) -> Result<Value, &'static str> {
        self.lua.create_string(bytes).map(Value::String).map_err(|_| out_of_memory(self.lua))
    }

    fn with_captures(
        &self,
        mut results: MultiValue,
        matcher: &Matcher<'_>,
        found: &Range<usize>,
        count: usize,
    ) -> Results {
        for index in 0..count {
            results.push_back(match matcher.capture(index, found)? {
                Capture::Text(text) => self.string(text)?,
                Capture::Position(position) => Value::Number(position as f64),
            });
        }
        Ok(results)
    }

    fn find(&self, first: f64, plain: bool) -> Results {
        let from = self.offset(first);
        if plain || is_plain(self.pattern) {
            // This search takes linear time; Lua's own is quadratic.
            let start = memchr::memmem::find(&self.text[from..], self.pattern).map(|start| from + start);
            self.stop.count(start.unwrap_or(self.text.len()) - from + self.pattern.len())?;
            return Ok(start.map_or_else(not_found, |start| positions(&(start..start + self.pattern.len()))));
        }
        let mut matcher = self.matcher(true)?;
        let Some(found) = matcher.find(from)? else { return Ok(not_found()) };
        self.with_captures(positions(&found), &matcher, &found, matcher.captures())
    }

    fn first_match(&self, first: f64) -> Results {
        let mut matcher = self.matcher(true)?;
        let Some(found) = matcher.find(self.offset(first))? else { return Ok(not_found()) };
        self.with_captures(MultiValue::new(), &matcher, &found, matcher.captures().max(1))
    }

    /// The positions of the first match at or after `from`, and at most `most` of its captures.
    fn next_match(&self, from: usize, may_anchor: bool, most: Option<usize>) -> Results {
        let mut matcher = self.matcher(may_anchor)?;
        let Some(found) = matcher.find(from)? else { return Ok(not_found()) };
        let count = matcher.captures().max(1).min(most.unwrap_or(usize::MAX));
        self.with_captures(positions(&found), &matcher, &found, count)
    }

    /// Replaces at most `most` matches, and returns the text and the number replaced. The result is limited
    /// to `longest` bytes.
    fn replace(&self, template: &[u8], most: usize, longest: usize) -> Results {
        let mut matcher = self.matcher(true)?;
        let most = if matcher.is_anchored() { most.min(1) } else { most };
        let mut out = Vec::new();
        let mut append = |bytes: &[u8]| {
            if out.len() + bytes.len() > longest {
                return Err(out_of_memory(self.lua));
            }
            out.extend_from_slice(bytes);
            self.stop.count(bytes.len() + 1)
        };
        let (mut from, mut copied, mut count) = (0, 0, 0);
        while count < most
            && let Some(found) = matcher.find(from)?
        {
            append(&self.text[copied..found.start])?;
            let mut rest = template;
            while let Some(escape) = memchr::memchr(b'%', rest) {
                append(&rest[..escape])?;
                // If the template ends with `%`, Lua 5.1 appends the string's terminating zero byte. Do the
                // same.
                match rest.get(escape + 1).copied().unwrap_or(0) {
                    b'0' => append(&self.text[found.clone()])?,
                    digit @ b'1'..=b'9' => match matcher.capture(usize::from(digit - b'1'), &found)? {
                        Capture::Text(text) => append(text)?,
                        Capture::Position(position) => append(position.to_string().as_bytes())?,
                    },
                    other => append(&[other])?,
                }
                rest = rest.get(escape + 2..).unwrap_or_default();
            }
            append(rest)?;
            (from, copied, count) = (found.end.max(found.start + 1), found.end, count + 1);
        }
        append(&self.text[copied..])?;
        Ok(MultiValue::from_iter([self.string(&out)?, Value::Number(count as f64)]))
    }
}
