//! Merges other nodes' changes into the local rows.
//!
//! Invariant: a row and its timestamps depend only on the set of merged changes, not on their order or
//! repetition.

mod losers;
mod plain;

use std::collections::BTreeSet;

use mnemon_store::op::SetStep;
use mnemon_store::{Cause, Commit, ExpireWhen, Expiry, Kind, Op, Row, TableOp, Value, When};
use mnemon_term::{RecordRef, TermRef};

use crate::change::{Bytes, Change, Element, Whole, is_set, names_of, value_of};
use crate::eventual_replica::EventualReplica;
use crate::horizon;
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::{CounterLocation, InitialRecord, Parts, Share};
use crate::table::{Locked, Table};

/// The kind of value that a key holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Nothing,
    /// A string or a record.
    Plain,
    Elements,
}

/// The state of one key during a merge.
struct Merging<'c> {
    parts: Box<Parts>,
    /// The existing row, until the merge replaces it.
    row: Option<Row>,
    shape: Shape,
    key: &'c [u8],
    is_bag: bool,
    is_set: bool,
    ops: Vec<Op<'c>>,
    lost: Vec<Box<[u8]>>,
    /// The elements with which the row is created, all with one timestamp.
    made: BTreeSet<&'c [u8]>,
    /// Whether the row's expiry must be corrected after the operations.
    needs_expiry: bool,
}

/// The result of merging changes, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Merged {
    Completely,
    /// Anti-entropy must fetch the rest, for example because the TTL of a row that has expired here was extended.
    Partly,
    /// A record has attributes that this replica does not know yet, so the sender must repeat its message.
    Refused,
}

/// The node that sent a change.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'n> {
    pub(crate) name: &'n str,
    /// The time up to which the sender's writes had already been received.
    pub(crate) heard: HybridTimestamp,
    /// The time up to which the sender had received this node's writes.
    pub(crate) delivered: HybridTimestamp,
}

impl EventualReplica {
    /// Merges another node's change to a key.
    pub(crate) fn merge(&self, table: &Table, change: &Change<'_>, from: Option<Origin<'_>>) -> Merged {
        let now_ms = self.store.now_ms();
        let hash = table.hash(&change.key);
        let mut shard = table.lock_key(hash);
        let Some(change) = &table.adapt(change) else { return Merged::Refused };
        let mut locked = Locked::with_hash(table, &change.key, hash, &mut shard);
        if let Some(until) = horizon::deletion_before(&locked, change) {
            let deletion = Change::of_whole(change.table, &change.key, until, None, None);
            self.merge_locked(&mut locked, &deletion, None, now_ms);
            self.flag_pending_writes(table);
            locked.queue_for_replication(until, None);
            let merged = self.merge_locked(&mut locked, change, from, now_ms);
            // The peers are past the time of the deletion, but do not have it yet.
            locked.retain_tombstone_until(self.clock.tick(0));
            return merged;
        }
        self.merge_locked(&mut locked, change, from, now_ms)
    }

    fn merge_locked(
        &self,
        locked: &mut Locked<'_>,
        change: &Change<'_>,
        from: Option<Origin<'_>>,
        now_ms: u64,
    ) -> Merged {
        let table = locked.table;
        for written in change.timestamps() {
            if locked.shard.applied.last() != Some(&written) {
                locked.shard.applied.push(written);
            }
        }
        let row = locked.row();
        locked.was_persistent = row.as_ref().is_some_and(|row| row.expires_at().is_none());
        let mut parts = locked.take(row.as_ref());
        let ended = row.as_ref().filter(|row| row.is_expired(now_ms));
        ended.into_iter().for_each(|row| parts.mark_expired(Some(row)));
        let has_row_left = ended.is_some();
        let mut merging = Merging::new(parts, row.filter(|_| !has_row_left), &change.key);
        merging.ops.extend(has_row_left.then(|| delete(&change.key)));
        merging.is_bag = table.copy.spec().kind == Kind::Bag;
        if let Some(from) = from {
            for lost in merging.incoming_losers(self.node, change, from.heard) {
                table.lost.lock().note(&change.key, from.name, lost);
            }
            for lost in merging.undelivered_losers(self.node, change, from.delivered) {
                table.lost.lock().note(&change.key, &self.name, lost);
            }
        }
        merging.clear(table.cleared());
        let is_newer = change.latest() > merging.parts.latest();
        let is_complete = merging.merge_expiry(change, now_ms);
        let has_ended = merging.discard_expired(change, now_ms);
        let has_changed_type = merging.take(change);
        if merging.parts.expires_at.is_some_and(|at_ms| at_ms <= now_ms) {
            merging.mark_expired(locked.row().as_ref());
        }
        if is_newer && merging.ops.is_empty() {
            // The store invalidates a lease only when it applies an operation.
            table.copy.end_lease(&change.key);
        }
        self.apply(locked, merging, now_ms, change.latest());
        if let Some(end) = has_changed_type.or(has_ended) {
            self.flag_pending_writes(table);
            locked.queue_for_replication(end, None);
        }
        if is_complete { Merged::Completely } else { Merged::Partly }
    }

    /// Merges another node's deletion of everything in the key up to `timestamp`.
    pub(crate) fn merge_deletion(&self, table: &Table, key: &[u8], timestamp: HybridTimestamp) {
        self.merge(table, &Change::of_whole(table.number(), key, timestamp, None, None), None);
    }

    fn apply(&self, locked: &mut Locked<'_>, merging: Merging<'_>, now_ms: u64, latest: HybridTimestamp) {
        let Merging { parts, row, ops, lost, .. } = merging;
        // Release the reference, so that the row can be changed in place.
        drop(row);
        let table = locked.table.copy.id();
        match &*ops {
            [] => {}
            // An operation fails only if the part that it changes is superseded by another part, so ignore
            // errors.
            [op] => drop(self.store.commit_one(&locked.table.copy, now_ms, op)),
            _ => {
                let ops = ops.into_iter().map(|op| TableOp { table, op }).collect();
                let commit = Commit { time_ms: now_ms, checks: Vec::new(), ops, with_before: false };
                drop(self.store.commit(&commit));
            }
        }
        self.start_nil_counters(locked, &parts, now_ms);
        let is_there = locked.row().is_some();
        if !lost.is_empty() {
            locked.add_tombstone(latest, Some(lost.into()));
        }
        if !is_there {
            locked.add_tombstone(latest, None);
        }
        locked.keep(parts, is_there);
    }

    /// Counts from zero in attributes that have increments but are nil. This happens when two nodes create a record
    /// by incrementing different attributes.
    pub(crate) fn start_nil_counters(&self, locked: &Locked<'_>, parts: &Parts, now_ms: u64) {
        for place in parts.shares.keys() {
            if let CounterLocation::Attribute(attribute) = place
                && let Some(row) = locked.row().filter(|row| !row.is_collection())
                && let (record, position) = (RecordRef::trusted(row.body()), usize::from(*attribute))
                && record.get(position).is_some_and(TermRef::is_nil)
                && let Some(Ok(counted)) = parts.sum(place).map(|sum| record.with(position, sum))
            {
                let (key, body) = (locked.key.into(), counted.into_bytes().into());
                let put =
                    Op::Put { key, body, expiry: Expiry::Keep, when: When::Present, over_bytes_only: false };
                drop(self.store.commit_one(&locked.table.copy, now_ms, &put));
            }
        }
    }
}

fn delete(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}

impl<'c> Merging<'c> {
    fn new(parts: Box<Parts>, row: Option<Row>, key: &'c [u8]) -> Self {
        let shape = match row.as_ref().map(Row::value) {
            None => Shape::Nothing,
            Some(Value::Bytes(_)) => Shape::Plain,
            Some(Value::Collection(_)) => Shape::Elements,
        };
        Self {
            is_set: is_set(row.as_ref()),
            parts,
            row,
            shape,
            key,
            is_bag: false,
            ops: Vec::new(),
            lost: Vec::new(),
            made: BTreeSet::new(),
            needs_expiry: false,
        }
    }

    /// Applies the table's last clear to this key.
    fn clear(&mut self, cleared: HybridTimestamp) {
        self.merge_whole(cleared, None);
        if self.parts.expiry < cleared {
            self.needs_expiry = self.parts.expires_at.is_some();
            (self.parts.expiry, self.parts.expires_at) = (cleared, None);
        }
    }

    /// Merges the expiry. Returns `false` if it extends the TTL of a row that has already been removed here.
    fn merge_expiry(&mut self, change: &Change<'_>, now_ms: u64) -> bool {
        if change.expiry <= self.parts.expiry {
            return true;
        }
        let has_passed = |at_ms: &u64| *at_ms <= now_ms;
        let ended_at = self.parts.expires_at.filter(|at_ms| has_passed(at_ms) && self.row.is_none());
        let end = ended_at.map(|at_ms| HybridTimestamp::end(self.parts.expiry, at_ms));
        self.needs_expiry = change.expires_at != self.parts.expires_at;
        (self.parts.expiry, self.parts.expires_at) = (change.expiry, change.expires_at);
        let begins_anew = |end| change.whole.as_ref().is_some_and(|whole| whole.timestamp >= end);
        end.is_none_or(|end| begins_anew(end) || change.expires_at.as_ref().is_some_and(has_passed))
    }

    /// Discards the expired value if the key was written again after its expiry, so that the new value
    /// inherits neither the old expiry nor the old contents. Returns the timestamp of that deletion, which is
    /// the same on all nodes.
    fn discard_expired(&mut self, change: &Change<'_>, now_ms: u64) -> Option<HybridTimestamp> {
        let at_ms = self.parts.expires_at.filter(|at_ms| *at_ms <= now_ms)?;
        let end = HybridTimestamp::end(self.parts.expiry, at_ms);
        if self.parts.latest().max(change.latest()) < end {
            return None;
        }
        self.merge_whole(end, None);
        (self.parts.expiry, self.parts.expires_at) = (end, None);
        self.needs_expiry = self.shape != Shape::Nothing;
        Some(end)
    }

    /// Discards the merged change and any existing row, because they have expired.
    fn mark_expired(&mut self, row: Option<&Row>) {
        self.parts.mark_expired(row);
        for op in std::mem::take(&mut self.ops) {
            match op {
                Op::FieldPut { fields, .. } => {
                    fields.iter().for_each(|(name, _)| drop(self.parts.elements.remove_entry(&**name)));
                }
                Op::ChangeSet { step: SetStep::Add(members), .. } => {
                    members.iter().for_each(|name| drop(self.parts.elements.remove_entry(&**name)));
                }
                Op::FieldIncrement { field: name, .. } | Op::Put { body: name, .. } => {
                    self.parts.elements.remove(&*name);
                }
                _ => {}
            }
        }
        self.ops.extend(row.map(|_| delete(self.key)));
    }

    fn remove(&mut self) {
        if self.shape != Shape::Nothing {
            self.ops.push(delete(self.key));
        }
        (self.row, self.shape) = (None, Shape::Nothing);
    }

    /// Merges the change's value, elements and counter shares. Returns the timestamp of any deletion or
    /// expiry that the merge derived, which must be sent to the other nodes.
    fn take(&mut self, change: &'c Change<'c>) -> Option<HybridTimestamp> {
        if let Some(Whole { timestamp, body, is_lost }) = &change.whole {
            let is_newer = *timestamp > self.parts.whole;
            self.merge_whole(*timestamp, body.as_deref());
            self.parts.is_lost |= is_newer && *is_lost;
        }
        let deleted = self.choose_counter_or_elements(change).max(self.choose_type(change));
        self.merge_elements(&change.elements);
        change.shares.iter().for_each(|(place, share)| self.merge_share(place, *share));
        if let Some(initial) = &change.initial {
            self.parts.set_initial(&initial.body, initial.counted, initial.expires_at);
        }
        let new_expiry = self.recreate_record();
        if self.shape != Shape::Nothing && self.needs_expiry {
            let (key, at_ms) = (self.key.into(), self.parts.expires_at);
            self.ops.push(Op::ExpireAt { key, at_ms, when: ExpireWhen::Always });
        }
        deleted.or(new_expiry)
    }

    /// Rebuilds a deleted record from its initial value if later increments have survived the deletion.
    /// Returns the timestamp of the record's expiry if this sets a new one.
    fn recreate_record(&mut self) -> Option<HybridTimestamp> {
        if self.shape != Shape::Nothing || self.parts.has_elements() || self.parts.shares.is_empty() {
            return None;
        }
        let InitialRecord { body, counted, expires_at } = self.parts.initial.as_deref()?.clone();
        // The deletion has removed the old expiry. Without a new one the record would outlive its table's TTL.
        let sets_expiry = expires_at.is_some() && self.parts.expiry <= self.parts.whole;
        if sets_expiry {
            (self.parts.expiry, self.parts.expires_at) = (counted, expires_at);
        }
        self.put(body.into_vec().into());
        self.reapply_all_shares();
        sets_expiry.then_some(counted)
    }

    /// Resolves a key written as a hash on one node and as a set on another: the type written last wins. The
    /// other is removed by an ordinary deletion timestamped just after its last write, so nodes converge even
    /// if they derive different timestamps.
    fn choose_type(&mut self, change: &Change<'_>) -> Option<HybridTimestamp> {
        let theirs = change.latest_element().filter(|_| change.is_set != self.is_set)?;
        let mut deleted = None;
        if self.shape == Shape::Elements {
            let end = self.parts.latest_element().min(theirs).just_after();
            deleted = Some(end).filter(|end| *end > self.parts.whole);
            self.merge_whole(end, None);
        }
        if self.shape != Shape::Elements {
            self.is_set = change.is_set;
        }
        deleted
    }

    /// Resolves a key that one node increments as a number while another writes or deletes elements: the
    /// later of the two wins, and the earlier is deleted. Element tombstones must not merely hide the number,
    /// because each node purges them at a different time.
    fn choose_counter_or_elements(&mut self, change: &Change<'_>) -> Option<HybridTimestamp> {
        let (counter, element) = if self.parts.has_elements() {
            (change.latest_counter()?, self.parts.latest_element())
        } else {
            (self.parts.latest_counter()?, change.latest_element_or_deletion()?)
        };
        let end = Some(counter.min(element).just_after()).filter(|end| *end > self.parts.whole)?;
        self.merge_whole(end, None);
        Some(end)
    }

    fn merge_whole(&mut self, timestamp: HybridTimestamp, body: Option<&'c [u8]>) {
        // Accept an equal timestamp if the value is missing here: a record created by an increment keeps the
        // timestamp of the previous value.
        let is_first = timestamp == self.parts.whole
            && body.is_some()
            && self.parts.lacks_value(self.shape != Shape::Nothing);
        if timestamp <= self.parts.whole && !is_first {
            return;
        }
        let names = self.row.as_ref().map(names_of).unwrap_or_default().into_iter();
        let ended = names.filter(|name| self.parts.element(name, true) < timestamp).map(Box::from);
        let ended: Vec<Box<[u8]>> = ended.collect();
        self.parts.discard_before(timestamp);
        if self.parts.has_elements() {
            return self.delete_older_elements(ended);
        }
        match body {
            Some(body) => self.put(body.into()),
            None => self.remove(),
        }
        // Increments made after the write may have arrived first.
        self.reapply_all_shares();
    }

    /// Replaces the row with a string or a record.
    fn put(&mut self, body: Bytes<'c>) {
        let (key, expiry) = (self.key.into(), self.parts.expires_at.map_or(Expiry::Never, Expiry::At));
        self.ops.push(Op::Put { key, body, expiry, when: When::Always, over_bytes_only: false });
        (self.row, self.shape, self.needs_expiry) = (None, Shape::Plain, false);
    }

    /// Applies all shares to a row that has just been replaced or deleted.
    fn reapply_all_shares(&mut self) {
        let places: Vec<CounterLocation> = self.parts.shares.keys().cloned().collect();
        places.iter().for_each(|place| self.reapply_shares(place));
    }

    /// Deletes the elements older than a write or deletion of the whole value. Later elements and increments
    /// survive.
    fn delete_older_elements(&mut self, ended: Vec<Box<[u8]>>) {
        if self.shape == Shape::Plain {
            self.remove();
        }
        for name in ended {
            self.delete_element(name.to_vec().into());
            self.reapply_shares(&CounterLocation::Field(name));
        }
    }

    fn delete_element(&mut self, name: Bytes<'c>) {
        let key = self.key.into();
        self.lost.push((&*name).into());
        // Deleting the last element deletes the row, so a recreated row needs its expiry set again.
        self.needs_expiry |= self.parts.expires_at.is_some();
        self.ops.push(if self.is_bag {
            Op::DeleteObject { key, body: name }
        } else if self.is_set {
            Op::ChangeSet { key, step: SetStep::Remove(vec![name]) }
        } else {
            Op::FieldDelete { key, fields: vec![name] }
        });
    }

    fn merge_elements(&mut self, elements: &'c [Element<'c>]) {
        let Some(first) = elements.first() else { return };
        let is_alike =
            |element: &Element<'_>| element.timestamp == first.timestamp && element.value.is_some();
        if self.shape == Shape::Nothing
            && !self.parts.has_elements()
            && first.timestamp > HybridTimestamp::ZERO
            && first.timestamp >= self.parts.whole
            && elements.iter().all(is_alike)
        {
            // All elements were written together, so store a single timestamp.
            self.parts.rest = first.timestamp;
            self.made = elements.iter().map(|element| &*element.name).collect();
            elements.iter().for_each(|element| self.put_element(element));
            return;
        }
        for element in elements {
            let own = self.written(&element.name);
            if element.timestamp <= own || element.timestamp < self.parts.whole {
                continue;
            }
            self.remove_plain_value();
            let place = CounterLocation::Field((&*element.name).into());
            self.parts.elements.insert((&*element.name).into(), element.timestamp);
            self.parts.discard_field_shares(&element.name, element.timestamp);
            if element.value.is_some() {
                self.put_element(element);
            } else {
                self.delete_element((&*element.name).into());
            }
            self.reapply_shares(&place);
        }
    }

    /// When an element was last written or deleted.
    fn written(&self, name: &[u8]) -> HybridTimestamp {
        self.parts.element(name, value_of(self.row.as_ref(), name).is_some())
    }

    /// Removes a string or record value, because elements that were written later replace it.
    fn remove_plain_value(&mut self) {
        if self.shape == Shape::Plain {
            self.remove();
        }
    }

    fn put_element(&mut self, element: &'c Element<'c>) {
        let (key, name) = (self.key.into(), (&*element.name).into());
        let value = element.value.as_deref().unwrap_or_default().into();
        self.ops.push(if self.is_bag {
            let (expiry, when) = (Expiry::Keep, When::Always);
            Op::Put { key, body: name, expiry, when, over_bytes_only: false }
        } else if self.is_set {
            Op::ChangeSet { key, step: SetStep::Add(vec![name]) }
        } else {
            Op::FieldPut { key, fields: vec![(name, value)], when: When::Always }
        });
        self.grow(Shape::Elements);
    }

    /// Records that the row now exists.
    fn grow(&mut self, shape: Shape) {
        self.needs_expiry |= self.shape == Shape::Nothing && self.parts.expires_at.is_some();
        self.shape = shape;
    }

    fn merge_share(&mut self, place: &CounterLocation, share: Share) {
        let written = match place {
            CounterLocation::Value | CounterLocation::Attribute(_) => HybridTimestamp::ZERO,
            CounterLocation::Field(name) => self.written(name),
        };
        if share.begun <= written.max(self.parts.whole) {
            return;
        }
        let Some(by) = self.parts.merge_share(place, share) else { return };
        if let CounterLocation::Field(name) = place {
            self.remove_plain_value();
            if value_of(self.row.as_ref(), name).is_none() && !self.made.contains(&**name) {
                self.parts.elements.entry(name.clone()).or_insert(HybridTimestamp::ZERO);
            }
        }
        self.count(place.clone(), by);
    }

    /// Reapplies a counter's shares after its location was written or deleted.
    fn reapply_shares(&mut self, place: &CounterLocation) {
        if let Some(sum) = self.parts.sum(place) {
            self.count(place.clone(), sum);
        }
    }

    fn count(&mut self, place: CounterLocation, by: i64) {
        let is_hidden = !matches!(place, CounterLocation::Field(_)) && self.parts.has_elements();
        let is_missing = matches!(place, CounterLocation::Attribute(_)) && self.shape == Shape::Nothing;
        if is_hidden || is_missing {
            return;
        }
        let key = self.key.into();
        let (op, shape) = match place {
            CounterLocation::Value => (Op::Increment { key, by }, Shape::Plain),
            CounterLocation::Attribute(attribute) => {
                (Op::Counter { key, attribute, by, initial: None, expires_at: None }, Shape::Plain)
            }
            CounterLocation::Field(name) => {
                (Op::FieldIncrement { key, field: name.into_vec().into(), by }, Shape::Elements)
            }
        };
        self.ops.push(op);
        self.grow(shape);
    }
}
