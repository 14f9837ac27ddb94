//! The records that a search has found so far.

use mnemon_store::Row;
use mnemon_term::RecordRef;

use super::LocalTable;
use crate::error::TableError;
use crate::object::{Object, push_objects};
use crate::search_limit;

/// Which of the matching records a search returns.
#[derive(Clone, Copy, Default)]
pub(crate) struct Output<'o> {
    pub(crate) limit: Option<usize>,
    pub(crate) reverse: bool,
    /// The positions of the attributes that may be left out.
    pub(crate) unused: &'o [u16],
}

pub(super) struct Found<'o> {
    objects: Vec<Object>,
    output: Output<'o>,
    bytes: usize,
    max_bytes: usize,
}

impl<'o> Found<'o> {
    pub(super) fn new(table: &LocalTable, output: Output<'o>) -> Self {
        // The records of an in-memory table are shared, so they need neither a limit nor trimming.
        let (max_bytes, unused) = if table.copy().is_disc_only() {
            (search_limit::max_bytes(), output.unused)
        } else {
            (usize::MAX, &[][..])
        };
        Self { objects: Vec::new(), output: Output { unused, ..output }, bytes: 0, max_bytes }
    }

    /// Adds the wanted records of a row, and returns whether there were any.
    #[inline]
    pub(super) fn add(&mut self, row: &Row, is_wanted: impl FnMut(RecordRef<'_>, u64) -> bool) -> bool {
        let known = self.objects.len();
        push_objects(row, &mut self.objects, is_wanted);
        self.objects.truncate(self.output.limit.unwrap_or(usize::MAX));
        for object in self.objects.iter_mut().skip(known) {
            if !self.output.unused.is_empty() {
                *object = object.clone().without(self.output.unused);
            }
            self.bytes += object.bytes();
        }
        self.objects.len() > known
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.bytes > self.max_bytes || self.output.limit.is_some_and(|limit| self.objects.len() >= limit)
    }

    pub(super) fn finish(self) -> Result<Vec<Object>, TableError> {
        if self.bytes > self.max_bytes {
            Err(TableError::SearchTooLarge(self.max_bytes))
        } else {
            Ok(self.objects)
        }
    }
}
