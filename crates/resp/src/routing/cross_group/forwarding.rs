//! Sends contended transactions over several groups to one coordinator, on which they share commits instead of locking
//! each other out.
//!
//! The coordinator is the first replica of the lowest group among a transaction's keys. That group decides the commit, so
//! its [receipts](mnemon_store::receipts) settle a lost reply. A transaction that was not applied runs on its client's node.

use std::sync::Arc;

use mnemon_store::{Check, GroupId};
use mnemon_table::Attempt;
use mnemon_table::cross_group::{Groups, catch_up_with};
use mnemon_table::router::{Address, Outcome};

use super::{Blamed, Executed, Replies};
use crate::answer::Answer;
use crate::command::script::unknown_script;
use crate::command::{Command, find};
use crate::executor::TrackedCall;
use crate::failure::Failure;
use crate::lanes::Footprint;
use crate::operator::decoded;
use crate::protocol::{Args, ArgsBuf, Reply};
use crate::routing::call::CommandCall;
use crate::routing::transaction::elements;
use crate::routing::{Caller, RoutedTransaction, Tokens, with_script_source};
use crate::script::fetching::Interruption;
use crate::script::sequence::is_sequence;
use crate::script::workspace::STORED_REPLY_BYTES;

/// The internal command that precedes those of a transaction. The reply is an array with the numbers of the groups that
/// were used, followed by the reply to each command.
pub(in crate::routing) const COORDINATE: &[u8] = b"transaction|coordinate";
/// The reply if the sender must run the transaction itself.
pub(super) const NOT_RUN: Answer = Answer::NULL;
/// A larger transaction is not forwarded.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// Runs a transaction on its coordinator, if its keys are contended. Returns `None` if it has had no effect.
pub(super) async fn forward(transaction: &RoutedTransaction, footprint: &Footprint) -> Option<Replies> {
    let (host, commands) = (&transaction.caller.host, &transaction.commands);
    let bytes: usize = commands.iter().map(|(_, args, _)| args.as_args().extent()).sum();
    let may_forward = !host.is_over_memory() && bytes <= REQUEST_BYTES_MAX;
    let contended = host.conflicts.contended_place(footprint).filter(|_| may_forward)?;
    let caller = Caller { database: footprint.database(), ..transaction.caller.clone() };
    let mut answer = send(&caller, footprint, commands.iter().map(|(_, args, _)| args.clone())).await?;
    if matches!(answer, Answer::Failed(Failure::NoScript, _))
        && commands.iter().any(|(command, args, _)| needs_source(command, args.as_args()))
    {
        let sources =
            commands.iter().map(|(command, args, _)| with_script_source(host, command, args.as_args()).1);
        answer = send(&caller, footprint, Vec::from_iter(sources)).await?;
    }
    if answer.outcome() == Outcome::Unknown {
        return Some(Err(answer));
    }
    let mut answers = elements(&answer, &caller)?.into_iter();
    // This node sees no conflicts while it forwards.
    host.conflicts.record(contended);
    if let Some(Reply::Array(groups)) = answers.next().as_ref().map(decoded) {
        let number =
            |group| if let Reply::Int(group) = group { u32::try_from(group).ok().map(GroupId) } else { None };
        // Dirty reads on this node must see the writes that were made through it.
        catch_up_with(&host.catalog, Vec::from_iter(groups.into_iter().filter_map(number))).await;
    }
    Some(Ok(answers.collect()))
}

/// Returns `None` if this node is the coordinator, or if the commands have not reached another.
async fn send(
    caller: &Caller,
    footprint: &Footprint,
    commands: impl IntoIterator<Item = ArgsBuf>,
) -> Option<Answer> {
    let catalog = &caller.host.catalog;
    let address = lowest_partition(caller, footprint)?;
    let (peer, message) =
        (catalog.router().first_peer(address.group)?, catalog.track_message(address.group)?);
    let commands = [ArgsBuf::from_iter([COORDINATE])].into_iter().chain(commands).collect();
    let call = CommandCall::new(caller.clone(), address.to.clone(), commands, false);
    call.send(&peer, &address, Some(&message)).await
}

/// A partition of the keys in the group with the lowest number. Transactions with similar keys agree on that group.
fn lowest_partition(caller: &Caller, footprint: &Footprint) -> Option<Address> {
    let of = caller.host.catalog.partitioned(caller.database)?;
    let directory = caller.host.catalog.directory();
    let destinations = footprint.places().map(|(_, slot)| of.destination(of.of_slot(slot)));
    let addresses = destinations.filter_map(|to| Some(Address { group: directory.raft_group(&to)?, to }));
    addresses.min_by_key(|address| address.group)
}

/// Runs a call that starts with [`COORDINATE`].
pub(in crate::routing) fn serve(
    call: &CommandCall,
    tracked: Option<TrackedCall>,
) -> impl Future<Output = Answer> + use<> {
    let Caller { host, database, .. } = &call.caller;
    // With its source, a script does not depend on the cache of this node any more.
    let with_source = |args: &ArgsBuf| {
        let (command, args) = with_script_source(host, find(args.as_args().name())?, args.as_args());
        Some((command, args, *database))
    };
    let commands: Vec<_> =
        call.commands.iter().skip(1).map(with_source).collect::<Option<_>>().unwrap_or_default();
    let lacks_script = commands.iter().any(|(command, args, _)| needs_source(command, args.as_args()));
    let transaction =
        RoutedTransaction { caller: call.caller.clone(), watches: Tokens::new(), commands, tracked };
    let footprint = tracked.and(transaction.footprint()).filter(|_| !host.is_over_memory());
    async move {
        match footprint {
            None => NOT_RUN,
            Some(_) if lacks_script => unknown_script(),
            Some(keys) => {
                Arc::new(transaction).commit_in_lane(keys).await.map_or_else(|refusal| refusal, Answer::All)
            }
        }
    }
}

/// Whether a command names a script by its digest. A sequence fails as a whole if one of its scripts is unknown.
fn needs_source(command: &Command, args: Args<'_>) -> bool {
    command.name.starts_with("evalsha") && !is_sequence(args)
}

/// Completes the replies of the forwarded transactions in an attempt, and returns the checks that store them in its commit.
///
/// # Errors
/// A transaction whose reply is too large.
pub(super) fn add_receipts(
    all: &[Arc<RoutedTransaction>],
    executed: &mut [Executed],
    attempt: &Attempt<'_>,
) -> Result<Vec<Check<'static>>, Blamed<Interruption>> {
    let mut receipts = Vec::new();
    for (index, (transaction, (answers, messages))) in all.iter().zip(executed).enumerate() {
        let (Some(call), version) = (transaction.tracked, transaction.caller.version) else { continue };
        let groups =
            attempt.groups().into_iter().flat_map(Groups::numbers).map(|group| Reply::Int(group.0.into()));
        answers.insert(0, Reply::Array(groups.collect()).into());
        let reply = Answer::All(answers.clone()).to_bytes(version);
        if reply.len() > STORED_REPLY_BYTES {
            return Err((Some(index), Interruption::TooLarge));
        }
        // A transaction without effects can be repeated.
        if attempt.has_ops() || !messages.is_empty() {
            receipts.push(call.check_with_reply(&Answer::Encoded(reply), version, STORED_REPLY_BYTES));
        }
    }
    Ok(receipts)
}
