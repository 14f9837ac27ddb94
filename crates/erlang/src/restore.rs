//! Restores tables from records that a client sends in batches, because only it can read its backup.

use std::sync::Arc;

use mnemon_table::schema::{AccessMode, Schema};
use mnemon_table::{Restore, RestoreInto, Table, TableError};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::conversation::Partner;
use crate::reason::Reason;
use crate::tables::{Tables, split_request};
use crate::write::Write;

type Plan = (Arc<Table>, RestoreInto);

/// Handles `{restore_begin, Id, [{Table, clear | keep}]}`. The client responds with the `write` and `delete` requests of
/// each table in turn, and ends each table with an empty list.
pub(crate) async fn begin(tables: &Tables, id: &Term, plans: &[Term]) -> Result<Answer, ErrorReply> {
    let plans = plans.iter().map(|plan| parse_plan(tables, plan)).collect::<Result<Vec<_>, _>>()?;
    tables.check_memory()?;
    let catalog = tables.catalog.clone();
    let task = async move |partner| {
        let mut restore = Restore::new(catalog.admin());
        let result = run(&mut restore, &partner, &plans).await;
        let has_changes = restore.is_half_filled() || !restore.done().is_empty();
        restore.close().await;
        result.map_err(|refusal| match has_changes {
            true => ErrorReply::new(
                Reason::OutcomeUnknown,
                format!("some tables were restored: {}", refusal.text),
            ),
            false => refusal,
        })
    };
    tables.conversations.begin(id, task).await
}

fn parse_plan(tables: &Tables, plan: &Term) -> Result<Plan, ErrorReply> {
    let malformed = || ErrorReply::request("a restored table must be {Table, clear} or {Table, keep}");
    let Term::Tuple(parts) = plan else { return Err(malformed()) };
    let [name, Term::Atom(mode)] = &**parts else { return Err(malformed()) };
    let table = tables.writable(name, "write")?;
    if table.schema().access() == AccessMode::ReadOnly {
        return Err(TableError::ReadOnly(table.name()).into());
    }
    table.check_unprotected()?;
    match mode.as_str() {
        "clear" => Ok((table, RestoreInto::EmptyTable)),
        "keep" => Ok((table, RestoreInto::PresentRows)),
        _ => Err(malformed()),
    }
}

async fn run(restore: &mut Restore<'_>, partner: &Partner, plans: &[Plan]) -> Result<(), ErrorReply> {
    for (table, _) in plans {
        let schema = Schema::clone(&table.schema());
        restore.prepare(&schema).await?;
    }
    for (table, into) in plans {
        let schema = Schema::clone(&table.schema());
        restore.begin(&schema, *into, &[]).await?;
        loop {
            let (_, Term::List(requests)) = partner.exchange(schema.name(), &[]).await? else {
                return Err(not_a_write());
            };
            if requests.is_empty() {
                break;
            }
            apply(restore, table, &requests).await?;
        }
        restore.end().await?;
    }
    Ok(restore.switch().await?)
}

async fn apply(restore: &mut Restore<'_>, table: &Table, requests: &[Term]) -> Result<(), ErrorReply> {
    let mut records = Vec::new();
    for request in requests {
        let (verb, args) = split_request(request)?;
        match Write::parse(table, verb, args)? {
            Some(Write::Put(record)) => records.push(record),
            Some(Write::Delete(key)) => {
                restore.put_records(std::mem::take(&mut records)).await?;
                restore.delete(key).await?;
            }
            _ => return Err(not_a_write()),
        }
    }
    Ok(restore.put_records(records).await.map(drop)?)
}

fn not_a_write() -> ErrorReply {
    ErrorReply::request("the response must be a list of {write, Record} and {delete, Key}")
}

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;
    use mnemon_table::Catalog;

    use super::*;
    use crate::rights::Everything;

    const NAMES: [&str; 2] = ["a", "b"];
    const ID: &[u8] = b"id";

    fn write(table: &'static str, key: i64) -> Term {
        Term::tuple([Term::atom("write"), Term::tuple([Term::atom(table), Term::Int(key), Term::Int(0)])])
    }

    async fn keys(catalog: &Catalog) -> Vec<bool> {
        let mut found = Vec::new();
        for (name, key) in NAMES.into_iter().flat_map(|name| [(name, 1), (name, 2)]) {
            found.push(!catalog.get(name).unwrap().lookup(&Term::Int(key)).await.unwrap().is_empty());
        }
        found
    }

    #[tokio::test]
    async fn tables_change_only_after_the_last_batch_and_not_after_a_cancellation() {
        let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(1))));
        let (tables, id) =
            (Tables::new(catalog.clone(), Arc::new(Everything), 1 << 20), Term::Binary(ID.into()));
        for name in NAMES {
            catalog.admin().create(Schema::builder(name).build().unwrap()).await.unwrap();
            let request = write(name, 1);
            let (verb, args) = split_request(&request).unwrap();
            assert!(tables.answer(Some(&Term::atom(name)), verb, args).await.is_ok());
        }
        let plans = NAMES.map(|name| Term::tuple([Term::atom(name), Term::atom("clear")]));
        let (old, new) = ([true, false, true, false], [false, true, false, true]);
        for (last, expected) in [(Term::atom("cancel"), old), (Term::list([]), new)] {
            assert!(begin(&tables, &id, &plans).await.is_ok());
            for response in [Term::list([write("a", 2)]), Term::list([]), Term::list([write("b", 2)])] {
                assert!(tables.conversations.resume(&id, &response).await.is_ok());
                assert_eq!(keys(&catalog).await, old);
            }
            assert_eq!(tables.conversations.resume(&id, &last).await.is_ok(), expected == new);
            assert_eq!(keys(&catalog).await, expected);
        }
    }
}
