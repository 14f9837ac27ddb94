//! Skips or lists the records that cannot be decoded as the table's Rust type.

use mnemon_table::TableError as Error;
use mnemon_term::Term;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::budget;

/// Maximum number of records listed.
const LISTED_MAX: usize = 1_000;

impl<T> Table<T> {
    /// Returns a handle whose searches leave out the records that are not a `T`, such as those with a variant that a newer
    /// program has added. They are logged, and do not count towards a limit. Reads by key and joins still fail.
    #[must_use]
    pub fn skip_unreadable(&self) -> Self {
        Self { skips_unreadable: true, ..self.clone() }
    }
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Returns the key and error of up to 1,000 records that cannot be decoded as `T`. They were written by a newer
    /// program, or before the table knew its Rust type. Delete them by key. O(n).
    ///
    /// # Errors
    /// Same as [`snapshot`](Self::snapshot).
    pub async fn unreadable(&self) -> Result<Vec<(Term, Error)>, Error> {
        budget::consume().await;
        let found = self.table.fold_objects(Vec::new(), |mut found, object| {
            if found.len() < LISTED_MAX
                && let Err(error) = self.value(object.version(), object.record())
            {
                let key = object.record().key().and_then(|key| key.to_term().ok());
                found.push((key.unwrap_or_else(Term::nil), error));
            }
            found
        });
        found.await
    }
}
