//! The optional last argument of a transaction's requests: its explicit locks, and the ID of its commit.

use mnemon_store::GroupId;
use mnemon_store::receipts::RequestId;
use mnemon_store::two_phase::{Groups, TransactionId};
use mnemon_table::cross_group::{CommitId, CommitOutcome};
use mnemon_table::{Table, Transaction};
use mnemon_term::Term;

use super::Step;
use super::locking::{Locking, Mode};
use crate::answer::{Answer, ErrorReply};
use crate::locks::Lock;
use crate::reason::Reason;
use crate::tables::Tables;

/// `#{owner => Owner, locks => Locks, unlock => true, commit => CommitId, dirty => true}`, in which every key is optional.
#[derive(Default)]
pub(crate) struct Context {
    pub(super) locking: Locking,
    commit: Option<CommitId>,
}

impl Context {
    /// Parses the arguments after the request's own.
    pub(crate) fn parse(args: &[Term]) -> Result<Self, ErrorReply> {
        let fields = match args {
            [] => return Ok(Self::default()),
            [Term::Map(fields)] => fields,
            _ => return Err(ErrorReply::request("the context of a transaction must be a map")),
        };
        let field = |name| fields.get(&Term::atom(name));
        let is_set = |name| field(name) == Some(&true.into());
        let locking = Locking {
            mode: if is_set("dirty") { Mode::Dirty } else { Mode::Locking },
            owner: field("owner").cloned(),
            held: field("locks").map(Lock::parse_all).transpose()?.unwrap_or_default(),
            releases: is_set("unlock"),
        };
        if locking.owner.is_none() && !locking.held.is_empty() {
            return Err(ErrorReply::request("a context that has locks needs their owner"));
        }
        Ok(Self { locking, commit: field("commit").map(parse_commit_id).transpose()? })
    }

    /// Fails with `moved` unless the commit's ID has the groups of these steps.
    pub(super) async fn check_groups(&self, tables: &Tables, steps: &[&Step<'_>]) -> Result<(), ErrorReply> {
        match &self.commit {
            Some(id) if id.groups != self.groups(tables, distinct_tables(steps)).await? => Err(
                ErrorReply::new(Reason::Moved, "the tables are in other groups now; send transaction_groups"),
            ),
            _ => Ok(()),
        }
    }

    /// Handles `{transaction_groups, Tables, Context}`. Replies with the groups for the ID of a commit.
    pub(super) async fn list_groups(&self, tables: &Tables, names: &[Term]) -> Result<Answer, ErrorReply> {
        let open = |name| tables.readable(name).or_else(|_| tables.writable(name, "write"));
        let used = names.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let groups = self.groups(tables, used.iter().map(|table| &**table).collect()).await?;
        Ok(Answer::value(&Term::list(groups.into_iter().map(|group| Term::Int(group.0.into())))))
    }

    async fn groups(&self, tables: &Tables, used: Vec<&Table>) -> Result<Groups, ErrorReply> {
        let groups = CommitId::groups_of(&tables.catalog, used.iter().copied());
        if groups.is_empty() {
            return Ok(groups);
        }
        let further = self.locking.further_tables(&tables.catalog, &used).await?;
        Ok(CommitId::groups_of(&tables.catalog, used.into_iter().chain(further.iter().map(|table| &**table))))
    }

    /// Makes the commit depend on the explicit locks, and gives it its ID. Call this after the steps have run.
    pub(super) async fn prepare_commit(
        &self,
        tables: &Tables,
        transaction: &Transaction,
        steps: &[&Step<'_>],
    ) -> Result<(), ErrorReply> {
        self.locking.prepare_commit(tables, transaction, (steps, &distinct_tables(steps))).await?;
        if let Some(id) = self.commit.as_ref().filter(|id| !id.groups.is_empty()) {
            transaction.set_commit_id(id.clone());
        }
        Ok(())
    }

    /// Call this after the steps have been committed.
    pub(super) async fn finish(&self, tables: &Tables, steps: &[&Step<'_>]) {
        self.locking.finish(&tables.catalog, &distinct_tables(steps)).await;
    }
}

fn distinct_tables<'s>(steps: &[&'s Step<'_>]) -> Vec<&'s Table> {
    let mut tables: Vec<&Table> = Vec::new();
    for step in steps {
        if !tables.iter().any(|table| std::ptr::eq(*table, &*step.table)) {
            tables.push(&step.table);
        }
    }
    tables
}

fn parse_commit_id(term: &Term) -> Result<CommitId, ErrorReply> {
    let parse = || {
        let Term::Tuple(parts) = term else { return None };
        let [client, number, slot, Term::List(groups)] = &**parts else { return None };
        let message = TransactionId { coordinator: unsigned(client)?, number: unsigned(number)? };
        let groups = groups.iter().map(|group| unsigned(group).map(GroupId)).collect::<Option<Groups>>()?;
        Some(CommitId { request: RequestId { message, slot: unsigned(slot)?, call: 0 }, groups })
    };
    parse().ok_or_else(|| {
        ErrorReply::request("a commit ID must be {Client, Number, Slot, Groups}, with unsigned integers")
    })
}

fn unsigned<T: TryFrom<i64>>(term: &Term) -> Option<T> {
    T::try_from(term.as_int()?).ok()
}

/// Handles `{transaction_outcome, CommitId}`. Replies `{ok, applied}`, or `{ok, {not_applied_within, Milliseconds}}`.
pub(crate) async fn outcome(tables: &Tables, id: &Term) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    Ok(Answer::value(&match parse_commit_id(id)?.withdraw(&tables.catalog).await? {
        CommitOutcome::Applied => Term::atom("applied"),
        CommitOutcome::NotAppliedWithin(period) => {
            let period_ms = i64::try_from(period.as_millis()).unwrap_or(i64::MAX);
            Term::tuple([Term::atom("not_applied_within"), Term::Int(period_ms)])
        }
    }))
}
