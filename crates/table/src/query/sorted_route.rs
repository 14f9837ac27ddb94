//! Finds the key ranges or index ranges that have a query's records in its sort order, so that a limit ends the walk.

use mnemon_store::{IndexId, Kind, Source};
use mnemon_term::Collation;

use super::plan::{Planner, Route};
use super::span::Spans;
use super::{Condition, Sort, Test};

/// Spans each of which has its records in the order of a sort's first key. The spans themselves are in no order.
pub(crate) struct SortedRoute {
    pub(crate) source: Source,
    pub(crate) spans: Vec<Spans>,
    pub(crate) reverse: bool,
    /// Whether the records that tie in the first key are in order too, and the spans begin after [`Sort::after`].
    pub(crate) is_exact: bool,
}

impl Planner<'_> {
    /// Returns `None` if there are no such spans, or if they would forgo the narrower `route`.
    pub(crate) fn sorted_route(
        &self,
        condition: &Condition,
        sort: &Sort,
        route: &Route,
    ) -> Option<SortedRoute> {
        let first = sort.keys.first();
        let (place, reverse) = first.map_or((0, false), |key| (key.place, key.is_descending));
        let stored = self.collation(place);
        // The standard order has `nil` among the atoms, and so needs a separate span for it.
        let moves_nil =
            stored.is_plain() && first.is_some_and(|key| key.comparison.is_order_of(&Collation::Nullable));
        // A row of a bag has several records, in the order of their insertion.
        if self.kind == Kind::Bag
            || !moves_nil && first.is_some_and(|key| !key.comparison.is_order_of(stored))
        {
            return None;
        }
        let places = Vec::from_iter(sort.keys.iter().map(|key| key.place).take_while(|place| *place != 0));
        let has_one_order = place == 0
            || sort.keys[1..].iter().all(|key| {
                key.is_descending == reverse && key.comparison.is_order_of(self.collation(key.place))
            });
        let bounds = self.bounds(condition)?;
        let values = bounds.get(&place).cloned().unwrap_or_else(Spans::all);
        let through = |source: Source, fixed: &[u16], is_exact: bool| {
            let resumed = self.resumed(sort, &places, is_exact, reverse)?;
            let parts = match moves_nil {
                true => around_nil(&resumed, sort.after.first().map(|value| value.is_nil()), reverse),
                false => vec![resumed],
            };
            let fixed: Vec<&Spans> = fixed.iter().map(|place| bounds.get(place)).collect::<Option<_>>()?;
            let within = |part: Spans| {
                let part = part.intersection(&values);
                let all = Vec::from_iter(fixed.iter().copied().chain([&part]));
                let (spans, attributes) = all[0].followed_by(all[1..].iter().copied());
                (attributes == all.len()).then_some(spans)
            };
            let spans = parts.into_iter().map(within).collect::<Option<_>>()?;
            Some(SortedRoute { source, spans, reverse, is_exact })
        };
        let narrowed = match route {
            Route::Spans(Source::Index(index), _) => Some(index),
            Route::Scan | Route::Spans(..) if place == 0 => {
                return through(Source::Rows, &[], true).filter(|_| self.kind == Kind::OrderedSet);
            }
            Route::Scan => None,
            Route::Keys(_) | Route::Spans(..) => return None,
        };
        let is_as_narrow =
            |index: &&IndexId| narrowed.is_none_or(|narrowed| narrowed.first() == index.first());
        let candidates = || narrowed.into_iter().chain(self.usable_indexes()).filter(is_as_narrow);
        let exact = candidates().filter(|_| has_one_order).find_map(|index| {
            let positions = Vec::from_iter(index.positions());
            through(Source::Index(index.clone()), positions.strip_suffix(places.as_slice())?, true)
        });
        exact.or_else(|| {
            candidates().find_map(|index| {
                let positions = Vec::from_iter(index.positions());
                let fixed = &positions[..positions.iter().position(|at| *at == place)?];
                through(Source::Index(index.clone()), fixed, false)
            })
        })
    }

    /// The positions that remain after [`Sort::after`]. Unless the order is exact, they include all that tie with it.
    fn resumed(&self, sort: &Sort, places: &[u16], is_exact: bool, reverse: bool) -> Option<Spans> {
        let Some(key) = sort.after.get(sort.keys.len()) else { return Some(Spans::all()) };
        let mut entry = Vec::new();
        for (place, value) in places.iter().zip(&sort.after) {
            self.collation(*place).encode(value.view(), &mut entry);
            if !is_exact {
                return Some(Spans::at([entry.clone()]).union(Spans::beyond(entry, reverse)));
            }
        }
        self.schema?.encode_key(key, &mut entry);
        Some(Spans::beyond(entry, reverse))
    }
}

/// Separates `nil`, which sorts first, from the other values. `resumes_at_nil` is `None` at the start of a sort.
fn around_nil(resumed: &Spans, resumes_at_nil: Option<bool>, reverse: bool) -> Vec<Spans> {
    let part = |is_nil: bool| {
        let whole = Spans::of(&Test::Exists(!is_nil));
        match resumes_at_nil {
            Some(at_nil) if at_nil == is_nil => Some(whole.intersection(resumed)),
            Some(_) => (is_nil == reverse).then_some(whole),
            None => Some(whole),
        }
    };
    [!reverse, reverse].into_iter().filter_map(part).collect()
}
