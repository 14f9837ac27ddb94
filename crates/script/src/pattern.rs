//! A matcher for Lua 5.1 patterns that can be interrupted.
//!
//! A search can take exponential time, and Lua's own matcher calls no hook. This one reports all its work to a [`StopCheck`]. It
//! does not recurse: it keeps at most one alternative for each item of the pattern. As in Lua, a malformed item is an error only
//! when the search reaches it.

use std::ops::Range;

use crate::signals::StopCheck;

/// Maximum pattern length in bytes.
const MAX_PATTERN_BYTES: usize = 1_000;
/// Maximum number of captures in a pattern.
const MAX_CAPTURES: usize = 32;

type Result<T> = std::result::Result<T, &'static str>;

/// The value of a capture.
pub(crate) enum Capture<'t> {
    Text(&'t [u8]),
    /// A position capture, `()`. Positions start at 1.
    Position(usize),
}

/// The state of a search.
#[derive(Clone, Copy, Default)]
struct State {
    /// The offset in the text.
    at: usize,
    /// The offset in the pattern.
    item: usize,
    /// The number of captures opened so far.
    captures: usize,
    /// A bit mask of the captures that are still open.
    open: u32,
}

/// How a repetition changes when the rest of the pattern does not match.
enum Alternative<'t> {
    /// A greedy repetition releases one byte, down to this offset.
    Shorter(usize),
    /// A lazy repetition consumes one more byte of this class.
    Longer(&'t [u8]),
}

/// A backtracking matcher for one text and one pattern.
pub(crate) struct Matcher<'t> {
    text: &'t [u8],
    pattern: &'t [u8],
    is_anchored: bool,
    state: State,
    /// The start and end offset of each capture. A position capture has no end.
    spans: [(usize, Option<usize>); MAX_CAPTURES],
    alternatives: Vec<(State, Alternative<'t>)>,
    stop: &'t StopCheck<'t>,
}

/// Truncates a pattern at its first zero byte, as Lua 5.1 does.
fn truncate_at_nul(pattern: &[u8]) -> &[u8] {
    &pattern[..memchr::memchr(0, pattern).unwrap_or(pattern.len())]
}

/// Whether `string.find` takes a pattern as plain text.
pub(crate) fn is_plain(pattern: &[u8]) -> bool {
    !truncate_at_nul(pattern).iter().any(|byte| b"^$*+?.([%-".contains(byte))
}

impl<'t> Matcher<'t> {
    /// Creates a matcher. If `may_anchor` is false, as for `gmatch`, a leading `^` is an ordinary character.
    pub(crate) fn new(
        text: &'t [u8],
        pattern: &'t [u8],
        may_anchor: bool,
        stop: &'t StopCheck<'t>,
    ) -> Result<Self> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err("the pattern is too long");
        }
        let is_anchored = may_anchor && pattern.starts_with(b"^");
        let pattern = truncate_at_nul(&pattern[usize::from(is_anchored)..]);
        let spans = [(0, None); MAX_CAPTURES];
        Ok(Self {
            text,
            pattern,
            is_anchored,
            state: State::default(),
            spans,
            alternatives: Vec::new(),
            stop,
        })
    }

    pub(crate) fn is_anchored(&self) -> bool {
        self.is_anchored
    }

    /// The first match that begins at this offset or later.
    pub(crate) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        for start in from..=self.text.len() {
            if self.matches_at(start)? {
                return Ok(Some(start..self.state.at));
            }
            if self.is_anchored {
                break;
            }
        }
        Ok(None)
    }

    /// How many captures the last match has.
    pub(crate) fn captures(&self) -> usize {
        self.state.captures
    }

    /// Returns capture `index` of the last match, whose range is `whole`. If the pattern has no captures,
    /// index 0 returns the whole match.
    pub(crate) fn capture(&self, index: usize, whole: &Range<usize>) -> Result<Capture<'t>> {
        match self.spans[..self.state.captures].get(index) {
            None if index == 0 => Ok(Capture::Text(&self.text[whole.clone()])),
            None => Err("invalid capture index"),
            Some(_) if self.is_open(index) => Err("unfinished capture"),
            Some(&(start, Some(end))) => Ok(Capture::Text(&self.text[start..end])),
            Some(&(start, None)) => Ok(Capture::Position(start + 1)),
        }
    }

    fn is_open(&self, index: usize) -> bool {
        self.state.open & (1 << index) != 0
    }

    fn matches_at(&mut self, at: usize) -> Result<bool> {
        self.state = State { at, ..State::default() };
        self.alternatives.clear();
        while self.state.item < self.pattern.len() {
            self.stop.count(1)?;
            if !self.step()? && !self.backtrack()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Backtracks to the last repetition that has an alternative. Returns false if there is none.
    fn backtrack(&mut self) -> Result<bool> {
        while let Some((mut state, alternative)) = self.alternatives.pop() {
            match alternative {
                Alternative::Shorter(least) if state.at > least => state.at -= 1,
                Alternative::Longer(class) if self.accepts(class, state.at)? => state.at += 1,
                _ => continue,
            }
            self.state = state;
            self.alternatives.push((state, alternative));
            return Ok(true);
        }
        Ok(false)
    }

    /// Matches the next item and moves past it.
    fn step(&mut self) -> Result<bool> {
        let rest = &self.pattern[self.state.item..];
        let (item_len, matched_len) = match rest {
            [b'(', b')', ..] => self.begin_capture(false).map(|()| (2, Some(0)))?,
            [b'(', ..] => self.begin_capture(true).map(|()| (1, Some(0)))?,
            [b')', ..] => self.end_capture().map(|()| (1, Some(0)))?,
            [b'$'] => (1, (self.state.at == self.text.len()).then_some(0)),
            [b'%', b'b', open, close, ..] => (4, self.balanced(*open, *close)?),
            [b'%', b'b', ..] => return Err("unbalanced pattern"),
            [b'%', b'f', b'[', ..] => {
                let set = first_class(&rest[2..])?;
                (2 + set.len(), self.is_frontier(set)?.then_some(0))
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
            [b'%', digit @ b'0'..=b'9', ..] => (2, self.back_reference(*digit)?),
            _ => return self.repeat(first_class(rest)?),
        };
        self.state.item += item_len;
        self.state.at += matched_len.unwrap_or(0);
        Ok(matched_len.is_some())
    }

    /// Matches a class according to the quantifier that follows it.
    fn repeat(&mut self, class: &'t [u8]) -> Result<bool> {
        self.state.item += class.len();
        let start = self.state.at;
        let (least, most) = match self.pattern.get(self.state.item) {
            Some(b'?') => (0, 1),
            Some(b'*') => (0, usize::MAX),
            Some(b'+') => (1, usize::MAX),
            Some(b'-') => {
                self.state.item += 1;
                self.alternatives.push((self.state, Alternative::Longer(class)));
                return Ok(true);
            }
            _ => {
                self.state.at += 1;
                return self.accepts(class, start);
            }
        };
        self.state.item += 1;
        while self.state.at - start < most && self.accepts(class, self.state.at)? {
            self.state.at += 1;
        }
        if self.state.at > start + least {
            self.alternatives.push((self.state, Alternative::Shorter(start + least)));
        }
        Ok(self.state.at >= start + least)
    }

    fn accepts(&self, class: &[u8], at: usize) -> Result<bool> {
        self.stop.count(class.len())?;
        Ok(self.text.get(at).is_some_and(|byte| is_in_class(class, *byte)))
    }

    fn begin_capture(&mut self, is_text: bool) -> Result<()> {
        *self.spans.get_mut(self.state.captures).ok_or("too many captures")? = (self.state.at, None);
        self.state.open |= u32::from(is_text) << self.state.captures;
        self.state.captures += 1;
        Ok(())
    }

    fn end_capture(&mut self) -> Result<()> {
        let innermost = self.state.open.checked_ilog2().ok_or("invalid pattern capture")?;
        self.state.open ^= 1 << innermost;
        self.spans[innermost as usize].1 = Some(self.state.at);
        Ok(())
    }

    /// Matches a balanced `%b` item at the current offset and returns the length of the match.
    fn balanced(&self, open: u8, close: u8) -> Result<Option<usize>> {
        let Some(inside) = self.text[self.state.at..].strip_prefix(&[open]) else { return Ok(None) };
        let mut depth = 0_usize;
        for (offset, byte) in inside.iter().enumerate() {
            self.stop.count(1)?;
            match *byte == close {
                true if depth == 0 => return Ok(Some(offset + 2)),
                true => depth -= 1,
                false => depth += usize::from(*byte == open),
            }
        }
        Ok(None)
    }

    fn is_frontier(&self, set: &[u8]) -> Result<bool> {
        self.stop.count(set.len())?;
        let (before, after) = self.text.split_at(self.state.at);
        let contains = |byte: Option<&u8>| is_in_class(set, byte.copied().unwrap_or(0));
        Ok(!contains(before.last()) && contains(after.first()))
    }

    /// Matches a back reference (`%1` to `%9`) at the current offset and returns the length of the match.
    fn back_reference(&self, digit: u8) -> Result<Option<usize>> {
        let index = usize::from(digit.wrapping_sub(b'1'));
        if index >= self.state.captures || self.is_open(index) {
            return Err("invalid capture index");
        }
        let (start, Some(end)) = self.spans[index] else { return Ok(None) };
        self.stop.count(end - start)?;
        Ok(self.text[self.state.at..].starts_with(&self.text[start..end]).then_some(end - start))
    }
}

/// The class that a non-empty pattern begins with: `x`, `.`, `%a` or `[…]`.
fn first_class(pattern: &[u8]) -> Result<&[u8]> {
    let mut end = match pattern {
        [b'%', ..] => return pattern.get(..2).ok_or("malformed pattern (ends with '%')"),
        [b'[', b'^', ..] => 2,
        [b'[', ..] => 1,
        _ => return Ok(&pattern[..1]),
    };
    // A `]` at the start of a set is a member, not the end of the set.
    while let Some(member) = pattern.get(end) {
        end += if *member == b'%' { 2 } else { 1 };
        if pattern.get(end) == Some(&b']') {
            return Ok(&pattern[..=end]);
        }
    }
    Err("malformed pattern (missing ']')")
}

fn is_in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', name] => is_in_named_class(*name, byte),
        [b'[', b'^', members @ ..] => !is_in_set(members, byte),
        [b'[', members @ ..] => is_in_set(members, byte),
        _ => class == [byte],
    }
}

/// Whether `byte` is in a `[…]` set. `members` is the set's text, including the closing bracket.
fn is_in_set(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (len, is_member) = match members {
            [] | [_] => return false,
            [b'%', name, ..] => (2, is_in_named_class(*name, byte)),
            [low, b'-', high, _, ..] => (3, (*low..=*high).contains(&byte)),
            [member, ..] => (1, *member == byte),
        };
        if is_member {
            return true;
        }
        members = &members[len..];
    }
}

fn is_in_named_class(name: u8, byte: u8) -> bool {
    let is_member = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_member == name.is_ascii_lowercase()
}
