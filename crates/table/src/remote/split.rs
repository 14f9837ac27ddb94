//! Writes that are split over partitions.
//!
//! Each part is a separate commit. A write that fails therefore waits for all of its parts, and returns `OutcomeUnknown` unless none of them
//! was applied.

use mnemon_store::StoreError;

use super::Reply;
use crate::error::TableError;
use crate::partitioned::Answering;

/// Runs the parts of a write concurrently and returns the sum of their counts.
///
/// # Errors
/// A part's own error if no part was applied, otherwise `OutcomeUnknown`.
pub(crate) async fn join_writes(parts: Vec<Answering<Reply>>) -> Result<i64, TableError> {
    let tasks: Vec<_> = parts.into_iter().map(tokio::spawn).collect();
    let (mut sum, mut is_any_applied, mut failure) = (0, false, None);
    for task in tasks {
        let stopped =
            |cause: tokio::task::JoinError| Err(StoreError::OutcomeUnknown(cause.to_string()).into());
        match task.await.unwrap_or_else(stopped).and_then(Reply::count) {
            Ok(count) => (sum, is_any_applied) = (sum + count, true),
            Err(unknown @ TableError::OutcomeUnknown(_)) => failure = Some(unknown),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    match failure {
        None => Ok(sum),
        Some(error) if !is_any_applied || matches!(error, TableError::OutcomeUnknown(_)) => Err(error),
        Some(error) => {
            let cause = format!("the write succeeded in some partitions, but failed in another: {error}");
            Err(StoreError::OutcomeUnknown(cause).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn write(parts: [Result<i64, StoreError>; 2]) -> Result<i64, TableError> {
        let part = |result: Result<i64, StoreError>| {
            Box::pin(std::future::ready(result.map(Reply::Count).map_err(TableError::from)))
                as Answering<Reply>
        };
        join_writes(parts.into_iter().map(part).collect()).await
    }

    #[tokio::test]
    async fn a_split_write_is_rejected_only_if_every_part_is() {
        let rejected = || Err(StoreError::NoQuorum("n2 is down".to_owned()));
        let unknown = Err(StoreError::OutcomeUnknown("the connection was lost".to_owned()));
        assert_eq!(write([Ok(1), Ok(2)]).await, Ok(3));
        assert!(matches!(write([rejected(), rejected()]).await, Err(TableError::NoQuorum(_))));
        for parts in [[Ok(1), rejected()], [rejected(), Ok(1)], [rejected(), unknown]] {
            assert!(matches!(write(parts).await, Err(TableError::OutcomeUnknown(_))));
        }
    }
}
