//! The unit of replication: the parts of a key that were written at one time, or all of its parts.

use std::borrow::Cow;

use mnemon_store::collection::Collection;
use mnemon_store::{Row, Value, decimal};
use mnemon_term::{RecordRef, TermRef};
use serde::{Deserialize, Serialize};

use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::{CounterLocation, InitialRecord, Parts, Share};

pub(crate) type Bytes<'a> = Cow<'a, [u8]>;

/// Parts of a key, each with its timestamp. Merging is idempotent and independent of order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Change<'a> {
    /// The table's cluster-wide number.
    pub(crate) table: u32,
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) key: Bytes<'a>,
    pub(crate) expiry: HybridTimestamp,
    pub(crate) expires_at: Option<u64>,
    #[serde(borrow)]
    pub(crate) whole: Option<Whole<'a>>,
    #[serde(borrow)]
    pub(crate) elements: Vec<Element<'a>>,
    pub(crate) shares: Vec<(CounterLocation, Share)>,
    /// The record to increment if the key has none.
    pub(crate) initial: Option<Cow<'a, InitialRecord>>,
    /// Whether the elements are set members. On the wire, the `Item` variant encodes this.
    #[serde(skip)]
    pub(crate) is_set: bool,
}

/// A write or deletion of a key's whole value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Whole<'a> {
    pub(crate) timestamp: HybridTimestamp,
    /// The value excluding later increments. `None` if it was deleted or consists of elements.
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) body: Option<Bytes<'a>>,
    /// The value has expired on the sender, but another node may have extended its TTL.
    pub(crate) is_lost: bool,
}

/// A field of a hash, a member of a set, or an object of a bag.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Element<'a> {
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) name: Bytes<'a>,
    pub(crate) timestamp: HybridTimestamp,
    /// The value excluding later increments, or `None` if it was deleted.
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) value: Option<Bytes<'a>>,
}

/// Subtracts `sum` from a decimal number. Other text cannot have been incremented and is returned unchanged.
fn text_without_increments(text: Bytes<'_>, sum: i64) -> Bytes<'_> {
    match decimal::parse_integer(&text) {
        Some(number) if sum != 0 => number.wrapping_sub(sum).to_string().into_bytes().into(),
        _ => text,
    }
}

/// The value as it was written, excluding later increments.
fn body_without_increments<'r>(body: &'r [u8], parts: &Parts) -> Bytes<'r> {
    let mut written = text_without_increments(body.into(), parts.sum(&CounterLocation::Value).unwrap_or(0));
    for place in parts.shares.keys() {
        let (CounterLocation::Attribute(attribute), Some(sum)) = (place, parts.sum(place)) else { continue };
        let record = RecordRef::trusted(&written);
        let attribute = usize::from(*attribute);
        if let Some(TermRef::Int(number)) = record.get(attribute)
            && let Ok(before) = record.with(attribute, number.wrapping_sub(sum))
        {
            written = before.into_bytes().into();
        }
    }
    written
}

/// An element's value, or `None` if it is absent. Set members and bag objects have only a name, and an empty
/// value.
pub(crate) fn value_of<'r>(row: Option<&'r Row>, name: &[u8]) -> Option<Cow<'r, [u8]>> {
    fn within<'c>(collection: &'c Collection, name: &[u8]) -> Option<&'c [u8]> {
        match collection {
            Collection::Hash(hash) => hash.get(name),
            Collection::Bag(bag) => bag.contains(name).then_some(&[]),
            Collection::Set(set) => set.contains(name).then_some(&[]),
            _ => None,
        }
    }
    match row?.as_collection()? {
        Cow::Borrowed(collection) => within(collection, name).map(Cow::Borrowed),
        Cow::Owned(packed) => within(&packed, name).map(|value| value.to_vec().into()),
    }
}

/// The names of all elements of a row.
pub(crate) fn names_of(row: &Row) -> Vec<Cow<'_, [u8]>> {
    fn within(collection: &Collection) -> Vec<Cow<'_, [u8]>> {
        match collection {
            Collection::Hash(hash) => hash.iter().map(|element| element.field().into()).collect(),
            Collection::Bag(bag) => bag.iter().map(Cow::Borrowed).collect(),
            Collection::Set(set) => set.iter().collect(),
            _ => Vec::new(),
        }
    }
    match row.as_collection() {
        None => Vec::new(),
        Some(Cow::Borrowed(collection)) => within(collection),
        Some(Cow::Owned(packed)) => {
            within(&packed).into_iter().map(|name| name.into_owned().into()).collect()
        }
    }
}

pub(crate) fn is_set(row: Option<&Row>) -> bool {
    matches!(row.and_then(Row::as_collection).as_deref(), Some(Collection::Set(_)))
}

/// Selects the parts of a key to send.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PartFilter<'n> {
    All,
    /// The parts with this timestamp, limited to the named elements if any are given.
    At(HybridTimestamp, Option<&'n [Box<[u8]>]>),
    /// The parts that this node wrote after this timestamp.
    WrittenBy(u64, HybridTimestamp),
}

impl PartFilter<'_> {
    pub(crate) fn has(self, timestamp: HybridTimestamp) -> bool {
        match self {
            Self::All => true,
            Self::At(wanted, _) => wanted == timestamp,
            Self::WrittenBy(node, after) => timestamp > after && timestamp.is_of(node),
        }
    }
}

impl<'a> Change<'a> {
    /// When the value, the time to live, each element and each counter share were written.
    pub(crate) fn timestamps(&self) -> impl Iterator<Item = HybridTimestamp> {
        let value = self.whole.iter().filter(|whole| whole.body.is_some()).map(|whole| whole.timestamp);
        let elements = self.elements.iter().filter(|element| element.value.is_some());
        let shares = self.shares.iter().map(|(_, share)| share.begun);
        value.chain([self.expiry]).chain(elements.map(|element| element.timestamp)).chain(shares)
    }

    /// Builds the change for the selected parts of a key.
    pub(crate) fn of(
        table: u32,
        key: &'a [u8],
        parts: &'a Parts,
        row: Option<&'a Row>,
        filter: PartFilter<'a>,
    ) -> Self {
        let shares = shares_of(parts, filter);
        // Counter shares of a record's attribute can be applied only to the record, so send the record too.
        let is_in_record = shares.iter().any(|(place, _)| matches!(place, CounterLocation::Attribute(_)));
        let whole = (filter.has(parts.whole) || is_in_record).then(|| {
            // If the value expired here, the row can hold only later increments.
            let body = row.filter(|_| !parts.is_lost).and_then(|row| match row.value() {
                Value::Bytes(body) => Some(body_without_increments(body, parts)),
                _ => None,
            });
            Whole { timestamp: parts.whole, body, is_lost: parts.is_lost }
        });
        let expires_at = row.map_or(parts.expires_at, Row::expires_at);
        let (expiry, elements) = (parts.expiry, elements_of(parts, row, filter));
        let initial =
            parts.initial.as_deref().filter(|of| is_in_record || filter.has(of.counted)).map(Cow::Borrowed);
        let (key, is_set) = (key.into(), is_set(row));
        Self { table, key, expiry, expires_at, whole, elements, shares, initial, is_set }
    }

    /// Builds the change that writes a whole value together with its expiry, or deletes it if `body` is `None`.
    pub(crate) fn of_whole(
        table: u32,
        key: &'a [u8],
        timestamp: HybridTimestamp,
        body: Option<&'a [u8]>,
        expires_at: Option<u64>,
    ) -> Self {
        let whole = Some(Whole { timestamp, body: body.map(Cow::Borrowed), is_lost: false });
        let (key, expiry, elements, shares) = (Cow::Borrowed(key), timestamp, Vec::new(), Vec::new());
        Self { table, key, expiry, expires_at, whole, elements, shares, initial: None, is_set: false }
    }

    /// The latest of its timestamps.
    pub(crate) fn latest(&self) -> HybridTimestamp {
        let whole = self.whole.iter().map(|whole| whole.timestamp);
        let elements = self.elements.iter().map(|element| element.timestamp);
        let shares = self.shares.iter().map(|(_, share)| share.last);
        whole.chain(elements).chain(shares).max().unwrap_or_default().max(self.expiry)
    }

    /// When an element was last written or incremented, or `None` if the change adds no element.
    pub(crate) fn latest_element(&self) -> Option<HybridTimestamp> {
        let written = self.elements.iter().filter(|element| element.value.is_some());
        let counted = self.shares.iter().filter(|(place, _)| matches!(place, CounterLocation::Field(_)));
        written.map(|element| element.timestamp).chain(counted.map(|(_, share)| share.last)).max()
    }

    /// When an element was last written, incremented or deleted, or `None` if the change affects no element.
    pub(crate) fn latest_element_or_deletion(&self) -> Option<HybridTimestamp> {
        self.elements.iter().map(|element| element.timestamp).chain(self.latest_element()).max()
    }

    /// The latest time at which a node began incrementing the whole value, or `None` if no node has.
    pub(crate) fn latest_counter(&self) -> Option<HybridTimestamp> {
        let counted = self.shares.iter().filter(|(place, _)| *place == CounterLocation::Value);
        counted.map(|(_, share)| share.begun).max()
    }

    /// Whether the change contains any of the selected parts.
    pub(crate) fn has_selected_parts(&self, filter: PartFilter<'_>) -> bool {
        self.whole.is_some()
            || !self.elements.is_empty()
            || !self.shares.is_empty()
            || filter.has(self.expiry)
            || self.initial.is_some()
    }
}

fn shares_of(parts: &Parts, filter: PartFilter<'_>) -> Vec<(CounterLocation, Share)> {
    let of = |(place, shares): (&CounterLocation, &Vec<Share>)| {
        let selected = shares.iter().filter(|share| filter.has(share.last));
        selected.map(|share| (place.clone(), *share)).collect::<Vec<_>>()
    };
    match filter {
        PartFilter::At(_, Some(names)) => {
            let fields = names.iter().map(|name| CounterLocation::Field(name.clone()));
            fields.filter_map(|place| parts.shares.get_key_value(&place)).flat_map(of).collect()
        }
        _ => parts.shares.iter().flat_map(of).collect(),
    }
}

fn elements_of<'a>(parts: &'a Parts, row: Option<&'a Row>, filter: PartFilter<'a>) -> Vec<Element<'a>> {
    let element = |name: Bytes<'a>, timestamp| {
        let sum =
            if parts.shares.is_empty() { None } else { parts.sum(&CounterLocation::Field((*name).into())) };
        let value = value_of(row, &name).map(|value| text_without_increments(value, sum.unwrap_or(0)));
        Element { name, timestamp, value }
    };
    if let PartFilter::At(timestamp, Some(names)) = filter {
        let written = |name: &&'a [u8]| parts.element(name, value_of(row, name).is_some()) == timestamp;
        return names
            .iter()
            .map(|name| &**name)
            .filter(written)
            .map(|name| element(name.into(), timestamp))
            .collect();
    }
    let listed = parts.elements.iter().filter(|(_, timestamp)| filter.has(**timestamp));
    let mut elements: Vec<Element<'a>> =
        listed.map(|(name, timestamp)| element((**name).into(), *timestamp)).collect();
    if parts.rest > HybridTimestamp::ZERO && filter.has(parts.rest) {
        let names = row.map(names_of).unwrap_or_default().into_iter();
        let rest = names.filter(|name| !parts.elements.contains_key(&**name));
        elements.extend(rest.map(|name| element(name, parts.rest)));
    }
    elements
}
