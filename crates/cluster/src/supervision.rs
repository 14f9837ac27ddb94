//! Runs long-lived cluster tasks as processes of the `cluster` supervisor.
//!
//! Invariants: a task never runs twice at the same time, even while its supervisor restarts. No task runs
//! after [`Tasks::stop`].

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;

use mnemon_otp::{ChildSpec, Restart, SupervisorSpec};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{Id, JoinError, JoinSet};

/// The processes of the `cluster` supervisor. Dropping this value stops them.
#[derive(Default)]
pub(crate) struct Tasks {
    children: Vec<ChildSpec>,
    /// One lock per task, held while it runs.
    turns: Vec<Arc<tokio::sync::Mutex<()>>>,
    workers: Vec<Arc<Workers>>,
    /// The tasks stop when this channel closes.
    lifetime: watch::Sender<()>,
}

impl Tasks {
    /// Adds a process that calls `run` with a clone of `state`. It is restarted after a kill or a panic, but
    /// not after `run` has returned. The task can be cancelled at any `await`; use [`Workers`] if it must not be.
    pub(crate) fn add<S, F>(
        &mut self,
        id: &'static str,
        state: &S,
        run: impl Fn(S) -> F + Clone + Send + Sync + 'static,
    ) where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let turn = Arc::new(tokio::sync::Mutex::new(()));
        self.turns.push(turn.clone());
        let (state, lifetime) = (S::clone(state), self.lifetime.subscribe());
        let process = ChildSpec::process(id, "cluster::Task", move |_| {
            let (turn, mut lifetime, state, run) =
                (turn.clone(), lifetime.clone(), state.clone(), run.clone());
            async move {
                let _turn = turn.lock().await;
                tokio::select! {
                    biased;
                    _ = lifetime.changed() => {}
                    () = run(state) => {}
                }
            }
        });
        self.children.push(process.restart(Restart::Transient));
    }

    /// Creates a set of workers that [`Self::stop`] also stops.
    pub(crate) fn new_workers(&mut self) -> Arc<Workers> {
        let workers = Arc::new(Workers::default());
        self.workers.push(workers.clone());
        workers
    }

    pub(crate) fn supervisor(&self, policy: SupervisorSpec) -> ChildSpec {
        ChildSpec::supervisor("cluster", self.children.iter().cloned().fold(policy, SupervisorSpec::child))
    }

    /// Cancels all tasks and workers, and waits until they are dropped.
    pub(crate) async fn stop(self) {
        let Self { turns, workers, lifetime, .. } = self;
        drop(lifetime);
        for turn in turns {
            drop(turn.lock().await);
        }
        for workers in workers {
            let mut tasks = std::mem::take(&mut workers.0.lock().tasks);
            tasks.shutdown().await;
            debug_assert!(
                workers.0.lock().tasks.is_empty(),
                "a worker was started after the tasks had stopped"
            );
        }
    }
}

/// Tasks whose steps must not be interrupted, such as opening a replica. They are held outside the tree, so they
/// continue when the process that monitors them is killed.
#[derive(Default)]
pub(crate) struct Workers(Mutex<Running>);

#[derive(Default)]
struct Running {
    tasks: JoinSet<()>,
    by_key: BTreeMap<u32, Id>,
}

impl Workers {
    /// Starts a worker, unless one with this key is running.
    pub(crate) fn ensure<F: Future<Output = ()> + Send + 'static>(
        &self,
        key: u32,
        start: impl FnOnce() -> F,
    ) {
        let Running { tasks, by_key } = &mut *self.0.lock();
        by_key.entry(key).or_insert_with(|| tasks.spawn(start()).id());
    }

    /// Waits until a worker exits, or returns `None` if there is none. Only one task may call this at a time.
    ///
    /// # Panics
    /// If the worker has panicked, so that the calling process is restarted.
    pub(crate) async fn join_next(&self) -> Option<()> {
        let ended = poll_fn(|context| self.0.lock().tasks.poll_join_next_with_id(context)).await?;
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, ())| *id);
        self.0.lock().by_key.retain(|_, running| *running != id);
        propagate_panic(ended);
        Some(())
    }
}

/// Returns the output of a child task, or `None` if it was cancelled.
///
/// # Panics
/// If the child has panicked, so that the calling process is restarted.
pub(crate) fn propagate_panic<T>(ended: Result<T, JoinError>) -> Option<T> {
    match ended {
        Err(stopped) if stopped.is_panic() => std::panic::resume_unwind(stopped.into_panic()),
        ended => ended.ok(),
    }
}

#[cfg(test)]
mod tests {
    use mnemon_otp::{ExitReason, Strategy, System};
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    /// Each worker sends a channel through which the test makes it panic. It closes when the worker is dropped.
    type Starts = mpsc::UnboundedSender<oneshot::Sender<()>>;

    async fn monitor((workers, starts): (Arc<Workers>, Starts)) {
        workers.ensure(1, || async move {
            let (fail, failure) = oneshot::channel();
            starts.send(fail).unwrap();
            assert!(failure.await.is_err(), "a deliberate panic");
        });
        workers.join_next().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_survives_a_kill_is_replaced_after_a_panic_and_ends_with_the_tasks() {
        let (system, mut tasks) = (System::new().unwrap(), Tasks::default());
        let (starts, mut started) = mpsc::unbounded_channel();
        let state = (tasks.new_workers(), starts);
        tasks.add("monitor", &state, monitor);
        let policy =
            || SupervisorSpec::new(Strategy::OneForOne).intensity(5, std::time::Duration::from_secs(1));
        let root = policy().child(tasks.supervisor(policy())).start(&system).await.unwrap();
        let first = started.recv().await.unwrap();

        let cluster = root.which_children().await.unwrap()[0].pid.unwrap();
        system.exit(cluster, ExitReason::Kill);
        let restart = tokio::time::timeout(std::time::Duration::from_secs(1), started.recv()).await;
        assert!(restart.is_err() && !first.is_closed());

        first.send(()).unwrap();
        let second = started.recv().await.unwrap();
        tasks.stop().await;
        assert!(second.is_closed());
    }
}
