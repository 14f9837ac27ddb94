//! Sessions, a rate limiter, a read-through cache, a job queue and a singleton scheduler.

use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use mnemon::{Clock as _, Error, Load, Node, Placement, Record, SystemClock, Table, Transaction};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::records::Session;

const VISITS_PER_MINUTE: i64 = 6_000;
/// How long a worker may take before another worker repeats its job.
const CLAIM_MS: u64 = 30_000;

#[derive(Record, Serialize, Deserialize)]
struct Job {
    task: String,
    #[index]
    due_ms: u64,
}

#[derive(Record, Serialize, Deserialize)]
struct Visits {
    user: String,
    count: i64,
}

#[derive(Record, Serialize, Deserialize)]
struct Price {
    article: String,
    cents: usize,
}

#[derive(Clone)]
struct App {
    node: Node,
    sessions: Table<Session>,
    visits: Table<Visits>,
    prices: Table<Price>,
    jobs: Table<Job>,
}

/// Serves requests until `stop` completes and the running ones have finished, or until the node fails.
pub(crate) async fn serve(
    node: Node,
    listener: TcpListener,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Box<dyn std::error::Error>> {
    let app = App {
        sessions: node.define("sessions").copies(Placement::All).ttl(Duration::from_hours(24)).await?,
        visits: node.define("visits").copies(Placement::All).ram().ttl(Duration::from_mins(1)).await?,
        prices: node.define("prices").copies(Placement::All).ram().max_entries(10_000).await?,
        jobs: node.define("jobs").copies(Placement::All).await?,
        node: node.clone(),
    };
    let locks = node.locks("locks").await?;
    let routes = Router::new()
        .route("/ready", get(ready))
        .route("/visits/{user}", post(visit))
        .route("/prices/{article}", get(price))
        .route("/jobs/{task}", post(async |State(app): State<App>, Path(task)| app.enqueue(task).await));
    tokio::select! {
        served = axum::serve(listener, routes.with_state(app.clone())).with_graceful_shutdown(stop) => Ok(served?),
        cause = node.failed() => Err(cause.into()),
        led = locks.lead("scheduler", Duration::from_secs(10), |_token| app.schedule()) => Ok(led?),
        () = app.work() => Ok(()),
    }
}

async fn ready(State(app): State<App>) -> Result<(), Failure> {
    app.node.ready().map_err(|cause| Failure(StatusCode::SERVICE_UNAVAILABLE, cause.to_string()))
}

async fn visit(State(app): State<App>, Path(user): Path<String>) -> Result<String, Failure> {
    // A counter expires one minute after its first increment.
    if app.visits.update_counter(&user, "count", 1).await? > VISITS_PER_MINUTE {
        return Err(Failure(StatusCode::TOO_MANY_REQUESTS, "too many visits".to_owned()));
    }
    let visit = async |tx: Transaction| {
        let session = tx.get(&app.sessions, &user).await?;
        let mut session = session.unwrap_or_else(|| Session { user: user.clone(), ..Session::default() });
        session.visit();
        tx.write(&app.sessions, &session).await?;
        Ok(format!("{}\n", session.activity.visits))
    };
    app.node.transaction(visit).await
}

async fn price(State(app): State<App>, Path(article): Path<String>) -> Result<String, Failure> {
    let key = article.clone();
    let load = async move {
        // A real service would query its database here.
        let cents = 25 * article.len();
        Ok::<_, Failure>(Load::CommitFor(Price { article, cents }, Duration::from_mins(5)))
    };
    Ok(format!("{}\n", app.prices.try_fetch(&key, load).await?.cents))
}

impl App {
    async fn enqueue(&self, task: String) -> Result<(), Failure> {
        Ok(self.jobs.write(&Job { task, due_ms: SystemClock.now_ms() }).await?)
    }

    /// Runs on one replica at a time.
    async fn schedule(&self) {
        loop {
            let is_queued = self.enqueue("report".to_owned()).await.is_ok();
            sleep(Duration::from_secs(if is_queued { 60 } else { 1 })).await;
        }
    }

    /// Runs on every replica.
    async fn work(&self) {
        loop {
            if self.run_job().await != Ok(true) {
                sleep(Duration::from_millis(200)).await;
            }
        }
    }

    /// Returns `false` if no job is due.
    async fn run_job(&self) -> Result<bool, Error> {
        let now_ms = SystemClock.now_ms();
        let claim = async |tx: Transaction| {
            let due = tx.find(&self.jobs).filter(Job::DUE_MS.le(now_ms)).order_by(Job::DUE_MS);
            let Some(job) = due.first().await? else { return Ok(None) };
            let job = Job { due_ms: now_ms + CLAIM_MS, ..job };
            tx.write(&self.jobs, &job).await.map(|()| Some(job))
        };
        let Some(job) = self.node.transaction(claim).await? else { return Ok(false) };
        println!("{} runs the job {:?}", self.node.name(), job.task);
        self.jobs.delete_object(&job).await.map(|_| true)
    }
}

struct Failure(StatusCode, String);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let status = if error.is_retryable() {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::INTERNAL_SERVER_ERROR
        };
        Self(status, error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1).into_response()
    }
}
