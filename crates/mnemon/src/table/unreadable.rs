//! Records that are no values of the table's Rust type.

use mnemon_table::TableError as Error;
use mnemon_term::Term;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::budget;

/// Most records that are listed.
const LISTED_MAX: usize = 1_000;

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// The keys of records that are no `T`, each with what is wrong; at most 1,000. Reads of several records leave them out and
    /// say so in the log. They come from before the type was known to the table: from Redis clients, or from another program.
    /// Write them anew or delete them by their keys. O(n).
    ///
    /// # Errors
    /// As of [`snapshot`](Self::snapshot).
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
