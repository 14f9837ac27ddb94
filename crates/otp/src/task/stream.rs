//! Maps a function over many items with bounded concurrency.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;

use super::Task;
use crate::context::Me;
use crate::error::{Error, Result};
use crate::timer::deadline_after;

/// Options for a stream of tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamOptions {
    /// The maximum number of items that are running, or finished but not yet consumed. At least one.
    /// Default 8.
    pub max_concurrency: usize,
    /// Whether values are returned in item order (the default) or in completion order.
    pub ordered: bool,
    /// The timeout per item, after which its task is killed and yields [`Error::Timeout`]. Default five
    /// seconds.
    pub limit: Duration,
}

impl Default for StreamOptions {
    fn default() -> Self {
        Self { max_concurrency: 8, ordered: true, limit: Duration::from_secs(5) }
    }
}

/// A stream of task results. Returned by [`Task::stream`].
pub struct TaskStream<I, F, T> {
    me: Me,
    items: I,
    work: F,
    options: StreamOptions,
    running: VecDeque<(Task<T>, Instant)>,
    /// The error from spawning the last item's task, returned after the results of the earlier items.
    refused: Option<Error>,
}

impl<T: Send + 'static> Task<T> {
    /// Runs `work` on each item in a task [`isolated`](Task::isolated) from `me`, with the concurrency set in
    /// `options`, like OTP's `async_stream`. The stream is lazy: items are started only as values are
    /// consumed.
    ///
    /// ```
    /// use mnemon_otp::{Context, ExitReason, StreamOptions, System, Task};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let system = System::new()?;
    /// let pid = system.spawn(async |me: Context| {
    ///     let mut squares = Task::stream(&me, 1..=3, |n| async move { n * n }, StreamOptions::default());
    ///     let mut sum = 0;
    ///     while let Some(square) = squares.next().await {
    ///         sum += square?;
    ///     }
    ///     assert_eq!(sum, 14);
    ///     Ok::<_, mnemon_otp::Error>(())
    /// })?;
    /// assert_eq!(system.watch(pid).await, ExitReason::Normal);
    /// # Ok(())
    /// # }
    /// ```
    pub fn stream<I, F, Fut>(
        me: &Me,
        items: I,
        work: F,
        options: StreamOptions,
    ) -> TaskStream<I::IntoIter, F, T>
    where
        I: IntoIterator,
        F: FnMut(I::Item) -> Fut,
        Fut: Future<Output = T> + Send + 'static,
    {
        let (items, running) = (items.into_iter(), VecDeque::new());
        TaskStream { me: me.clone(), items, work, options, running, refused: None }
    }
}

impl<I, F, Fut, T> TaskStream<I, F, T>
where
    I: Iterator,
    F: FnMut(I::Item) -> Fut,
    Fut: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    /// Returns the next result, or `None` at the end of the stream. O(concurrent items).
    pub async fn next(&mut self) -> Option<Result<T>> {
        while self.refused.is_none() && self.running.len() < self.options.max_concurrency.max(1) {
            let Some(item) = self.items.next() else { break };
            match Task::isolated(&self.me, (self.work)(item)) {
                Ok(task) => self.running.push_back((task, deadline_after(self.options.limit))),
                Err(error) => self.refused = Some(error),
            }
        }
        let Some((_, first_limit)) = self.running.front() else { return self.refused.take().map(Err) };
        let first_limit = *first_limit;
        let looked_at = if self.options.ordered { 1 } else { self.running.len() };
        let running = &mut self.running;
        let any = poll_fn(|cx| {
            for (at, (task, _)) in running.iter_mut().enumerate().take(looked_at) {
                if let Poll::Ready(value) = task.poll_value(cx) {
                    return Poll::Ready((at, value));
                }
            }
            Poll::Pending
        });
        // All items have the same timeout, so the oldest expires first.
        match tokio::time::timeout_at(first_limit, any).await {
            Ok((at, value)) => {
                self.running.remove(at);
                Some(value)
            }
            Err(_) => {
                if let Some((task, _)) = self.running.pop_front() {
                    task.kill();
                }
                Some(Err(Error::Timeout(self.options.limit)))
            }
        }
    }

    /// Collects all remaining values.
    ///
    /// # Errors
    /// Returns the first error and kills the tasks that are still running.
    pub async fn collect(mut self) -> Result<Vec<T>> {
        let mut values = Vec::new();
        while let Some(value) = self.next().await {
            values.push(value?);
        }
        Ok(values)
    }
}

impl<I, F, T> Drop for TaskStream<I, F, T> {
    fn drop(&mut self) {
        for (task, _) in &self.running {
            self.me.system().exit(task.process.pid, crate::reason::ExitReason::Kill);
        }
    }
}
