//! Incremental iteration over a collection: `HSCAN`, `SSCAN`, `ZSCAN`.

use mnemon_store::collection::hash::Element;
use mnemon_store::collection::{CollectionType, Hash};

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::collection::read;
use crate::command::key::walk::{Scan, cursor, scan_options};
use crate::command::plan::Plan;
use crate::protocol::{Args, Reply};

/// Scans a collection: `key cursor [MATCH pattern] [COUNT count]`.
pub(super) fn scan<T: CollectionType>(
    args: Args<'_>,
    page: impl FnOnce(&Scan, &T) -> Answer + Send + 'static,
) -> Plan<'_> {
    let from = match cursor(arg(args, 2)) {
        Ok(from) => from,
        Err(refusal) => return refusal.into(),
    };
    // Redis reports invalid options only after it has checked that the key exists and has the right type.
    let options = scan_options(from, args.skip(3), args.name());
    read(arg(args, 1), move |collection| match (collection, options) {
        (None, _) => page_reply(0, Vec::new()),
        (Some(collection), Ok(scan)) => page(&scan, collection),
        (Some(_), Err(refusal)) => refusal,
    })
}

/// One page of a hash scan, with each field formatted by `show`.
pub(super) fn page(scan: &Scan, hash: &Hash, show: impl Fn(&Element<'_>) -> Vec<Reply>) -> Answer {
    let page = hash.page(scan.from, scan.count);
    let wants = |element: &&Element<'_>| scan.matches_name(element.field());
    page_reply(page.next, page.elements.iter().filter(wants).flat_map(show).collect())
}

/// The reply to a scan: the next cursor and the elements found.
pub(super) fn page_reply(next: u64, parts: Vec<Reply>) -> Answer {
    Reply::Array(vec![Reply::Bulk(next.to_string().into_bytes()), Reply::Array(parts)]).into()
}
