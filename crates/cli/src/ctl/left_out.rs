//! Counts the items that an import skipped. Each reason is reported when it first occurs, and with its total
//! at the end.

use std::collections::BTreeMap;

use crate::output::{note, printable};

/// For each reason, the count and the first affected item.
#[derive(Default)]
pub(super) struct SkippedItems(BTreeMap<String, (u64, Option<String>)>);

impl SkippedItems {
    /// Records a skipped item. `about` identifies the item if the reason does not.
    pub(super) fn add(&mut self, reason: String, about: Option<&str>) {
        if !self.0.contains_key(&reason) {
            let about = about.map(|about| format!("{about}: ")).unwrap_or_default();
            note(&format!("left out: {about}{}", printable(&reason)));
        }
        self.0.entry(reason).or_insert_with(|| (0, about.map(str::to_owned))).0 += 1;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Formats one summary line per reason.
    pub(super) fn lines(&self) -> String {
        let line = |(reason, (count, first)): (&String, &(u64, Option<String>))| {
            let first = first.as_ref().map(|first| format!(" (first affected: {first})")).unwrap_or_default();
            format!("\n  {count}: {}{first}", printable(reason))
        };
        self.0.iter().map(line).collect()
    }
}
