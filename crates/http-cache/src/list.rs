//! Fetching a list of URLs: concurrency and the order of the results.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use reqwest::header::HeaderMap;
use tokio::task::consume_budget;
use tokio::time::Instant;

use crate::answer::Answer;
use crate::cache::HttpCache;
use crate::error::FetchError;
use crate::origin::Deadline;

/// How a list is fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strategy {
    /// Sequentially.
    OneByOne,
    /// All at once. The cache's deadline applies to the list as a whole.
    Together,
    /// At most this many at a time. Results are returned in list order.
    InOrder(usize),
    /// At most this many at a time. Results are returned in completion order.
    AsTheyCome(usize),
}

impl Strategy {
    fn max_concurrent(self) -> usize {
        match self {
            Self::OneByOne => 1,
            Self::Together => usize::MAX,
            Self::InOrder(count) | Self::AsTheyCome(count) => count.max(1),
        }
    }
}

/// The result for one URL of a list.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The URL as given.
    pub url: String,
    /// The response or the error.
    pub answer: Result<Answer, FetchError>,
    /// The time from the start of this request to its completion.
    pub took: Duration,
}

/// A request in flight, which yields its index in the list and its result.
type PendingFetch = Pin<Box<dyn Future<Output = (usize, Fetched)> + Send>>;

/// The results for a list, one per URL. If this is dropped, the requests in flight continue and their
/// responses are cached.
pub struct Answers {
    cache: HttpCache,
    strategy: Strategy,
    /// The deadline for the whole list, if any.
    until: Option<Deadline>,
    waiting: VecDeque<(usize, String)>,
    /// The requests in flight. They are polled here instead of being spawned, because each request to an
    /// origin already runs in a separate task.
    asked: FuturesUnordered<PendingFetch>,
    /// Completed results in delivery order. `None` is a pending result that later ones must wait for.
    ready: VecDeque<Option<Fetched>>,
    /// The number of results delivered so far.
    next: usize,
    count: usize,
}

impl HttpCache {
    /// Fetches a list of URLs. Use [`Answers::next`] to receive the results one at a time, or
    /// [`Answers::all`] to collect them.
    ///
    /// ```no_run
    /// # async fn example(cache: mnemon_http_cache::HttpCache) {
    /// use mnemon_http_cache::Strategy;
    ///
    /// let mut answers = cache.get_all(["https://a.example/1", "https://a.example/2"], Strategy::AsTheyCome(8));
    /// while let Some(fetched) = answers.next().await {
    ///     match fetched.answer {
    ///         Ok(answer) => println!("{}: {} bytes, {} left", fetched.url, answer.body().len(), answers.left()),
    ///         Err(failed) => println!("{failed}"),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn get_all(&self, urls: impl IntoIterator<Item = impl Into<String>>, strategy: Strategy) -> Answers {
        let waiting: VecDeque<(usize, String)> = urls.into_iter().map(Into::into).enumerate().collect();
        let within = self.0.limits.within;
        let until =
            (strategy == Strategy::Together).then(|| Deadline { at: Instant::now() + within, within });
        let count = waiting.len();
        let (asked, ready) = (FuturesUnordered::new(), VecDeque::new());
        Answers { cache: self.clone(), strategy, until, waiting, asked, ready, next: 0, count }
    }
}

impl Answers {
    /// The number of results not yet returned.
    #[must_use]
    pub fn left(&self) -> usize {
        self.count - self.next
    }

    /// Returns the next result with its URL, or `None` at the end of the list.
    pub async fn next(&mut self) -> Option<Fetched> {
        loop {
            if let Some(ready @ Some(_)) = self.ready.front_mut().map(Option::take) {
                self.ready.pop_front();
                self.next += 1;
                return ready;
            }
            // Buffered results count against the limit, so they cannot pile up behind a slow request.
            while self.count - self.waiting.len() - self.next < self.strategy.max_concurrent() {
                // Yield to the scheduler periodically. Otherwise a fully cached list would starve other
                // tasks.
                consume_budget().await;
                let Some((place, url)) = self.waiting.pop_front() else { break };
                let mut asked = self.ask(place, url);
                // A cache hit completes on the first poll and needs no separate waker.
                match poll_fn(|context| Poll::Ready(asked.as_mut().poll(context))).await {
                    Poll::Ready((place, fetched)) => self.put(place, fetched),
                    Poll::Pending => self.asked.push(asked),
                }
            }
            if self.ready.front().is_none_or(Option::is_none) {
                let (place, fetched) = self.asked.next().await?;
                self.put(place, fetched);
            }
        }
    }

    fn ask(&self, place: usize, url: String) -> PendingFetch {
        let (cache, until) = (self.cache.clone(), self.until);
        Box::pin(async move {
            let (began, within) = (Instant::now(), cache.0.limits.within);
            let until = until.unwrap_or(Deadline { at: began + within, within });
            let answer = cache.get_until(&url, &HeaderMap::new(), until).await;
            (place, Fetched { url, answer, took: began.elapsed() })
        })
    }

    /// Buffers a result until it is delivered.
    fn put(&mut self, place: usize, fetched: Fetched) {
        let place = if matches!(self.strategy, Strategy::AsTheyCome(_)) {
            self.ready.len()
        } else {
            place - self.next
        };
        if self.ready.len() <= place {
            self.ready.resize_with(place + 1, || None);
        }
        self.ready[place] = Some(fetched);
    }

    /// Collects all remaining results.
    pub async fn all(mut self) -> Vec<Fetched> {
        let mut all = Vec::with_capacity(self.left());
        while let Some(answer) = self.next().await {
            all.push(answer);
        }
        all
    }

    /// The time limit for the whole list, if it has a single deadline.
    #[must_use]
    pub fn within(&self) -> Option<Duration> {
        self.until.map(|until| until.within)
    }
}
