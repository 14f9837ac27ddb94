//! The workloads that use a table of records through a handle in the node's process.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_table::{Catalog, Load, Object, Prepared, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Record, RecordRef, Term, TermRef};

use super::lists::list_key;
use super::{Pending, TableClient};
use crate::client::{Failure, embedded};
use crate::history::{Action, ListAccess};
use crate::timeline;

/// A record with a number, and with a list in `padding`. Attributes that a transformation has added are nil.
fn record(table: &Table, key: &Term, number: u64, list: &[u64]) -> Result<Prepared<Record>, TableError> {
    let (epoch, int) = (table.schema_epoch(), |value: &u64| Term::Int(value.cast_signed()));
    let mut terms = vec![key.clone(), int(&number), Term::list(list.iter().map(int))];
    terms.resize(table.schema().arity(), Term::nil());
    Ok(Prepared::new(epoch, Record::new(&terms)?))
}

fn number_in(record: RecordRef<'_>) -> u64 {
    record.get(1).and_then(TermRef::as_int).expect("`n` is an integer").cast_unsigned()
}

fn list_in(object: &Object) -> Vec<u64> {
    let Some(TermRef::List(list)) = object.record().get(2) else { panic!("{object:?} has no list") };
    list.iter().filter_map(TermRef::as_int).map(i64::cast_unsigned).collect()
}

async fn write(table: Arc<Table>, key: Term, value: u64) -> Result<(), TableError> {
    let record = record(&table, &key, value, &[])?;
    table.write(record.as_ref()).await
}

/// One attempt of a transaction. An append reads the list and writes it back.
async fn attempt(
    transaction: Transaction,
    table: Arc<Table>,
    tag: String,
    mut accesses: Vec<ListAccess>,
) -> Result<Vec<ListAccess>, TableError> {
    for access in &mut accesses {
        let (ListAccess::Append(list, _) | ListAccess::Read(list, _)) = *access;
        let key = Term::from(list_key(&tag, list));
        let mut values = transaction.read(&table, &key).await?.as_ref().map(list_in).unwrap_or_default();
        match access {
            ListAccess::Read(_, read) => *read = values,
            ListAccess::Append(_, value) => {
                values.push(*value);
                let record = record(&table, &key, 0, &values)?;
                transaction.write(&table, record.as_ref()).await?;
            }
        }
    }
    Ok(accesses)
}

impl TableClient {
    pub(super) async fn with_handle<T, F, A>(&self, work: F) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: FnOnce(Arc<Catalog>, Arc<Table>) -> A + Send + 'static,
        A: Future<Output = Result<T, TableError>> + Send + 'static,
    {
        embedded::call(&self.cluster.nodes[self.client.node].machine, &self.table().name, work).await
    }

    /// Writes or reads one of the registers that RESP clients use too.
    pub(super) async fn access_register(&self, number: u64, is_write: bool) -> Result<(), Failure> {
        let call = self.begin(&format!("register{number}"));
        let key = Term::from(call.key.as_str());
        if is_write {
            let value = self.cluster.history.new_value();
            let result = self.with_handle(move |_, table| write(table, key, value)).await;
            return self.record(call, result, |()| Action::Write(value));
        }
        let result = self.with_handle(move |_, table| async move {
            table.read(&key).await.map(|found| found.map(|object| number_in(object.record())))
        });
        self.record(call, result.await, Action::Read).map(drop)
    }

    pub(super) async fn closure_transaction(
        &mut self,
        call: Pending,
        accesses: Vec<ListAccess>,
    ) -> Result<(), Failure> {
        let only_reads = accesses.iter().all(|access| matches!(access, ListAccess::Read(..)));
        let read_only = only_reads && self.random.chance(50);
        let options = TransactionOptions { read_only, ..TransactionOptions::default() };
        let (tag, planned) = (call.key.clone(), accesses.clone());
        let result = self.with_handle(move |catalog, table| async move {
            let body = move |transaction| attempt(transaction, table.clone(), tag.clone(), planned.clone());
            catalog.transaction_with(options, body).await
        });
        let action = |done: Option<Vec<ListAccess>>| Action::Transaction(done.unwrap_or(accesses));
        self.record(call, result.await.map(Some), action).map(drop)
    }

    /// Fetches a key with a loader that takes some time. A load is recorded as a separate call.
    pub(super) async fn fetch(&mut self) -> Result<(), Failure> {
        let (call, value) = (self.begin("cached"), self.cluster.history.new_value());
        let (key, began) = (Term::from(call.key.as_str()), Arc::new(OnceLock::new()));
        let (delay, loader_began) = (Duration::from_millis(self.random.pick(&[0, 50, 500])), began.clone());
        let result = self.with_handle(move |_, table| async move {
            let for_loader = table.clone();
            let loader = move |key: Term| async move {
                loader_began.get_or_init(timeline::now);
                tokio::time::sleep(delay).await;
                record(&for_loader, &key, value, &[]).map(Load::Commit)
            };
            table.fetch(&key, loader).await?.to_record().map(|record| number_in(record.as_ref()))
        });
        let result = result.await;
        if let Some(&start) = began.get() {
            let load = Pending { era: call.era, key: call.key.clone(), start };
            self.record(load, Ok(()), |()| Action::Load(value))?;
        }
        self.record(call, result, Action::Fetch).map(drop)
    }

    /// Deletes or overwrites the key that [`fetch`](Self::fetch) loads.
    pub(super) async fn invalidate(&mut self) -> Result<(), Failure> {
        let (call, is_delete) = (self.begin("cached"), self.random.chance(70));
        let key = Term::from(call.key.as_str());
        let result = self.with_handle(move |_, table| async move {
            if is_delete { table.delete(&key).await.map(drop) } else { write(table, key, 0).await }
        });
        self.record(call, result.await, |()| Action::Invalidate)
    }
}
