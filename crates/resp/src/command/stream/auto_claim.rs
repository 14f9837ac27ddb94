//! `XAUTOCLAIM`: selects idle pending entries, and claims them by ID.
//!
//! Deleted entries count towards `COUNT`. They do not in [`GroupStep::ClaimAny`], whose effect cannot change because
//! logs contain it. The command runs in a workspace, so it gets priority over other writers after repeated conflicts.

use mnemon_store::collection::{Claim, Stream, StreamId};
use mnemon_store::op::GroupStep;

use super::group::{idle, no_group, on_group};
use super::{bound, entry_reply, id_reply};
use crate::answer::Answer;
use crate::command::argument::{arg, bytes, is, natural};
use crate::command::collection::of_row;
use crate::error_reply;
use crate::protocol::{Args, Reply};
use crate::script::workspace::Workspace;

/// The largest `COUNT` that Redis accepts.
const MAX_COUNT: u64 = (1 << 59) - 1;
/// The number of pending entries that a call may examine, as a multiple of `COUNT`.
const SCAN_FACTOR: usize = 10;

struct Options {
    idle_ms: u64,
    from: StreamId,
    count: usize,
    only_ids: bool,
}

impl Options {
    fn parse(args: Args<'_>) -> Result<Self, Answer> {
        let idle_ms = idle(arg(args, 4))
            .map_err(|_| Answer::error("ERR Invalid min-idle-time argument for XAUTOCLAIM"))?;
        let mut options = Self { idle_ms, from: bound(arg(args, 5), false)?, count: 100, only_ids: false };
        let mut words = args.skip(6).iter();
        while let Some(option) = words.next() {
            if is("JUSTID", option) {
                options.only_ids = true;
            } else if is("COUNT", option)
                && let Some(count) = words.next()
            {
                let count = natural(count).filter(|count| (1..=MAX_COUNT).contains(count));
                let count = count.ok_or(Answer::error("ERR COUNT must be > 0"))?;
                options.count = usize::try_from(count).unwrap_or(usize::MAX);
            } else {
                return Err(error_reply::SYNTAX);
            }
        }
        Ok(options)
    }
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`
pub(in crate::command) fn xautoclaim(workspace: &mut Workspace<'_>, args: Args<'_>) -> Answer {
    claim_idle(workspace, args).unwrap_or_else(|refusal| refusal)
}

fn claim_idle(workspace: &mut Workspace<'_>, args: Args<'_>) -> Result<Answer, Answer> {
    let Options { idle_ms, from, count, only_ids } = Options::parse(args)?;
    let (key, name, now_ms) = (arg(args, 1), arg(args, 2), workspace.now_ms());
    let row = workspace.read(key)?;
    let stream = of_row::<Stream>(row.as_ref())?.ok_or_else(|| no_group(key, name))?;
    let group = stream.group(name).ok_or_else(|| no_group(key, name))?;
    let (mut ids, mut claimed, mut deleted) = (Vec::new(), Vec::new(), Vec::new());
    let mut cursor = StreamId::MIN;
    for (examined, (&id, pending)) in group.pending.range(from..).enumerate() {
        if ids.len() == count || examined == count.saturating_mul(SCAN_FACTOR) {
            cursor = id;
            break;
        }
        match stream.get(id) {
            None => deleted.push(id_reply(id)),
            Some(_) if now_ms.saturating_sub(pending.given_ms) < idle_ms => continue,
            Some(_) if only_ids => claimed.push(id_reply(id)),
            Some(entry) => claimed.push(entry_reply(&entry)),
        }
        ids.push(id);
    }
    if !ids.is_empty() {
        // The step also removes the deleted entries from the pending list.
        let claim = Claim { idle_ms: 0, given_ms: None, count: None, force: false, only_ids };
        workspace
            .write(on_group(args, GroupStep::Claim { consumer: bytes(args, 3), ids, claim, last: None }))?;
    }
    Ok(Reply::Array(vec![id_reply(cursor), Reply::Array(claimed), Reply::Array(deleted)]).into())
}
