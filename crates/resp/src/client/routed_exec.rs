//! `WATCH` and `EXEC` for a client whose transaction goes through the router. Commands that use tables run on a
//! replica, and commands that act on the client or the server run on this node.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_table::router::Destination;
use parking_lot::Mutex;

use super::exec::Queue;
use super::watching::Watches;
use super::{Client, Execution};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, Run, connection};
use crate::host::Host;
use crate::protocol::{Args, Reply};
use crate::routing::{self, RoutedTransaction, Site, Tokens};

/// The keys that a client has watched through the router. They are added once a replica has accepted them.
#[derive(Debug, Default)]
pub(super) struct RoutedWatches {
    pub(super) tokens: Arc<Mutex<Tokens>>,
}

/// Where a queued command runs.
enum Step {
    Answered(Answer),
    OnReplica,
    AfterCommit(fn(&Host, Args<'_>) -> Answer),
}

impl Queue {
    /// The commands, each with the database that is selected for it.
    pub(super) fn with_databases(
        &self,
        mut selected: usize,
    ) -> impl Iterator<Item = (&'static Command, Args<'_>, usize)> {
        self.commands.iter().map(move |(command, args)| {
            if command.name == "select" {
                selected = connection::selected(args.as_args()).unwrap_or(selected);
            }
            (*command, args.as_args(), selected)
        })
    }
}

impl Client {
    /// The site of the keys that were watched through the router. Any one of them determines it.
    pub(super) fn watched_site(&self) -> Site {
        let mut site = Site::new(self.speaks_cluster);
        if let Some(watches) = &self.watches.routed
            && let Some((database, key)) = watches.tokens.lock().keys().next()
        {
            // An empty site accepts any key.
            drop(site.add_key(&self.host.catalog, *database, key));
        }
        site
    }

    /// Runs `WATCH` through the router, or for another node's router. Returns `None` if it is local.
    pub(crate) fn watch_routed(&mut self, args: Args<'_>) -> Option<Execution> {
        if self.serves_node {
            return Some(self.watch_for_node(args));
        }
        let catalog = &self.host.catalog;
        let is_remote =
            catalog.has_remote_tables() && catalog.directory().remote_group(&self.database.name()).is_some();
        if !is_remote && self.watches.routed.is_none() {
            return None;
        }
        let mut site = self.watched_site();
        if let Err(refusal) =
            args.skip(1).iter().try_for_each(|key| site.add_key(catalog, self.number, key).map(drop))
        {
            return Some(Execution::Done(refusal));
        }
        let (caller, args) = (self.caller(), args.to_buf());
        let tokens = self.watches.routed.get_or_insert_default().tokens.clone();
        Some(Execution::Later(Box::pin(async move {
            match routing::watch(&caller, args.as_args().skip(1)).await {
                Ok(mut new) => {
                    // A key that is already watched keeps its first version.
                    new.retain(|key, _| !tokens.lock().contains_key(key));
                    tokens.lock().extend(new);
                    Answer::OK
                }
                Err(refusal) => refusal,
            }
        })))
    }

    fn watch_for_node(&mut self, args: Args<'_>) -> Execution {
        let keys = || args.skip(1).iter().step_by(2).map(Some).collect();
        if let Some(behind) = self.await_rows(&self.database.clone(), keys) {
            return behind;
        }
        let watch = |place| Reply::Bulk(self.watch_as_of(arg(args, place), arg(args, place + 1)));
        Execution::Done(Reply::Array((1..args.len()).step_by(2).map(watch).collect()).into())
    }

    /// The error for queuing a command that cannot share a commit with the earlier ones.
    #[cold]
    pub(super) fn check_partition(&mut self, command: &Command, args: Args<'_>) -> Result<(), Answer> {
        let database = self.planned_database();
        let Some(queue) = self.queue.as_mut().filter(|_| !self.serves_node) else { return Ok(()) };
        queue.site.forget_outdated(&self.host.catalog);
        let used = routing::destinations(&self.host.catalog, command, args, database);
        let mut site = queue.site.clone();
        match used.and_then(|used| used.iter().try_for_each(|to| site.add(&self.host.catalog, to))) {
            Ok(()) => queue.site = site,
            // As in Redis, the command is queued, and `EXEC` reports its error.
            Err(_) if routing::syntax_error(&self.host, command, args, database).is_some() => {}
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }

    /// Whether a transaction must go through the router.
    pub(super) fn is_routed(&self, queue: &Queue, watches: &Watches) -> bool {
        let needs_router = |(command, args, database)| {
            routing::needs_router(&self.host.catalog, (command, args), database, true)
        };
        watches.routed.is_some()
            || self.may_route() && !self.serves_node && queue.with_databases(self.number).any(needs_router)
    }

    /// Whether a commit that this node's replicas reject with `CrossGroup` may run as a two-phase commit instead.
    pub(super) fn may_cross_groups(&self) -> bool {
        !self.serves_node && self.host.catalog.is_in_cluster()
    }

    /// Whether a transaction uses several Raft groups, and no other tables.
    pub(super) fn uses_several_groups(&self, queue: &Queue, watches: &Watches) -> bool {
        let catalog = &self.host.catalog;
        let Ok(tokens) = watches.tokens() else { return false };
        let watched = tokens.keys().map(|(database, _)| Destination::whole(format!("db{database}")));
        let used = |(command, args, database)| routing::destinations(catalog, command, args, database);
        let used = queue.with_databases(self.number).flat_map(used).flatten().chain(watched);
        routing::needs_two_phase_commit(catalog, &used.collect()).unwrap_or(false)
    }

    /// `EXEC` through the router.
    #[cold]
    pub(super) fn exec_routed(&mut self, queue: Box<Queue>, watches: &Watches) -> Execution {
        let mut transaction = match watches.tokens() {
            Ok(tokens) => RoutedTransaction::new(self.caller(), tokens),
            Err(refusal) => return Execution::Done(refusal),
        };
        let (host, is_refused) = (self.host.clone(), self.save_rollback_state(&queue));
        let last_script =
            queue.commands.iter().rposition(|(command, _)| matches!(command.run, Run::Script(_)));
        let mut steps = Vec::with_capacity(queue.commands.len());
        for (place, (command, args, database)) in queue.with_databases(self.number).enumerate() {
            let uses_tables = routing::destinations(&host.catalog, command, args, database);
            if !uses_tables.as_ref().is_ok_and(|used| used.len() <= 1)
                && let Some(error) = routing::syntax_error(&host, command, args, database)
            {
                steps.push(Step::Answered(error));
                continue;
            }
            let is_local = uses_tables.is_ok_and(|used| used.is_empty());
            steps.push(match command.run {
                Run::Client(run) if is_local => Step::Answered(run(self, args)),
                // A later script may depend on `SCRIPT LOAD`.
                Run::Host(run) if command.family == Family::Scripting && Some(place) < last_script => {
                    Step::Answered(run(&host, args))
                }
                Run::Host(run) if is_local => Step::AfterCommit(run),
                _ => {
                    transaction.push(command, args, database);
                    Step::OnReplica
                }
            });
        }
        Execution::Later(Box::pin(async move {
            let mut answers = match transaction.run().await {
                Ok(answers) => answers.into_iter(),
                Err(refusal) => {
                    is_refused.store(true, Ordering::SeqCst);
                    return refusal;
                }
            };
            let mut all = Vec::with_capacity(steps.len());
            for (step, (_, args)) in steps.into_iter().zip(&queue.commands) {
                all.push(match step {
                    Step::Answered(answer) => answer,
                    Step::OnReplica => answers.next().unwrap_or(Answer::NULL),
                    Step::AfterCommit(run) => run(&host, args.as_args()),
                });
            }
            Answer::All(all)
        }))
    }
}
