//! Request coalescing (single flight): one request per URL at a time, shared by all callers.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use crate::answer::Answer;
use crate::error::FetchError;

type Outcome = Result<Answer, FetchError>;

/// The requests in flight, by URL.
#[derive(Clone, Default)]
pub(crate) struct Flights(Arc<Mutex<HashMap<String, watch::Receiver<Option<Outcome>>>>>);

impl Flights {
    /// Returns the result of the request in flight for a URL, starting one with `load` if there is none. The
    /// request continues if its callers cancel.
    pub(crate) async fn join<F>(&self, url: &str, load: impl FnOnce() -> F) -> Outcome
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let mut outcome = self.begin(url, load);
        match outcome.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().unwrap_or(Err(FetchError::Stopped)),
            Err(_) => Err(FetchError::Stopped),
        }
    }

    /// Waits for the requests that are currently in flight.
    pub(crate) async fn finish(&self) {
        let under_way: Vec<_> =
            self.0.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        for mut outcome in under_way {
            drop(outcome.wait_for(Option::is_some).await);
        }
    }

    /// Starts a request unless one is already in flight.
    pub(crate) fn begin<F>(&self, url: &str, load: impl FnOnce() -> F) -> watch::Receiver<Option<Outcome>>
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let mut flights = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(outcome) = flights.get(url) {
            return outcome.clone();
        }
        let (outcome_sender, outcome) = watch::channel(None);
        flights.insert(url.to_owned(), outcome.clone());
        let (load, landing) = (load(), FlightGuard { flights: self.clone(), url: url.to_owned() });
        tokio::spawn(async move {
            let loaded = load.await;
            // From here on, new callers find the response in the store.
            drop(landing);
            outcome_sender.send_replace(Some(loaded));
        });
        outcome
    }
}

/// A guard that unregisters a flight, even if its task panics.
struct FlightGuard {
    flights: Flights,
    url: String,
}

impl Drop for FlightGuard {
    fn drop(&mut self) {
        self.flights.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.url);
    }
}
