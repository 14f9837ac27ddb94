//! Derives terms from fuzz input: from a JSON array, from record bytes, or otherwise by using the bytes as
//! random choices.
//!
//! Generated terms favour near collisions: integers close to powers of two, floats with integer values, and
//! strings with a common prefix. Every input yields some terms, so no input is wasted.

use mnemon_term::{RecordRef, Term, json};

/// The maximum number of terms taken from one input.
const MAX_TERMS: usize = 6;
/// The maximum nesting depth of a generated term.
const MAX_GENERATED_DEPTH: usize = 4;

/// Returns at least one term derived from `bytes`.
pub(crate) fn terms(bytes: &[u8]) -> Vec<Term> {
    let mut terms = match (json::parse(bytes), RecordRef::parse(bytes)) {
        (Ok(Term::List(terms)), _) if !terms.is_empty() => terms,
        (Ok(term), _) => vec![term],
        (_, Ok(record)) => record.to_terms().expect("a validated record must decode"),
        _ => {
            let mut source = Source(bytes);
            let mut drawn = vec![source.term(0)];
            while !source.0.is_empty() && drawn.len() < MAX_TERMS {
                drawn.push(source.term(0));
            }
            drawn
        }
    };
    terms.truncate(MAX_TERMS);
    terms
}

/// A source of random choices. It yields 0 once the bytes are exhausted.
struct Source<'a>(&'a [u8]);

impl Source<'_> {
    fn byte(&mut self) -> u8 {
        match self.0.split_first() {
            Some((&byte, rest)) => {
                self.0 = rest;
                byte
            }
            None => 0,
        }
    }

    fn word(&mut self) -> u64 {
        u64::from_le_bytes([(); 8].map(|()| self.byte()))
    }

    /// An integer near ±2^n.
    fn near_a_power(&mut self) -> i64 {
        let (exponent, step) = (self.byte(), self.byte());
        let power = 1_i64.wrapping_shl(u32::from(exponent));
        let step = i64::from(i8::from_le_bytes([step]));
        let near = power.wrapping_add(step);
        if exponent & 0x40 == 0 { near } else { near.wrapping_neg() }
    }

    fn bytes(&mut self) -> Vec<u8> {
        let len = usize::from(self.byte() % 8);
        // Long strings share a prefix, which contains the bytes that the key encoding escapes.
        let mut bytes = if len > 4 { vec![b'a', 0, 1] } else { Vec::new() };
        bytes.extend((0..len).map(|_| self.byte()));
        bytes
    }

    fn float(value: f64) -> Term {
        Term::float(value).unwrap_or(Term::nil())
    }

    fn term(&mut self, depth: usize) -> Term {
        let choice = self.byte();
        let count = usize::from(choice / 16 % 4);
        match choice % 12 {
            0 => Term::from(i64::from(i8::from_le_bytes([self.byte()]))),
            1 => Term::from(self.near_a_power()),
            2 => Term::from(i64::from_le_bytes(self.word().to_le_bytes())),
            #[expect(clippy::cast_precision_loss, reason = "any float near the integer will do")]
            3 => Self::float(self.near_a_power() as f64),
            4 => Self::float(f64::from_bits(self.word())),
            5 => Self::float(f64::from(i8::from_le_bytes([self.byte()])) / 4.0),
            6 => Term::try_atom(String::from_utf8_lossy(&self.bytes())).expect("at most 13 characters"),
            7 => Term::from(self.bytes()),
            _ if depth == MAX_GENERATED_DEPTH => Term::nil(),
            8 => Term::tuple((0..count).map(|_| self.term(depth + 1)).collect::<Vec<_>>()),
            9 => Term::list((0..count).map(|_| self.term(depth + 1)).collect::<Vec<_>>()),
            10 => {
                let pair = |source: &mut Self| (source.term(depth + 1), source.term(depth + 1));
                Term::map((0..count).map(|_| pair(self)).collect::<Vec<_>>())
            }
            _ => Term::from(choice & 0x80 != 0),
        }
    }
}
