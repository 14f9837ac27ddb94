//! `SORT`: sorts the elements of a list, set or sorted set by value, or by the values of keys derived from
//! them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use mnemon_store::collection::{End, Hash, List};
use mnemon_store::{Collection, Expiry, KeyEvent, Op, Row};

use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{number, of_row};
use crate::error_reply;
use crate::protocol::{Args, Reply};
use crate::script::workspace::Workspace;

const NOT_A_DOUBLE: Answer = Answer::error("ERR One or more scores can't be converted into double");
/// Maximum number of elements sorted on the I/O thread.
const MAX_INLINE_ELEMENTS: usize = 2_000;
/// The memory of a copied value, apart from its bytes.
const COPY_BYTES: usize = 32;

#[derive(Default)]
struct Options<'a> {
    descending: bool,
    by_text: bool,
    limit: Option<(i64, i64)>,
    by: Option<&'a [u8]>,
    /// The `GET` patterns: each returns the element itself (`#`) or the value of a key derived from it.
    gets: Vec<&'a [u8]>,
    store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn of(args: Args<'a>) -> Result<Self, Answer> {
        let mut options = Self::default();
        let may_store = is("SORT", args.name());
        let mut place = 2;
        while let Some(option) = args.get(place) {
            let (next, left) = (arg(args, place + 1), args.len() - place - 1);
            place += 1;
            match () {
                () if is("ASC", option) => options.descending = false,
                () if is("DESC", option) => options.descending = true,
                () if is("ALPHA", option) => options.by_text = true,
                () if is("LIMIT", option) && left >= 2 => {
                    let start = integer(next).ok_or(error_reply::NOT_AN_INTEGER)?;
                    let count = integer(arg(args, place + 1)).ok_or(error_reply::NOT_AN_INTEGER)?;
                    options.limit = Some((start, count));
                    place += 2;
                }
                () if is("BY", option) && left >= 1 => {
                    options.by = Some(next);
                    place += 1;
                }
                () if is("GET", option) && left >= 1 => {
                    options.gets.push(next);
                    place += 1;
                }
                () if is("STORE", option) && left >= 1 && may_store => {
                    options.store = Some(next);
                    place += 1;
                }
                () => return Err(error_reply::SYNTAX),
            }
        }
        Ok(options)
    }
}

/// The error for invalid options, if there are any.
pub(crate) fn syntax_error(args: Args<'_>) -> Option<Answer> {
    Options::of(args).err()
}

/// The index of the `STORE` destination key.
pub(super) fn store_key_index(args: Args<'_>) -> Option<usize> {
    let mut place = 2;
    let mut store = None;
    while let Some(option) = args.get(place) {
        place += match () {
            () if is("LIMIT", option) => 3,
            () if is("BY", option) || is("GET", option) => 2,
            () if is("STORE", option) => {
                store = Some(place + 1);
                2
            }
            () => 1,
        };
    }
    store.filter(|place| *place < args.len())
}

/// The positions among `len` elements that `LIMIT` asks for.
fn limited(len: usize, limit: Option<(i64, i64)>) -> Range<usize> {
    let (start, count) = limit.unwrap_or((0, -1));
    let start = usize::try_from(start).unwrap_or(0).min(len);
    start..start.saturating_add(usize::try_from(count).unwrap_or(usize::MAX)).min(len)
}

/// Looks up a pattern for an element. `prefix*suffix` names a key, and a trailing `->field` names a hash
/// field.
fn lookup_pattern(
    workspace: &mut Workspace<'_>,
    pattern: &[u8],
    element: &[u8],
) -> Result<Option<Vec<u8>>, Answer> {
    if pattern == b"#" {
        let _reservation = workspace.reserve(element.len() + COPY_BYTES)?;
        return Ok(Some(element.to_vec()));
    }
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else { return Ok(None) };
    let (prefix, behind) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = behind.windows(2).position(|pair| pair == b"->").filter(|place| place + 2 < behind.len());
    let (suffix, field) = match arrow {
        Some(place) => (&behind[..place], Some(&behind[place + 2..])),
        None => (behind, None),
    };
    let row = workspace.read(&[prefix, element, suffix].concat())?;
    let hash = of_row::<Hash>(row.as_ref()).ok().flatten();
    let value = match (&row, field) {
        (_, Some(field)) => hash.as_ref().and_then(|hash| hash.get(field)),
        (Some(row), None) if !row.is_collection() => Some(row.body()),
        _ => None,
    };
    // Every element may name the same large value.
    let _reservation = workspace.reserve(value.map_or(0, <[u8]>::len) + COPY_BYTES)?;
    Ok(value.map(<[u8]>::to_vec))
}

/// Parses a number like C's `strtod`: parsing stops at a NUL byte, and an empty string is 0.
fn weight(text: &[u8]) -> Result<f64, Answer> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = std::str::from_utf8(text).map_err(|_| NOT_A_DOUBLE)?;
    let digits = text.trim_start();
    if text.is_empty() {
        return Ok(0.0);
    }
    let number: f64 = digits.parse().map_err(|_| NOT_A_DOUBLE)?;
    let is_word = digits.bytes().any(|byte| matches!(byte, b'n' | b'N'));
    // A number that overflows is invalid.
    if number.is_nan() || number.is_infinite() && !is_word { Err(NOT_A_DOUBLE) } else { Ok(number) }
}

enum SortKeys {
    Order,
    Weights(Vec<f64>),
    Texts(Vec<Option<Vec<u8>>>),
}

/// The elements at some positions of a list, set or sorted set.
fn elements_at(collection: &Collection, places: Range<usize>) -> Vec<Vec<u8>> {
    match collection {
        Collection::List(list) => list.range(places).map(<[u8]>::to_vec).collect(),
        Collection::Set(set) => set.iter().take(places.end).skip(places.start).map(Cow::into_owned).collect(),
        Collection::SortedSet(set) => set.range(places).map(|(member, _)| member.to_vec()).collect(),
        _ => Vec::new(),
    }
}

/// `SORT key [BY pattern] [LIMIT start count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE destination]`, `SORT_RO` without `STORE`
pub(super) fn sort(workspace: &mut Workspace<'_>, args: Args<'_>) -> Answer {
    sorted(workspace, args).unwrap_or_else(|refusal| refusal)
}

fn sorted(workspace: &mut Workspace<'_>, args: Args<'_>) -> Result<Answer, Answer> {
    let mut options = Options::of(args)?;
    let row = workspace.read(arg(args, 1))?;
    let no_list = || Cow::Owned(Collection::List(List::default()));
    let collection = row.as_ref().map_or_else(|| Some(no_list()), Row::as_collection);
    let (collection, has_order) = match collection.as_deref() {
        Some(ordered @ (Collection::List(_) | Collection::SortedSet(_))) => (ordered, true),
        Some(set @ Collection::Set(_)) => (set, false),
        _ => return Err(error_reply::WRONG_TYPE),
    };
    let mut keeps_order = options.by.is_some_and(|by| !by.contains(&b'*'));
    if keeps_order && !has_order && (options.store.is_some() || workspace.is_script) {
        // Written data must not depend on the iteration order of a set.
        (keeps_order, options.by_text, options.by) = (false, true, None);
    }
    // Without sorting, only the elements within the limit are read.
    let len = collection.len();
    let mut read = limited(len, options.limit.take_if(|_| keeps_order));
    if keeps_order && has_order && options.descending {
        read = len - read.end..len - read.start;
    }
    if read.len() > MAX_INLINE_ELEMENTS && !workspace.may_take_long() {
        return Ok(Answer::NULL);
    }
    // The elements, and their sort keys.
    let reservation = workspace.reserve(2 * read.len() * (collection.memory() / len.max(1) + COPY_BYTES))?;
    let elements = elements_at(collection, read);
    let by = options.by.filter(|_| !keeps_order);
    let mut values = |element: &Vec<u8>| match by {
        Some(by) => lookup_pattern(workspace, by, element),
        None => Ok(Some(element.clone())),
    };
    let sought = if keeps_order {
        SortKeys::Order
    } else if options.by_text {
        SortKeys::Texts(elements.iter().map(&mut values).collect::<Result<_, _>>()?)
    } else {
        let weighed = |element| values(element)?.map_or(Ok(0.0), |text| weight(&text));
        SortKeys::Weights(elements.iter().map(weighed).collect::<Result<_, _>>()?)
    };
    let mut places: Vec<usize> = (0..elements.len()).collect();
    match &sought {
        SortKeys::Order if options.descending && has_order => places.reverse(),
        SortKeys::Order => {}
        SortKeys::Texts(texts) => places.sort_by(|one, other| texts[*one].cmp(&texts[*other])),
        SortKeys::Weights(weights) => places.sort_by(|one, other| {
            let by_weight = weights[*one].partial_cmp(&weights[*other]).unwrap_or(Ordering::Equal);
            by_weight.then_with(|| elements[*one].cmp(&elements[*other]))
        }),
    }
    if options.descending && !matches!(sought, SortKeys::Order) {
        places.reverse();
    }
    drop(reservation);
    let mut found = Vec::new();
    for place in &places[limited(places.len(), options.limit)] {
        let element = &elements[*place];
        if options.gets.is_empty() {
            found.push(Some(Cow::Borrowed(element)));
        }
        for get in &options.gets {
            found.push(lookup_pattern(workspace, get, element)?.map(Cow::Owned));
        }
    }
    let _reservation = workspace.reserve(found.iter().flatten().map(|value| value.len()).sum())?;
    let Some(store) = options.store else {
        let reply =
            |value: Option<Cow<'_, Vec<u8>>>| value.map_or(Reply::Null, |value| Reply::bulk(&**value));
        return Ok(Reply::Array(found.into_iter().map(reply).collect()).into());
    };
    let mut list = List::default();
    for value in &found {
        list.push(End::Last, value.as_ref().map_or(&[], |value| value.as_slice()));
    }
    // An empty list deletes the key.
    let collection = Arc::new(Collection::List(list));
    workspace.write(
        KeyEvent::Sortstore,
        Op::PutCollection { key: store.into(), collection, expiry: Expiry::Never },
    )?;
    Ok(number(found.len()))
}
