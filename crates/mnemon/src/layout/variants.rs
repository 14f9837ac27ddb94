//! Makes the variants with data readable where serde buffers its input: in `tag`, `untagged` and `flatten`.
//!
//! Such a variant is stored as a tuple that starts with its name, but serde's buffer needs a map. A real tuple can also
//! start with a name, that of a variant without data. The reader therefore tries each way to tell them apart.

use mnemon_term::{Result, SeqRef, Term, TermRef, from_term};
use serde::de::DeserializeOwned;

/// Tuples with further distinct heads are always read as variants.
const AMBIGUOUS_HEADS_MAX: usize = 8;

/// The name with which a tuple starts, and its length.
type Head<'t> = (&'t str, usize);

pub(super) fn head(tuple: SeqRef<'_>) -> Option<Head<'_>> {
    let first =
        tuple.get(0).filter(|first| !first.is_nil() && !first.is_integer() && first.as_bool().is_none())?;
    Some((first.as_atom()?, tuple.len()))
}

/// The heads of all tuples in these terms that may be variants.
pub(super) fn heads<'t>(terms: impl IntoIterator<Item = TermRef<'t>>) -> Vec<Head<'t>> {
    fn collect<'t>(term: TermRef<'t>, heads: &mut Vec<Head<'t>>) {
        match term {
            TermRef::Tuple(parts) | TermRef::List(parts) => {
                heads.extend(head(parts).filter(|_| matches!(term, TermRef::Tuple(_))));
                parts.iter().for_each(|part| collect(part, heads));
            }
            TermRef::Map(pairs) => pairs.iter().for_each(|(_, value)| collect(value, heads)),
            _ => {}
        }
    }
    let mut heads = Vec::new();
    terms.into_iter().for_each(|term| collect(term, &mut heads));
    heads
}

/// The nonempty subsets of the heads, starting with all of them.
pub(super) fn choices(mut heads: Vec<Head<'_>>) -> impl Iterator<Item = Vec<Head<'_>>> {
    heads.sort_unstable();
    heads.dedup();
    let subsets = (0..1_usize << heads.len().min(AMBIGUOUS_HEADS_MAX)).map(move |excluded| {
        let kept =
            heads.iter().enumerate().filter(|(at, _)| *at >= AMBIGUOUS_HEADS_MAX || excluded >> at & 1 == 0);
        Vec::from_iter(kept.map(|(_, head)| *head))
    });
    subsets.filter(|subset| !subset.is_empty())
}

/// Replaces each tuple that has one of these heads with the map that JSON uses for a variant.
pub(super) fn as_maps(term: TermRef<'_>, variants: &[Head<'_>]) -> Result<Term> {
    let convert =
        |parts: SeqRef<'_>| parts.iter().map(|part| as_maps(part, variants)).collect::<Result<Vec<_>>>();
    Ok(match term {
        TermRef::Tuple(parts) if let Some((name, _)) = head(parts).filter(|head| variants.contains(head)) => {
            let values = <[Term; 1]>::try_from(convert(parts)?.split_off(1));
            Term::map([(name.into(), values.map_or_else(Term::Tuple, |[only]| only))])
        }
        TermRef::Tuple(parts) => Term::Tuple(convert(parts)?),
        TermRef::List(parts) => Term::List(convert(parts)?),
        TermRef::Map(pairs) => Term::Map(
            pairs
                .iter()
                .map(|(key, value)| Ok((key.to_term()?, as_maps(value, variants)?)))
                .collect::<Result<_>>()?,
        ),
        other => other.to_term()?,
    })
}

/// Decodes a key or a single attribute.
pub(crate) fn decode_term<T: DeserializeOwned>(term: TermRef<'_>) -> Result<T> {
    from_term(term).or_else(|error| {
        choices(heads([term]))
            .find_map(|variants| from_term(&as_maps(term, &variants).ok()?).ok())
            .ok_or(error)
    })
}
