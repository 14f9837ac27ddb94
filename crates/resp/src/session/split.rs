//! Combines the replies to a command that was split over partitions or groups.
//!
//! Each part is a separate commit. A write that fails therefore waits for all of its parts, and returns `OUTCOMEUNKNOWN` unless none of them
//! was applied.

use tokio::task::JoinHandle;

use super::PendingReply;
use crate::answer::Answer;
use crate::failure::Failure;
use crate::operator::decoded;
use crate::protocol::Reply;

/// How the replies of the parts are combined.
pub(crate) enum ReplyMerge {
    /// Add up the integer replies.
    Sum,
    /// Reply with `OK` if all parts succeed.
    AllOk,
    /// Concatenate the array replies.
    Elements,
    /// Merge the array replies in the order of the command's keys. Holds the positions of each part's keys.
    Places(Vec<Vec<usize>>),
}

/// Runs the parts of a read concurrently. Returns the first error, if any.
pub(super) fn join_reads(parts: Vec<PendingReply>, joined: ReplyMerge) -> PendingReply {
    Box::pin(async move {
        let mut answers = Vec::with_capacity(parts.len());
        for task in spawn_all(parts) {
            let Ok(answer) = task.await else { return Answer::error("ERR the node is shutting down") };
            if answer.is_error() {
                return answer;
            }
            answers.push(answer);
        }
        combine(answers, &joined)
    })
}

/// Runs the parts of a write concurrently. Returns a part's own error only if no part was applied.
pub(crate) fn join_writes(parts: Vec<PendingReply>, joined: ReplyMerge) -> PendingReply {
    Box::pin(async move {
        let mut answers = Vec::with_capacity(parts.len());
        for task in spawn_all(parts) {
            let stopped = |_| {
                Answer::failed(
                    Failure::Unknown,
                    "OUTCOMEUNKNOWN the node is shutting down; \
                     check whether the command was applied before retrying",
                )
            };
            answers.push(task.await.unwrap_or_else(stopped));
        }
        if let Some(unknown) = answers.iter().find(|answer| answer.is_outcome_unknown()) {
            return unknown.clone();
        }
        match answers.iter().find(|answer| answer.is_error()) {
            None => combine(answers, &joined),
            Some(error) if answers.iter().all(Answer::is_error) => error.clone(),
            Some(error) => partly_applied(error),
        }
    })
}

fn spawn_all(parts: Vec<PendingReply>) -> Vec<JoinHandle<Answer>> {
    parts.into_iter().map(tokio::spawn).collect()
}

fn partly_applied(error: &Answer) -> Answer {
    let cause = if let Reply::Error(text) = decoded(error) { text } else { "".into() };
    let text = format!(
        "OUTCOMEUNKNOWN the command was applied only in part: it succeeded on some partitions or \
         databases, but failed on another with: {cause}"
    );
    Answer::failed(Failure::Unknown, text)
}

fn combine(answers: Vec<Answer>, joined: &ReplyMerge) -> Answer {
    let (mut sum, mut elements, mut placed) = (0, Vec::new(), Vec::new());
    for (part, answer) in answers.into_iter().enumerate() {
        match (decoded(&answer), joined) {
            (Reply::Int(count), ReplyMerge::Sum) => sum += count,
            (Reply::Array(values), ReplyMerge::Elements) => elements.extend(values),
            (Reply::Array(values), ReplyMerge::Places(places)) => {
                placed.extend(places[part].iter().copied().zip(values));
            }
            (_, ReplyMerge::AllOk) => {}
            _ => return answer,
        }
    }
    match joined {
        ReplyMerge::Sum => Answer::Int(sum),
        ReplyMerge::AllOk => Answer::OK,
        ReplyMerge::Elements => Reply::Array(elements).into(),
        ReplyMerge::Places(_) => {
            placed.sort_unstable_by_key(|(place, _)| *place);
            Reply::Array(placed.into_iter().map(|(_, value)| value).collect()).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Rejection;

    async fn write(parts: [&Answer; 2]) -> Answer {
        let part = |answer: &Answer| Box::pin(std::future::ready(answer.clone())) as PendingReply;
        join_writes(parts.into_iter().map(part).collect(), ReplyMerge::Sum).await
    }

    #[tokio::test]
    async fn a_split_write_is_rejected_only_if_every_part_is() {
        let rejected = Answer::failed(Failure::Rejected(Rejection::NoQuorum), "NOQUORUM n2 is down");
        let unknown = Answer::failed(Failure::Unknown, "OUTCOMEUNKNOWN the connection was lost");
        let applied = Answer::ONE;
        assert!(matches!(write([&applied, &applied]).await, Answer::Int(2)));
        assert_eq!(write([&rejected, &rejected]).await.rejection(), Some(Rejection::NoQuorum));
        for parts in [[&applied, &rejected], [&rejected, &applied], [&rejected, &unknown]] {
            assert!(write(parts).await.is_outcome_unknown(), "{parts:?}");
        }
    }
}
