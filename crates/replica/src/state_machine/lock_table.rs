//! Counts the claims on each row and table, to find conflicts in logarithmic time.

use std::collections::BTreeMap;

use mnemon_store::TableId;
use mnemon_store::two_phase::{Claim, Claims};

/// A multiset of claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LockTable(BTreeMap<TableId, TableLocks>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TableLocks {
    /// All claims on the table and its rows.
    total: Counts,
    whole_table: Counts,
    rows: BTreeMap<Vec<u8>, Counts>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    shared: i32,
    exclusive: i32,
    /// The shared claims that are on index values.
    values: i32,
}

impl Counts {
    /// Returns whether no claim is left.
    fn add(&mut self, claim: &Claim, amount: i32) -> bool {
        *if claim.is_exclusive { &mut self.exclusive } else { &mut self.shared } += amount;
        self.values += if claim.is_value { amount } else { 0 };
        *self == Self::default()
    }

    fn excludes(self, claim: &Claim) -> bool {
        self.exclusive > 0 || claim.is_exclusive && self.shared > 0 || claim.is_value && self.values > 0
    }
}

impl LockTable {
    pub(super) fn insert(&mut self, claims: &Claims) {
        claims.iter().for_each(|claim| self.add(claim, 1));
    }

    pub(super) fn remove(&mut self, claims: &Claims) {
        claims.iter().for_each(|claim| self.add(claim, -1));
    }

    fn add(&mut self, claim: &Claim, amount: i32) {
        let table = self.0.entry(claim.table).or_default();
        match claim.key() {
            Some(key) if table.rows.entry(key.to_vec()).or_default().add(claim, amount) => {
                _ = table.rows.remove(key)
            }
            Some(_) => {}
            None => _ = table.whole_table.add(claim, amount),
        }
        if table.total.add(claim, amount) {
            self.0.remove(&claim.table);
        }
    }

    /// The first of `claims` that conflicts with a claim in this table.
    pub(super) fn conflict<'c>(&self, claims: &'c Claims) -> Option<&'c Claim> {
        claims.iter().find(|claim| {
            self.0.get(&claim.table).is_some_and(|table| match claim.key() {
                Some(key) => {
                    table.whole_table.excludes(claim)
                        || table.rows.get(key).is_some_and(|row| row.excludes(claim))
                }
                None => table.total.excludes(claim),
            })
        })
    }
}
