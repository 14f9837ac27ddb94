//! Chooses between a complete file and a patch for each table of a checkpoint, so that all files fit on the disk.
//!
//! If a generous estimate fits, all files are complete. Otherwise a dry run measures them.
//!
//! Invariants: no file is started unless it is expected to fit. If it does not, because the free space has shrunk or
//! is unknown, writing stops before the file system is full.

use std::sync::Arc;

use mnemon_disc::{Disc, DryRun, Headroom};

use super::patch::{self, TableFiles};
use super::writing::Writer;
use crate::error::StoreError;
use crate::schema_job::SchemaJob;

/// An allowance for the header and the trailer of a file.
const FILE_OVERHEAD_BYTES: u64 = 4 << 10;

/// A table that has changed since its files were written, or whose patch could be merged.
pub(crate) struct UnsavedTable<'w> {
    pub(crate) writer: Writer<'w>,
    pub(crate) known: Option<TableFiles>,
    /// Whether `known` contains all commits.
    pub(crate) is_current: bool,
    /// The metadata for the file's header.
    pub(crate) meta: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Complete,
    /// The table keeps its complete file, and gets a new patch unless it is current.
    Patch,
}

/// The form of each table, or `None` if it does not fit.
pub(crate) struct Plan {
    forms: Vec<Option<Form>>,
    disc: Arc<dyn Disc>,
}

impl UnsavedTable<'_> {
    /// Returns `None` if the form cannot express the table's changes.
    fn write(
        &self,
        form: Form,
        disc: &Arc<dyn Disc>,
        job: &SchemaJob,
    ) -> Result<Option<TableFiles>, StoreError> {
        let writer = Writer { disc, ..self.writer };
        match (form, self.known) {
            (Form::Complete, _) => writer.write(self.meta.clone(), job).map(Some),
            (Form::Patch, Some(known)) if !self.is_current => patch::write(&writer, known, self.meta.clone()),
            (Form::Patch, known) => Ok(known),
        }
    }

    /// The space that a form needs, or `None` if it is impossible or needs more than `max_bytes`.
    fn measure(&self, form: Form, max_bytes: u64, job: &SchemaJob) -> Result<Option<u64>, StoreError> {
        if form == Form::Patch && self.is_current {
            return Ok(Some(0));
        }
        match self.write(form, &(DryRun::new(self.writer.disc.clone(), max_bytes) as Arc<dyn Disc>), job) {
            Err(StoreError::DiscFull(_)) => Ok(None),
            files => Ok(files?.map(|files| files.newest().bytes)),
        }
    }

    /// Rows are almost always larger in memory than in a file.
    fn generous_estimate(&self) -> u64 {
        (self.writer.copy.recent_memory() + self.meta.len()) as u64 + FILE_OVERHEAD_BYTES
    }
}

impl Plan {
    /// A plan with as many complete files as fit on `disc`.
    ///
    /// # Errors
    /// `SnapshotExpired`, `Cancelled`.
    pub(crate) fn new(
        tables: &[UnsavedTable<'_>],
        disc: &Arc<dyn Disc>,
        job: &SchemaJob,
    ) -> Result<Self, StoreError> {
        let disc: Arc<dyn Disc> = Headroom::new(disc.clone());
        let free = disc.free_bytes().unwrap_or(u64::MAX);
        let all_complete = Self { forms: vec![Some(Form::Complete); tables.len()], disc };
        if tables.iter().map(UnsavedTable::generous_estimate).sum::<u64>() <= free {
            return Ok(all_complete);
        }
        job.enter("measuring the space needed on disk", 0);
        let complete = measure_complete(tables, free, job)?;
        if complete.iter().copied().sum::<Option<u64>>().is_some_and(|bytes| bytes <= free) {
            return Ok(all_complete);
        }
        let smallest = measure_smallest(tables, &complete, free, job)?;
        Ok(Self { forms: choose(&smallest, &complete, free), ..all_complete })
    }

    /// A plan with the smaller form of each table, for a disk that has less space than it reports.
    ///
    /// # Errors
    /// Same as [`Plan::new`].
    pub(crate) fn smallest(
        tables: &[UnsavedTable<'_>],
        disc: &Arc<dyn Disc>,
        job: &SchemaJob,
    ) -> Result<Self, StoreError> {
        let disc: Arc<dyn Disc> = Headroom::new(disc.clone());
        let free = disc.free_bytes().unwrap_or(u64::MAX);
        let smallest = measure_smallest(tables, &measure_complete(tables, free, job)?, free, job)?;
        Ok(Self { forms: choose(&smallest, &[], free), disc })
    }

    /// Whether all tables are expected to fit.
    pub(crate) fn fits(&self) -> bool {
        self.forms.iter().all(Option::is_some)
    }

    /// Whether the table at this position is expected to fit.
    pub(crate) fn includes(&self, position: usize) -> bool {
        self.forms[position].is_some()
    }

    /// Writes the table at this position in the plan. A patch replaces a complete file that does not fit after all.
    ///
    /// # Errors
    /// `Disc`, `DiscFull`, `SnapshotExpired`, `Cancelled`.
    pub(crate) fn write(
        &self,
        position: usize,
        table: &UnsavedTable<'_>,
        job: &SchemaJob,
    ) -> Result<TableFiles, StoreError> {
        let Some(form) = self.forms[position] else { return Err(self.lack_of_space()) };
        match table.write(form, &self.disc, job) {
            Err(full @ StoreError::DiscFull(_)) if form == Form::Complete => {
                table.write(Form::Patch, &self.disc, job)?.ok_or(full)
            }
            written => written?.ok_or_else(|| self.lack_of_space()),
        }
    }

    pub(crate) fn lack_of_space(&self) -> StoreError {
        let free = self.disc.free_bytes().unwrap_or(0);
        StoreError::DiscFull(format!("a checkpoint needs more than the {free} bytes that are available"))
    }
}

fn measure_complete(
    tables: &[UnsavedTable<'_>],
    free: u64,
    job: &SchemaJob,
) -> Result<Vec<Option<u64>>, StoreError> {
    tables.iter().map(|table| table.measure(Form::Complete, free, job)).collect()
}

/// The size and the form of each table's smaller file, given the sizes of the `complete` ones.
fn measure_smallest(
    tables: &[UnsavedTable<'_>],
    complete: &[Option<u64>],
    free: u64,
    job: &SchemaJob,
) -> Result<Vec<Option<(u64, Form)>>, StoreError> {
    let smallest = |(table, complete): (&UnsavedTable<'_>, &Option<u64>)| {
        let patch = table.measure(Form::Patch, complete.unwrap_or(free), job)?;
        Ok(patch.map(|bytes| (bytes, Form::Patch)).or(complete.map(|bytes| (bytes, Form::Complete))))
    };
    tables.iter().zip(complete).map(smallest).collect()
}

/// Fits in as many tables as possible, and then spends the remaining space on complete files.
fn choose(smallest: &[Option<(u64, Form)>], complete: &[Option<u64>], mut free: u64) -> Vec<Option<Form>> {
    let mut by_size =
        Vec::from_iter(smallest.iter().enumerate().filter_map(|(position, of)| Some((position, (*of)?))));
    by_size.sort_by_key(|(_, (bytes, _))| *bytes);
    let mut take = |bytes: u64| free.checked_sub(bytes).map(|left| free = left).is_some();
    by_size.retain(|(_, (bytes, _))| take(*bytes));
    let mut forms = vec![None; smallest.len()];
    for (position, (bytes, form)) in by_size {
        let complete = complete.get(position).copied().flatten();
        let can_be_complete = complete.is_some_and(|complete| take(complete.saturating_sub(bytes)));
        forms[position] = Some(if can_be_complete { Form::Complete } else { form });
    }
    forms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_file_does_not_take_the_space_of_another_tables_patch() {
        let (patch, whole) = (Some(Form::Patch), Some(Form::Complete));
        let smallest = [Some((10, Form::Patch)), Some((30, Form::Patch)), None];
        let forms = |free| choose(&smallest, &[Some(90), None, None], free);
        assert_eq!(forms(39), [patch, None, None]);
        assert_eq!(forms(100), [patch, patch, None]);
        assert_eq!(forms(120), [whole, patch, None]);
    }
}
