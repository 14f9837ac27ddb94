//! Deprecated names, kept for compatibility.

use crate::{BackupDirectory, BackupPaths, BackupStatistics, Backups};

/// The old name of [`BackupDirectory`].
#[deprecated(note = "renamed to `BackupDirectory`")]
pub type Shelf = BackupDirectory;

/// The old name of [`BackupStatistics`].
#[deprecated(note = "renamed to `BackupStatistics`")]
pub type Figures = BackupStatistics;

/// The old name of [`BackupPaths`].
#[deprecated(note = "renamed to `BackupPaths`")]
pub type Places = BackupPaths;

impl Backups {
    /// The old name of [`statistics`](Self::statistics).
    #[deprecated(note = "renamed to `statistics`")]
    #[must_use]
    pub fn figures(&self) -> BackupStatistics {
        self.statistics()
    }
}

#[cfg(test)]
mod tests {
    #![expect(deprecated, reason = "that they still work is what is tested")]

    use super::{Figures, Places, Shelf};
    use crate::{BackupDirectory, BackupPaths, BackupStatistics, Backups};

    #[test]
    fn deprecated_names_alias_the_new_ones() {
        let _: fn(Shelf) -> BackupDirectory = |same| same;
        let _: fn(Places) -> BackupPaths = |same| same;
        let _: fn(&Backups) -> Figures = Backups::figures;
        let _: fn(&Backups) -> BackupStatistics = Backups::statistics;
    }
}
