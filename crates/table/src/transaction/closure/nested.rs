//! Nested transactions, or savepoints.
//!
//! A rollback undoes every write since its savepoint began. Invariant: if that includes a write from outside the
//! savepoint, as under `join!`, the transaction does not commit. The savepoint's own writes are those that happen while
//! its future is being polled, through whichever handle.

use std::future::poll_fn;
use std::pin::pin;
use std::thread::{self, ThreadId};

use super::{Shared, Transaction};
use crate::error::TableError;

/// The savepoints of an attempt whose futures are still running.
#[derive(Default)]
pub(super) struct Scopes {
    open: Vec<Scope>,
    next_id: u32,
    /// Whether a rollback has undone too much or too little.
    pub(super) has_bad_rollback: bool,
}

struct Scope {
    id: u32,
    polled_by: Option<ThreadId>,
    is_overlapped: bool,
}

impl Scopes {
    /// Records a write, or the start or end of a savepoint.
    #[inline]
    pub(super) fn record_change(&mut self) {
        for scope in &mut self.open {
            scope.is_overlapped |= scope.polled_by != Some(thread::current().id());
        }
    }
}

impl Transaction {
    /// Runs a nested transaction. If it fails, its writes are rolled back, its reads stay in the read set, and the outer
    /// transaction can continue.
    ///
    /// # Errors
    /// Any error returned by `body`.
    pub async fn nested<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: FnOnce(Self) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<TableError>,
    {
        let mut guard = Guard::begin(&self.0)?;
        let mut work = pin!(body(self.clone()));
        // If this future is dropped, the savepoints inside `work` end as a part of this one.
        let _resume = Resume(&self.0, guard.id);
        let (shared, id) = (guard.shared, guard.id);
        let answer = poll_fn(|context| {
            set_polled(shared, id, true);
            let polled = work.as_mut().poll(context);
            set_polled(shared, id, false);
            polled
        })
        .await;
        guard.rolls_back = answer.is_err();
        answer
    }
}

fn set_polled(shared: &Shared, id: u32, is_polled: bool) {
    if let Some(scope) = shared.state.lock().scopes.open.iter_mut().rfind(|scope| scope.id == id) {
        scope.polled_by = is_polled.then(|| thread::current().id());
    }
}

/// Marks a savepoint as being polled when it is dropped.
struct Resume<'t>(&'t Shared, u32);

impl Drop for Resume<'_> {
    fn drop(&mut self) {
        set_polled(self.0, self.1, true);
    }
}

/// Ends a savepoint, and rolls it back if its future is dropped.
struct Guard<'t> {
    shared: &'t Shared,
    id: u32,
    depth: usize,
    rolls_back: bool,
}

impl<'t> Guard<'t> {
    fn begin(shared: &'t Shared) -> Result<Self, TableError> {
        let mut state = shared.state.lock();
        if state.has_ended {
            return Err(TableError::NoTransaction);
        }
        let (id, scopes) = (state.scopes.next_id, &mut state.scopes);
        scopes.record_change();
        scopes.open.push(Scope { id, polled_by: None, is_overlapped: false });
        scopes.next_id = id.wrapping_add(1);
        Ok(Self { shared, id, depth: state.attempt.savepoint(), rolls_back: true })
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        let is_overlapped =
            state.scopes.open.extract_if(.., |scope| scope.id == self.id).any(|own| own.is_overlapped);
        state.scopes.has_bad_rollback |= self.rolls_back && is_overlapped;
        state.scopes.record_change();
        state.attempt.leave(self.depth, self.rolls_back);
    }
}
