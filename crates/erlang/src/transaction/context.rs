//! The optional last argument of a transaction's requests: its explicit locks, and the ID of its commit.

use mnemon_store::GroupId;
use mnemon_store::receipts::RequestId;
use mnemon_store::two_phase::{Groups, TransactionId};
use mnemon_table::cross_group::{CommitId, CommitOutcome};
use mnemon_table::{Table, Transaction};
use mnemon_term::Term;

use super::Step;
use crate::answer::{Answer, ErrorReply};
use crate::locks::{Lock, LockCheck};
use crate::reason::Reason;
use crate::system_table::SystemTable;
use crate::tables::Tables;

/// `#{owner => Owner, locks => Locks, commit => CommitId, dirty => true}`, in which every key is optional.
#[derive(Default)]
pub(crate) struct Context {
    owner: Option<Term>,
    locks: Vec<Lock>,
    commit: Option<CommitId>,
    /// Whether the transaction implements a dirty operation, which ignores locks.
    is_dirty: bool,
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
        Ok(Self {
            owner: field("owner").cloned(),
            locks: field("locks").map(Lock::parse_all).transpose()?.unwrap_or_default(),
            commit: field("commit").map(parse_commit_id).transpose()?,
            is_dirty: field("dirty") == Some(&true.into()),
        })
    }

    /// Fails with `locked` if another transaction's lock excludes a read.
    pub(super) async fn check_read(&self, tables: &Tables, read: &Step<'_>) -> Result<(), ErrorReply> {
        if self.is_dirty {
            return Ok(());
        }
        check_step(&mut LockCheck::new(tables, None, self.owner.as_ref()), read).await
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
        if groups.is_empty() || !self.needs_check(&used) {
            return Ok(groups);
        }
        let locks = SystemTable::LOCKS.open(&tables.catalog).await?;
        Ok(CommitId::groups_of(&tables.catalog, used.into_iter().chain([&*locks])))
    }

    fn needs_check(&self, used: &[&Table]) -> bool {
        let has_epoch = used.iter().any(|table| table.schema().lock_epoch().is_some());
        !self.is_dirty && (has_epoch || !self.locks.is_empty())
    }

    /// Makes the commit depend on the explicit locks, and gives it its ID. Call this after the steps have run, because
    /// they bring the tables' lock epochs up to date.
    pub(super) async fn prepare_commit(
        &self,
        tables: &Tables,
        transaction: &Transaction,
        steps: &[&Step<'_>],
    ) -> Result<(), ErrorReply> {
        let used = distinct_tables(steps);
        if self.needs_check(&used) {
            // A local or eventual table cannot share a commit with the lock table of a cluster.
            let is_atomic = tables.catalog.router().member_name().is_none()
                || used.iter().all(|table| tables.catalog.directory().is_transactional(&table.name()));
            Box::pin(self.check_locks(
                LockCheck::new(tables, is_atomic.then_some(transaction), self.owner.as_ref()),
                steps,
            ))
            .await?;
        }
        if let Some(id) = self.commit.as_ref().filter(|id| !id.groups.is_empty()) {
            transaction.set_commit_id(id.clone());
        }
        Ok(())
    }

    async fn check_locks(&self, mut check: LockCheck<'_>, steps: &[&Step<'_>]) -> Result<(), ErrorReply> {
        for lock in &self.locks {
            check.check_held(lock).await?;
        }
        for step in steps {
            check_step(&mut check, step).await?;
        }
        Ok(())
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

async fn check_step(check: &mut LockCheck<'_>, step: &Step<'_>) -> Result<(), ErrorReply> {
    if step.table.schema().lock_epoch().is_some() {
        for access in accesses(step) {
            Box::pin(check.check_free(&step.table, access)).await?;
        }
    }
    Ok(())
}

/// The locks that Mnesia would take for a step.
fn accesses(step: &Step<'_>) -> Vec<Lock> {
    let on = |key: Option<&Term>, is_write| Lock::on_table(step.table.name(), key.cloned(), is_write);
    match (step.verb, step.args) {
        ("read", [key]) => vec![on(Some(key), false)],
        ("read_many", [Term::List(keys)]) => keys.iter().map(|key| on(Some(key), false)).collect(),
        ("delete" | "update_counter", [key, ..]) => vec![on(Some(key), true)],
        ("write" | "insert_new" | "delete_object", [Term::Tuple(record), ..]) => {
            vec![on(record.get(1), true)]
        }
        _ => vec![on(None, false)],
    }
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
