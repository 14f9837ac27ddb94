//! Varied values of a part of a type, as terms, on which its order can be tested. The type may reject any of them.
//!
//! In a struct or tuple, one element varies at a time. The values therefore show the order of each element, and which
//! of two elements is more significant.

use mnemon_term::{Term, to_term};

use super::part::Part;
use super::probe::{Form, Names, Step};

/// These limits bound the time that `define` takes.
const LEVELS_MAX: usize = 6;
const PARTS_MAX: usize = 400;
const VALUES_MAX: usize = 128;

/// The first is the most likely to be valid.
const NUMBERS: [i64; 5] = [1, 2, 10, 0, -1];
const TEXTS: &str = "a B A ab a/b a-b a//b 9 10 1.9 1.10 9.0.0.2 10.0.0.1 2024-01-10 2024-02-09 2024-01-10T09:00:00 \
                     2024-02-09T08:00:00 2024-01-10T09:00:00Z 2024-02-09T08:00:00Z \
                     00000000-0000-0000-0000-000000000009 00000000-0000-0000-0000-000000000010";

pub(crate) fn values_of(part: &Part) -> Vec<Term> {
    Generator::default().values(part)
}

#[derive(Default)]
struct Generator {
    levels: usize,
    parts: usize,
}

impl Generator {
    fn values(&mut self, part: &Part) -> Vec<Term> {
        self.parts += 1;
        let is_within_limits = self.parts <= PARTS_MAX && self.levels < LEVELS_MAX;
        let Some(form) = part.form().filter(|_| is_within_limits) else { return Vec::new() };
        self.levels += 1;
        let mut values = self.of_form(part, form);
        self.levels -= 1;
        values.truncate(VALUES_MAX);
        values
    }

    fn of_form(&mut self, part: &Part, form: Form) -> Vec<Term> {
        let mut element = |at| self.values(&part.child(Step::Element(at)));
        match form {
            Form::Unit => vec![Term::nil()],
            Form::Bool => vec![false.into(), true.into()],
            Form::Int(min, _) => NUMBERS.into_iter().filter(|number| *number >= min).map(Term::Int).collect(),
            Form::Float => [1.0, 2.5, 0.0, -1.5_f64].iter().flat_map(to_term).collect(),
            Form::Bytes => vec![vec![1_u8].into(), vec![2_u8].into(), vec![1_u8, 0].into()],
            Form::Text | Form::Any => {
                TEXTS.split(' ').filter(|text| part.accepts(Step::OfferText(text))).map(Term::from).collect()
            }
            Form::Sequence => short_lists(&element(0)).into_iter().map(Term::List).collect(),
            Form::Map => {
                let entries = Vec::from_iter(element(0).into_iter().zip(element(1)));
                short_lists(&entries).into_iter().map(Term::map).collect()
            }
            Form::Option => [vec![Term::nil()], self.values(&part.child(Step::Content))].concat(),
            Form::Newtype => self.values(&part.child(Step::Content)),
            Form::Tuple(len) => {
                vary(&Vec::from_iter((0..len).map(element))).into_iter().map(Term::Tuple).collect()
            }
            Form::Struct(listed) => self.structs(part, listed),
            Form::Enum(listed) => self.variants(part, listed),
        }
    }

    fn structs(&mut self, part: &Part, listed: Names) -> Vec<Term> {
        let fields = part.named_children(listed);
        let values = Vec::from_iter(fields.iter().map(|(_, field)| self.values(field)));
        let names = || fields.iter().map(|(names, _)| Term::from(names[0]));
        vary(&values).into_iter().map(|row| Term::map(names().zip(row))).collect()
    }

    fn variants(&mut self, part: &Part, listed: Names) -> Vec<Term> {
        let variant = |name: &str, content| {
            let name = Term::try_atom(name).ok()?;
            Some(match content {
                Term::Tuple(values) if values.is_empty() => name,
                Term::Tuple(values) => Term::tuple([name].into_iter().chain(values)),
                fields => Term::tuple([name, fields]),
            })
        };
        let mut ranked = Vec::new();
        for (names, content) in part.named_children(listed) {
            ranked
                .extend(self.values(&content).into_iter().filter_map(|of| variant(names[0], of)).enumerate());
        }
        in_turns(ranked)
    }
}

/// Takes the values of several sources in turns, so that `VALUES_MAX` cuts off no source altogether.
fn in_turns<V>(mut ranked: Vec<(usize, V)>) -> Vec<V> {
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, value)| value).collect()
}

/// The row of the first values, and the rows that differ from it in one column.
fn vary(columns: &[Vec<Term>]) -> Vec<Vec<Term>> {
    let Some(first) = columns.iter().map(|column| column.first().cloned()).collect::<Option<Vec<_>>>() else {
        return Vec::new();
    };
    let mut ranked = vec![(0, first.clone())];
    for (at, column) in columns.iter().enumerate() {
        for (rank, value) in column.iter().enumerate().skip(1) {
            let mut row = first.clone();
            row[at] = value.clone();
            ranked.push((rank, row));
        }
    }
    in_turns(ranked)
}

/// The empty list, the first two elements in both orders, and each element alone.
fn short_lists<E: Clone>(elements: &[E]) -> Vec<Vec<E>> {
    let mut lists = vec![Vec::new()];
    if let [one, other, ..] = elements {
        lists.extend([vec![one.clone(), other.clone()], vec![other.clone(), one.clone()]]);
    }
    lists.extend(elements.iter().map(|element| vec![element.clone()]));
    lists
}
