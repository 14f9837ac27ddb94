//! Detects conflicts: the concurrent writes that a merge discards.

use mnemon_store::Row;

use super::{Merging, Shape};
use crate::change::{Change, Element, value_of};
use crate::conflicts::LostWrite;
use crate::hybrid_clock::HybridTimestamp;

impl Merging<'_> {
    /// The parts of a change that lose to later concurrent writes by this node. Parts with timestamps up to
    /// `heard` are skipped: this node had received them before it wrote, or has already recorded their
    /// conflicts.
    pub(super) fn incoming_losers(
        &self,
        node: u64,
        change: &Change<'_>,
        heard: HybridTimestamp,
    ) -> Vec<LostWrite> {
        let is_lost = |timestamp: HybridTimestamp, own: HybridTimestamp| {
            timestamp > heard && timestamp < own && own.is_of(node)
        };
        let whole = change.whole.iter().filter(|whole| is_lost(whole.timestamp, self.parts.whole));
        let whole = whole.map(|whole| LostWrite::new(None, whole.body.as_deref(), whole.timestamp));
        let elements = change.elements.iter();
        let elements = elements.filter(|element| is_lost(element.timestamp, self.written(&element.name)));
        let lost = |element: &Element<'_>| {
            LostWrite::new(Some(&element.name), element.value.as_deref(), element.timestamp)
        };
        whole.chain(elements.map(lost)).collect()
    }

    /// The local writes that a change overwrites and that its sender had not received. The sender may
    /// never receive them, so it may not detect the conflict.
    pub(super) fn undelivered_losers(
        &self,
        node: u64,
        change: &Change<'_>,
        delivered: HybridTimestamp,
    ) -> Vec<LostWrite> {
        let is_lost = |own: HybridTimestamp, theirs| own > delivered && own < theirs && own.is_of(node);
        let body = self.row.as_ref().filter(|_| self.shape == Shape::Plain).map(Row::body);
        let whole = change.whole.iter().filter(|whole| is_lost(self.parts.whole, whole.timestamp));
        let lost = |Element { name, timestamp, .. }: &Element<'_>| {
            let own = self.written(name);
            is_lost(own, *timestamp)
                .then(|| LostWrite::new(Some(name), value_of(self.row.as_ref(), name).as_deref(), own))
        };
        whole
            .map(|_| LostWrite::new(None, body, self.parts.whole))
            .chain(change.elements.iter().filter_map(lost))
            .collect()
    }
}
