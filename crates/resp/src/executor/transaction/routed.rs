//! `WATCH` and `EXEC` for a client whose transaction goes through the router. Commands that use tables run on a
//! replica, and commands that act on the [`Owner`] or the server run on this node.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_table::router::Destination;
use parking_lot::Mutex;

use super::Owner;
use super::exec::{Block, Step};
use super::watching::Watches;
use crate::answer::Answer;
use crate::command::{Family, Run};
use crate::executor::{Execution, Executor};
use crate::protocol::Args;
use crate::routing::{self, RoutedTransaction, Site, Tokens};

/// The keys that a client has watched through the router. They are added once a replica has accepted them.
#[derive(Debug, Default)]
pub(super) struct RoutedWatches {
    pub(super) tokens: Arc<Mutex<Tokens>>,
}

impl Watches {
    /// The site of the keys that were watched through the router. Any one of them determines it.
    pub(super) fn site(&self, executor: &Executor) -> Site {
        let mut site = Site::new(executor.speaks_cluster());
        if let Some(watches) = &self.routed
            && let Some((database, key)) = watches.tokens.lock().keys().next()
        {
            // An empty site accepts any key.
            drop(site.add_key(&executor.host.catalog, *database, key));
        }
        site
    }

    /// Runs `WATCH` through the router. Returns `None` if it is local.
    pub(super) fn watch_routed(&mut self, executor: &Executor, args: Args<'_>) -> Option<Execution> {
        let catalog = &executor.host.catalog;
        let is_remote = catalog.has_remote_tables()
            && catalog.directory().remote_group(&executor.database.name()).is_some();
        if !is_remote && self.routed.is_none() {
            return None;
        }
        let mut site = self.site(executor);
        if let Err(refusal) =
            args.skip(1).iter().try_for_each(|key| site.add_key(catalog, executor.number, key).map(drop))
        {
            return Some(Execution::Done(refusal));
        }
        let (caller, args) = (executor.caller(), args.to_buf());
        let tokens = self.routed.get_or_insert_default().tokens.clone();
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
}

impl Block {
    /// Whether a transaction must go through the router.
    pub(super) fn is_routed(&self, executor: &Executor) -> bool {
        let needs_router = |(command, args, database)| {
            routing::needs_router(&executor.host.catalog, (command, args), database, true)
        };
        self.watches.routed.is_some()
            || executor.may_route()
                && !executor.serves_node()
                && self.queue.with_databases(executor.number).any(needs_router)
    }

    /// Whether the transaction uses several Raft groups and no other tables, and this node may coordinate it.
    pub(super) fn needs_two_phase_commit(&self, executor: &Executor) -> bool {
        let catalog = &executor.host.catalog;
        let Some(Ok(tokens)) = executor.may_cross_groups().then(|| self.watches.tokens()) else {
            return false;
        };
        let watched = tokens.keys().map(|(database, _)| Destination::whole(format!("db{database}")));
        let used = |(command, args, database)| routing::destinations(catalog, command, args, database);
        let used = self.queue.with_databases(executor.number).flat_map(used).flatten().chain(watched);
        routing::needs_two_phase_commit(catalog, &used.collect()).unwrap_or(false)
    }

    /// `EXEC` through the router.
    #[cold]
    pub(super) fn run_routed(self, owner: &mut dyn Owner) -> Execution {
        let (Self { queue, watches }, executor) = (self, owner.executor());
        let mut transaction = match watches.tokens() {
            Ok(tokens) => RoutedTransaction::new(executor.caller(), tokens),
            Err(refusal) => return Execution::Done(refusal),
        };
        let (host, selected) = (executor.host.clone(), executor.number);
        let is_refused = queue.save_rollback_state(owner);
        let last_script =
            queue.commands.iter().rposition(|(command, _)| matches!(command.run, Run::Script(_)));
        let mut steps = Vec::with_capacity(queue.commands.len());
        for (place, (command, args, database)) in queue.with_databases(selected).enumerate() {
            let uses_tables = routing::destinations(&host.catalog, command, args, database);
            if !uses_tables.as_ref().is_ok_and(|used| used.len() <= 1)
                && let Some(error) = routing::syntax_error(&host, command, args, database)
            {
                steps.push(Step::Answered(error));
                continue;
            }
            let is_local = uses_tables.is_ok_and(|used| used.is_empty());
            steps.push(match command.run {
                run if run.needs_owner() && is_local => Step::Answered(owner.answer_now(command, args)),
                // A later script may depend on `SCRIPT LOAD`.
                Run::Host(run) if command.family == Family::Scripting && Some(place) < last_script => {
                    Step::Answered(run(&host, args))
                }
                Run::Host(run) if is_local => Step::AfterCommit(run),
                _ => {
                    transaction.push(command, args, database);
                    Step::InCommit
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
                    Step::InCommit => answers.next().unwrap_or(Answer::NULL),
                    Step::AfterCommit(run) => run(&host, args.as_args()),
                });
            }
            Answer::All(all)
        }))
    }
}
