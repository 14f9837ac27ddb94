//! Spans: the ranges of sort positions that the values passing a test can occupy.
//!
//! Positions are the sort bytes of a [`Collation`]. No encoding is a prefix of another, so the same span
//! works for `ordered_set` keys and for index entries, where the primary key follows the attribute's bytes.

use std::ops::Bound;

use mnemon_term::{Collation, Keying, Term, TermRef, key};
use smallvec::SmallVec;

use crate::query::key_bounds::encode;
use crate::query::variants::{replace_twins, twins, variants};
use crate::query::{Comparison, Test};

/// The maximum number of combinations of values that are looked up in a composite index.
const MAX_COMBINATIONS: usize = 4_096;
/// The maximum number of atoms or strings in one value that get a separate span for each form. An atom equals
/// the string with the same characters, but the two forms sort far apart. For any further atoms or strings,
/// one wider span covers both forms.
const MAX_SPLIT: usize = 3;

/// The half-open range `from..to`. Unbounded above if `to` is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Span {
    from: Vec<u8>,
    to: Option<Vec<u8>>,
}

impl Span {
    fn with_prefix(bytes: Vec<u8>) -> Self {
        Self { to: key::successor_of_prefix(&bytes), from: bytes }
    }

    fn is_empty_range(&self) -> bool {
        self.to.as_ref().is_some_and(|to| self.from >= *to)
    }

    fn ends_after(&self, position: &[u8]) -> bool {
        self.to.as_ref().is_none_or(|to| *position < **to)
    }

    /// Whether the span covers a single value.
    fn is_point(&self) -> bool {
        let one = key::split_first(&self.from, Keying::Numeric).is_some_and(|(_, rest)| rest.is_empty());
        one && self.to == key::successor_of_prefix(&self.from)
    }
}

/// Sorted, non-empty spans that neither overlap nor touch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spans(SmallVec<Span, 2>);

impl Spans {
    /// All positions.
    pub(crate) fn all() -> Self {
        Self(SmallVec::from([Span { from: Vec::new(), to: None }]))
    }

    /// The spans in the order `stored` that contain the values which pass a test under the comparison `wanted`.
    pub(crate) fn collated(test: &Test, wanted: &Comparison, stored: &Collation) -> Self {
        if wanted.decoded_for(test).is_some() {
            return Self::all();
        }
        let bytes = |term: &Term| stored.sort_bytes(term.view());
        let one = |from, to| Self::new([Span { from, to }]);
        if *test == Test::Exists(true) && !stored.is_plain() && !wanted.passes(test, TermRef::NIL) {
            return one(Collation::AFTER_NONE.to_vec(), None);
        }
        if stored.is_plain_except_for_nil() && wanted.collation.is_plain_except_for_nil() {
            let needs_nil = !(stored.is_plain() && wanted.is_plain())
                && wanted.passes(&wanted.prepare(test), TermRef::NIL);
            // `nil` has another position in the standard order.
            let is_above_none =
                !wanted.is_plain() && matches!(test, Test::Gt(term) | Test::Ge(term) if term.is_nil());
            let spans = if is_above_none { Self::all() } else { Self::of(test) };
            return if needs_nil { spans.union(Self::at([bytes(&Term::nil())])) } else { spans };
        }
        if let Some(points) = equal_sort_bytes(test, wanted, stored) {
            return Self::at(points);
        }
        match test {
            _ if wanted.collation != *stored => Self::all(),
            Test::Lt(term) => one(Collation::AFTER_NONE.to_vec(), Some(bytes(term))),
            Test::Le(term) => one(Collation::AFTER_NONE.to_vec(), key::successor_of_prefix(&bytes(term))),
            Test::Gt(term) => one(key::successor_of_prefix(&bytes(term)).unwrap_or_default(), None),
            Test::Ge(term) => one(bytes(term), None),
            _ => Self::all(),
        }
    }

    /// The spans of single values.
    pub(super) fn at(points: impl IntoIterator<Item = Vec<u8>>) -> Self {
        Self::new(points.into_iter().map(Span::with_prefix))
    }

    /// The positions after an entry, or before it if `reverse` is set.
    pub(crate) fn beyond(entry: Vec<u8>, reverse: bool) -> Self {
        Self::new([match reverse {
            true => Span { from: Vec::new(), to: Some(entry) },
            false => Span { from: key::successor_of_prefix(&entry).unwrap_or_default(), to: None },
        }])
    }

    /// The spans, in the standard order, of the values that pass a test.
    pub(crate) fn of(test: &Test) -> Self {
        let bytes = |term: &Term| encode(term.view(), Keying::Numeric);
        let one = |from, to| Self::new([Span { from, to }]);
        match test {
            Test::Eq(term) | Test::Exact(term) => Self::equal_to(term),
            Test::Lt(term) => one(Vec::new(), Some(bytes(term))),
            Test::Le(term) => one(Vec::new(), key::successor_of_prefix(&bytes(term))),
            Test::Gt(term) => one(key::successor_of_prefix(&bytes(term)).unwrap_or_default(), None),
            Test::Ge(term) => one(bytes(term), None),
            Test::In(terms) => Self::new(terms.iter().flat_map(|term| Self::equal_to(term).0)),
            Test::Prefix(prefix) => {
                let mut bytes = encode(TermRef::Binary(prefix), Keying::Numeric);
                // Without its terminator, the encoding is a prefix of all longer binaries.
                bytes.pop();
                Self::new([Span::with_prefix(bytes)])
            }
            Test::Exists(false) => Self::equal_to(&Term::nil()),
            Test::Exists(true) => Self::of(&Test::Lt(Term::nil())).union(Self::of(&Test::Gt(Term::nil()))),
            Test::Ne(_) => Self::all(),
        }
    }

    /// The spans of the values equal to a term: one for a number, and two for an atom or string.
    pub(crate) fn equal_to(term: &Term) -> Self {
        // Equal integers and floats encode to the same bytes here, so count only the atoms and strings.
        let names = twins(term, Keying::Exact);
        if names == 0 {
            return Self(SmallVec::from([Span::with_prefix(encode(term.view(), Keying::Numeric))]));
        }
        let split = names.min(MAX_SPLIT);
        // Beyond the first `split` atoms or strings, the atom form gives the lower bound and the string form
        // gives the upper bound.
        let end = |texts: usize, is_upper: bool| {
            let mut place = 0;
            let value = replace_twins(term, Keying::Exact, &mut |own, twin| {
                place += 1;
                let is_text = if place > split { is_upper } else { texts >> (place - 1) & 1 == 1 };
                if is_text == matches!(own, Term::Binary(_)) { own.clone() } else { twin }
            });
            encode(value.view(), Keying::Numeric)
        };
        let span = |texts| {
            let from = end(texts, false);
            let upper = if names > split { &end(texts, true) } else { &from };
            Span { to: key::successor_of_prefix(upper), from }
        };
        Self::new((0..1 << split).map(span))
    }

    fn new(spans: impl IntoIterator<Item = Span>) -> Self {
        let mut sorted: SmallVec<Span, 2> = spans.into_iter().filter(|span| !span.is_empty_range()).collect();
        sorted.sort_unstable_by(|one, other| one.from.cmp(&other.from));
        let touch = |before: &Span, after: &Span| before.to.as_ref().is_none_or(|to| after.from <= *to);
        join(&mut sorted, touch);
        Self(sorted)
    }

    /// The union of both sets of spans.
    pub(crate) fn union(self, other: Self) -> Self {
        Self::new(self.0.into_iter().chain(other.0))
    }

    /// The intersection of both sets of spans.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let both = |one: &Span, other: &Span| Span {
            from: one.from.clone().max(other.from.clone()),
            to: match (&one.to, &other.to) {
                (Some(one), Some(other)) => Some(one.min(other).clone()),
                (one, other) => one.as_ref().or(other.as_ref()).cloned(),
            },
        };
        Self::new(self.0.iter().flat_map(|one| {
            let overlapping =
                other.ending_after(&one.from).iter().take_while(|other| one.ends_after(&other.from));
            overlapping.map(move |other| both(one, other))
        }))
    }

    fn ending_after(&self, position: &[u8]) -> &[Span] {
        &self.0[self.0.partition_point(|span| !span.ends_after(position))..]
    }

    /// The spans in a composite index whose further attributes have the spans `rest`, and the number of attributes
    /// that narrow them. An attribute does so only if all before it are limited to single values.
    pub(crate) fn followed_by<'s>(&'s self, rest: impl Iterator<Item = &'s Self>) -> (Self, usize) {
        let (mut spans, mut last, mut attributes) = (self.0.clone(), self, 1);
        for next in rest {
            if last.points().is_none() || spans.len() * next.0.len() > MAX_COMBINATIONS {
                break;
            }
            let within = |prefix: &Span, span: &Span| Span {
                from: [&*prefix.from, &span.from].concat(),
                to: span.to.as_ref().map(|to| [&*prefix.from, to].concat()).or_else(|| prefix.to.clone()),
            };
            spans =
                spans.iter().flat_map(|prefix| next.0.iter().map(move |span| within(prefix, span))).collect();
            (last, attributes) = (next, attributes + 1);
        }
        (Self(spans), attributes)
    }

    pub(crate) fn is_empty_range(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, position: &[u8]) -> bool {
        self.ending_after(position).first().is_some_and(|span| *span.from <= *position)
    }

    /// Whether there is a lower bound and an upper bound.
    pub(crate) fn bounded(&self) -> (bool, bool) {
        let (first, last) = (self.0.first(), self.0.last());
        (
            first.is_none_or(|span| *span.from > *Collation::AFTER_NONE || span.is_point()),
            last.is_none_or(|span| span.to.is_some()),
        )
    }

    /// The number of spans if each covers a single value, otherwise `None`.
    pub(crate) fn points(&self) -> Option<usize> {
        self.0.iter().all(Span::is_point).then_some(self.0.len())
    }

    /// The smallest single span that covers all spans.
    pub(crate) fn hull(mut self) -> Self {
        join(&mut self.0, |_, _| true);
        self
    }

    /// The bounds of each span.
    pub(crate) fn into_bounds(self) -> impl Iterator<Item = (Bound<Vec<u8>>, Bound<Vec<u8>>)> {
        self.0.into_iter().map(|Span { from, to }| {
            let from = if from.is_empty() { Bound::Unbounded } else { Bound::Included(from) };
            (from, to.map_or(Bound::Unbounded, Bound::Excluded))
        })
    }
}

/// The sort bytes in the order `stored` of all values that pass an equality test, if they can be listed.
pub(super) fn equal_sort_bytes(test: &Test, wanted: &Comparison, stored: &Collation) -> Option<Vec<Vec<u8>>> {
    let bytes = |terms: &[Term]| terms.iter().map(|term| stored.sort_bytes(term.view())).collect();
    if *test == Test::Exists(false) {
        return Some(bytes(&[Term::nil()]));
    }
    if wanted.collation == *stored && !stored.is_plain_except_for_nil() && wanted.decoded_for(test).is_none()
    {
        return test.equal_values().map(bytes);
    }
    let lists = wanted.synonyms(test)?.into_iter().map(|term| variants(&term, Keying::Exact));
    Some(bytes(&lists.collect::<Option<Vec<_>>>()?.concat()))
}

/// Merges adjacent spans for which `belong` holds. The spans must be sorted by their start.
fn join(spans: &mut SmallVec<Span, 2>, belong: impl Fn(&Span, &Span) -> bool) {
    spans.dedup_by(|after, before| {
        let joined = belong(before, after);
        if joined {
            let ends = before.to.take().zip(after.to.take());
            before.to = ends.map(|(one, other)| one.max(other));
        }
        joined
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(term: &Term) -> Vec<u8> {
        encode(term.view(), Keying::Numeric)
    }

    #[test]
    fn a_string_has_two_spans_and_a_number_has_one() {
        let spans = Spans::equal_to(&Term::from("b"));
        assert_eq!(spans, Spans::equal_to(&Term::atom("b")));
        assert_eq!(spans.points(), Some(2));
        for (term, is_inside) in [
            (Term::atom("b"), true),
            (Term::from("b"), true),
            (Term::atom("c"), false),
            (Term::from("a"), false),
            (Term::tuple([]), false),
        ] {
            assert_eq!(spans.contains(&bytes(&term)), is_inside, "{term:?}");
        }
        for alone in [Term::from(1), Term::nil(), Term::from(true), Term::from("nil")] {
            assert_eq!(Spans::equal_to(&alone).points(), Some(1), "{alone:?}");
        }
    }

    #[test]
    fn a_few_spans_cover_a_value_with_many_strings() {
        let names: Vec<Term> = ["a", "b", "c", "d", "e", "f"].map(Term::from).into();
        let spans = Spans::equal_to(&Term::list(names.clone()));
        assert_eq!((spans.0.len(), spans.points()), (8, None));
        for atoms in 0..1 << names.len() {
            let own = names.iter().enumerate().map(|(place, name)| {
                let name = name.as_str().unwrap();
                if atoms >> place & 1 == 1 { Term::try_atom(name).unwrap() } else { Term::from(name) }
            });
            assert!(spans.contains(&bytes(&Term::list(own))), "{atoms:b}");
        }
        assert!(!spans.contains(&bytes(&Term::list(["a", "b", "x"].map(Term::from)))));
    }

    #[test]
    fn each_value_of_a_long_list_has_its_own_spans() {
        let names = |count: i64| Test::In((0..count).map(|at| Term::from(format!("n{at:02}"))).collect());
        let few = Spans::of(&names(8));
        assert_eq!(few.points(), Some(16));
        let many = Spans::of(&names(60));
        assert_eq!((many.points(), many.intersection(&few)), (Some(120), few));
        assert!(!many.contains(&bytes(&Term::from("n305"))));
        assert!(!many.contains(&bytes(&Term::from("a"))) && many.contains(&bytes(&Term::from("n30"))));
        assert_eq!(many.clone().hull().0.len(), 1);
        assert!(many.hull().contains(&bytes(&Term::from("a"))));
    }

    #[test]
    fn unions_and_intersections_keep_the_order() {
        let of = |test: Test| Spans::of(&test);
        let ends = of(Test::Lt(Term::from(3))).union(of(Test::Gt(Term::from(7))));
        assert_eq!((ends.0.len(), ends.bounded()), (2, (false, false)));
        let middle = ends.intersection(&of(Test::Ge(Term::from(2))));
        assert_eq!((middle.0.len(), middle.bounded()), (2, (true, false)));
        for (number, is_inside) in [(1, false), (2, true), (3, false), (7, false), (8, true)] {
            assert_eq!(middle.contains(&bytes(&Term::from(number))), is_inside, "{number}");
        }
        assert!(middle.intersection(&of(Test::Eq(Term::from(5)))).is_empty_range());
        let all = of(Test::Le(Term::from(5))).union(of(Test::Gt(Term::from(5))));
        assert_eq!(all, of(Test::Ne(Term::nil())));
    }
}
