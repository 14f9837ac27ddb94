//! Joins consecutive batches into one commit or transaction, so that their order does not cost a round trip each.
//!
//! The commands take effect at once, which no observer can distinguish from their order. Each has its own reply, as in
//! `EXEC`. If the transaction is refused, the batches run one after another, so only those with the cause fail.

use mnemon_table::router::Outcome;

use super::batch::{Batch, Kind};
use crate::answer::Answer;
use crate::command::{Command, Context, Plan, Run, ambiguity, flag};
use crate::executor::Lookups;
use crate::protocol::Args;
use crate::routing::{Caller, RoutedTransaction, Tokens};

/// The most batches that run one after another. They need no more round trips than two-phase commit, and cannot conflict.
const IN_TURN_MAX: usize = 3;

/// Returns the batches that must still run, in order.
pub(super) async fn run(caller: &Caller, batches: Vec<Batch>) -> Vec<Batch> {
    if share_local_replica(caller, &batches) {
        return Vec::from_iter(batches.into_iter().reduce(|mut all, next| {
            all.append(next);
            all
        }));
    }
    if batches.len() <= IN_TURN_MAX {
        return batches;
    }
    let requests = batches.iter().flat_map(Batch::requests);
    let commands = Vec::from_iter(requests.map(|(command, args)| (command, args, caller.database)));
    if commands.iter().any(|(command, args, _)| has_ambiguous_key(caller, command, args.as_args())) {
        return batches;
    }
    let may_write = commands.iter().any(|(command, ..)| !command.has(flag::READONLY));
    let is_get = Vec::from_iter(commands.iter().map(|(command, ..)| command.name == "get"));
    let transaction = RoutedTransaction { commands, ..RoutedTransaction::new(caller.clone(), Tokens::new()) };
    let answers = match transaction.run_across_groups().await {
        Ok(answers) => answers,
        Err(unknown) if may_write && unknown.outcome() == Outcome::Unknown => vec![unknown; is_get.len()],
        Err(_) => return batches,
    };
    count_lookups(caller, answers.iter().zip(is_get).filter_map(|(answer, is_get)| is_get.then_some(answer)));
    let mut answers = answers.into_iter();
    batches.into_iter().for_each(|batch| batch.reply(&mut answers));
    Vec::new()
}

/// Whether the batches are on one table or database, in a group with a replica on this node.
fn share_local_replica(caller: &Caller, batches: &[Batch]) -> bool {
    let Some(Batch { kind: Kind::Commands { group, layout, .. }, to, .. }) = batches.first() else {
        return false;
    };
    let is_alike = |batch: &Batch| matches!(&batch.kind, Kind::Commands { group: own, layout: of, .. } if own == group && of == layout);
    batches.iter().all(is_alike) && caller.host.catalog.directory().admit(to, *group).is_some()
}

/// Whether a command would be refused now, although an earlier one may write its key.
fn has_ambiguous_key(caller: &Caller, command: &Command, args: Args<'_>) -> bool {
    let Run::Data(plan) = command.run else { return false };
    if !["t.delete", "t.counter"].contains(&command.name) {
        return false;
    }
    let database = caller.host.catalog.database(caller.database);
    let context = Context { is_cross_group: true, ..Context::new(&caller.host, database) };
    matches!(plan(&context, args), Plan::Answered(answer) if ambiguity::is_refusal(&answer))
}

/// Counts hits and misses from the replies to `GET`, because a transaction counts none.
fn count_lookups<'a>(caller: &Caller, answers: impl Iterator<Item = &'a Answer>) {
    let mut lookups = Lookups::default();
    answers.filter(|answer| !answer.is_error()).for_each(|answer| lookups.note(!answer.is_null()));
    caller.host.stats.count_routed(&mut lookups);
}
