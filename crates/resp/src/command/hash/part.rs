//! Commands that return a subset of a hash's fields: `HSCAN` and `HRANDFIELD`.

use mnemon_store::collection::Hash;
use mnemon_store::collection::hash::Element;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::collection::read;
use crate::command::plan::{Context, Plan};
use crate::command::random_elements::RandomCount;
use crate::command::scan::{page, scan};
use crate::protocol::{Args, Reply};

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`
pub(in crate::command) fn hscan<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    scan(args, |scan, hash| {
        if !scan.with_values {
            return page(scan, hash, |element| vec![Reply::bulk(element.field())]);
        }
        page(scan, hash, |element| vec![Reply::bulk(element.field()), Reply::bulk(element.value())])
    })
}

/// `HRANDFIELD key [count [WITHVALUES]]`
pub(in crate::command) fn hrandfield<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match RandomCount::read(args, Some("WITHVALUES"), context.rng.roll()) {
        Ok(draw) => read(arg(args, 1), move |hash| drawn(&draw, hash)),
        Err(refusal) => refusal.into(),
    }
}

fn drawn(draw: &RandomCount, hash: Option<&Hash>) -> Answer {
    let compacted = hash.and_then(Hash::compacted);
    let hash = compacted.as_ref().or(hash);
    let places = match draw.places(hash.map_or(0, Hash::len), hash.map_or(0, Hash::memory)) {
        Ok(places) => places,
        Err(refusal) => return refusal,
    };
    let mut elements = places.iter().filter_map(|place| hash?.nth(*place));
    let field = |element: &Element<'_>| Reply::bulk(element.field());
    if draw.count.is_none() {
        return elements.next().map_or(Reply::Null, |element| field(&element)).into();
    }
    if draw.with_values {
        return Reply::Pairs(
            elements.map(|element| (field(&element), Reply::bulk(element.value()))).collect(),
        )
        .into();
    }
    Reply::Array(elements.map(|element| field(&element)).collect()).into()
}
