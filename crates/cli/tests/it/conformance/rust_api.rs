//! The features of the Rust API.

use std::convert::Infallible;
use std::fmt::Debug;
use std::sync::atomic::{AtomicU32, Ordering};

use mnemon::history::{Cursor, History, Update};
use mnemon::{Error, Event, Load, OnDifference, Table};
use mnemon_testkit::conformance::{Deviation, FrontEnd};
use serde::{Deserialize, Serialize};

use super::nodes::Site;
use super::{Check, Feature};
use crate::process::DEADLINE;

#[derive(Clone, Debug, PartialEq, mnemon::Record, Serialize, Deserialize)]
struct Row {
    id: i64,
    name: String,
    n: i64,
}

fn row(id: i64, name: &str, n: i64) -> Row {
    Row { id, name: name.to_owned(), n }
}

type Checked = Result<(), Failed>;

/// A deviation into which `?` converts the library's errors.
struct Failed(Deviation);

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        let variant = format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect();
        Self(Deviation::Error(variant, error.to_string()))
    }
}

fn same<T: Debug + PartialEq>(found: T, expected: T) -> Checked {
    if found == expected {
        Ok(())
    } else {
        Err(Failed(Deviation::Wrong(format!("{found:?} instead of {expected:?}"))))
    }
}

fn feature(
    name: &'static str,
    check: impl AsyncFn(&Site<'_>, &Table<Row>) -> Checked + Sync + 'static,
) -> Feature {
    let check: Check = Box::new(move |site: &Site<'_>| {
        let checked = site.nodes.runtime.block_on(async { check(site, &site.node.table(site.table)?).await });
        checked.map_err(|Failed(deviation)| deviation)
    });
    Feature { front_end: FrontEnd::Rust, name, alters_table: false, check }
}

pub(super) fn features() -> Vec<Feature> {
    vec![
        feature("Reads, writes and counters", async |_, table| {
            table.write(&row(4, "Eve", 40)).await?;
            same(table.update_counter(&4, "n", 2).await?, 42)?;
            same(table.delete(&1).await?, true)?;
            same((table.read(&1).await?, table.read(&4).await?), (None, Some(row(4, "Eve", 42))))
        }),
        feature("`insert_new`", async |_, table| {
            same(table.insert_new(&row(1, "Eve", 0)).await?, false)?;
            same(table.insert_new_with_ttl(&row(4, "Eve", 0), DEADLINE).await?, true)?;
            same(table.ttl(&4).await?.is_some(), true)
        }),
        feature("`compare_and_swap`", async |_, table| {
            same(table.compare_and_swap(&row(2, "Bob", 20), &row(2, "Bob", 21)).await?, true)
        }),
        feature("`ttl`, `expire` and `persist`", async |_, table| {
            same((table.expire(&1, DEADLINE).await?, table.ttl(&1).await?.is_some()), (true, true))?;
            same((table.persist(&1).await?, table.ttl(&1).await?), (true, None))
        }),
        feature("Queries, `fold`, iteration and `count`", queries),
        feature("`write_all` of an untyped table", async |_, table| {
            let record = mnemon_term::to_record(&row(4, "Eve", 40)).map_err(Error::from)?;
            table.untyped().write_all(&[record]).await?;
            same(table.read(&4).await?, Some(row(4, "Eve", 40)))
        }),
        feature("`open_or_create` checks field types", wrong_type),
        feature("`dirty_read`", async |_, table| {
            (1..=3).try_for_each(|id| same(table.dirty_read(&id)?.map(|row| row.id), Some(id)))
        }),
        feature("`size` and `info`", async |_, table| {
            same(table.current_info().await?.size, 3)?;
            same((table.size(), table.info().size), (3, 3))
        }),
        feature("`table_names`", async |site, table| {
            same(site.node.table_names().contains(&table.name()), true)
        }),
        feature("`wait_for_tables`", async |site, _| {
            Ok(site.node.wait_for_tables(&[site.table], DEADLINE).await?)
        }),
        feature("Transactions on one key", transaction),
        feature("Read-only transactions with a search", async |site, table| {
            let found =
                site.node.transaction(async |tx| tx.select(table, &table.query(r#"{"name": "Bob"}"#)?).await);
            same(found.await?, vec![row(2, "Bob", 20)])
        }),
        feature("Joins", async |_, table| same(table.join(table, Row::N, Row::N).all().await?.len(), 3)),
        feature("Joins in transactions", async |site, table| {
            let namesakes = table.join(table, Row::NAME, Row::NAME);
            same(site.node.transaction(async |tx| tx.join(&namesakes).await).await?.len(), 5)
        }),
        feature("`snapshot`", async |_, table| {
            same(
                table.snapshot().await?.records,
                vec![row(1, "Ada", 10), row(2, "Bob", 20), row(3, "Ada", 30)],
            )
        }),
        feature("`subscribe`", subscription),
        feature("`fetch`", async |_, table| {
            let load = async { Ok::<_, Infallible>(Load::Commit(row(4, "Eve", 40))) };
            same(table.fetch(&4, load).await?, row(4, "Eve", 40))?;
            same(table.read(&4).await?, Some(row(4, "Eve", 40)))
        }),
        Feature { alters_table: true, ..feature("`feed`, `versions` and `watch`", history) },
        Feature { alters_table: true, ..feature("`add_index`", index) },
        Feature { alters_table: true, ..feature("`open_or_create` with new fields", new_fields) },
        Feature {
            alters_table: true,
            ..feature("`open_or_create` with a default that is not constant", varying_default)
        },
        Feature { alters_table: true, ..feature("`transform_table`", transformation) },
        Feature { alters_table: true, ..feature("Named migrations", migration) },
        Feature { alters_table: true, ..feature("Unique indexes", unique_index) },
        Feature { alters_table: true, ..feature("`OnDifference::Apply` with new bounds", new_bounds) },
    ]
}

async fn history(site: &Site<'_>, table: &Table<Row>) -> Checked {
    site.node.set_history(site.table, History::default()).await?;
    let (mut feed, mut large) =
        (table.feed(Cursor::now()).await?, table.find().filter(Row::N.gt(30)).watch().await?);
    same(large.next().await?, Update::Records(Vec::new()))?;
    table.write(&row(2, "Bob", 40)).await?;
    same(&feed.next().await?.changes[0].new[..], &[row(2, "Bob", 40)])?;
    same(&table.versions(&2).await?[0].old[..], &[row(2, "Bob", 20)])?;
    same(large.next().await?, Update::Entered(row(2, "Bob", 40)))
}

async fn queries(_: &Site<'_>, table: &Table<Row>) -> Checked {
    same(table.select(&table.query(r#"{"n":20}"#)?).await?, vec![row(2, "Bob", 20)])?;
    same(table.index_read("name", "Ada").await?, vec![row(1, "Ada", 10), row(3, "Ada", 30)])?;
    same(table.range(2..).await?, vec![row(2, "Bob", 20), row(3, "Ada", 30)])?;
    same(table.fold(0, |sum, row| sum + row.n).await?, 60)?;
    same((table.first().await?, table.next(&1).await?), (Some(1), Some(2)))?;
    same(table.count().await?, 3)
}

async fn transaction(site: &Site<'_>, table: &Table<Row>) -> Checked {
    let doubled = site.node.transaction(async |tx| {
        let n = tx.read(table, &1).await?.map_or(0, |row| row.n);
        tx.write_with_ttl(table, &row(1, "Ada", 2 * n), DEADLINE).await
    });
    doubled.await?;
    same((table.read(&1).await?, table.ttl(&1).await?.is_some()), (Some(row(1, "Ada", 20)), true))
}

async fn subscription(site: &Site<'_>, table: &Table<Row>) -> Checked {
    // On an eventual table, a write that is concurrent with the preceding clear may lose to it.
    let (other, marker) = (site.other_node.table(site.table)?, row(4, "marker", 0));
    table.write(&marker).await?;
    let arrived = async {
        while other.read(&4).await?.as_ref() != Some(&marker) {
            tokio::task::yield_now().await;
        }
        Ok::<_, Error>(())
    };
    same(tokio::time::timeout(DEADLINE, arrived).await.ok().transpose()?, Some(()))?;
    let mut events = table.subscribe()?;
    if table.untyped().is_remote() {
        // This event marks the start of the subscription.
        same(events.recv().await?, Some(Event::Lagged))?;
    }
    other.write(&row(4, "Eve", 40)).await?;
    loop {
        match tokio::time::timeout(DEADLINE, events.recv()).await {
            // The subscribed replica may be a third one.
            Ok(Ok(Some(Event::Written { new, .. }))) if new == marker => {}
            Ok(Ok(Some(Event::Written { new, .. }))) => return same(new, row(4, "Eve", 40)),
            other => return Err(Failed(Deviation::Wrong(format!("{other:?} instead of a write")))),
        }
    }
}

async fn index(site: &Site<'_>, table: &Table<Row>) -> Checked {
    site.node.add_index(site.table, "n").await?;
    same(table.index_read("n", &20).await?, vec![row(2, "Bob", 20)])
}

async fn new_fields(site: &Site<'_>, _: &Table<Row>) -> Checked {
    #[derive(Serialize, Deserialize)]
    struct Flagged {
        id: i64,
        #[serde(default)]
        is_new: bool,
        name: String,
        n: i64,
    }
    let table = site.node.open_or_create::<Flagged>(site.table).await?;
    same(table.read(&2).await?.map(|row| (row.is_new, row.n)), Some((false, 20)))
}

async fn varying_default(site: &Site<'_>, _: &Table<Row>) -> Checked {
    #[derive(Serialize, Deserialize)]
    struct Numbered {
        id: i64,
        name: String,
        n: i64,
        #[serde(default = "next_serial")]
        serial: u32,
    }
    fn next_serial() -> u32 {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }
    let table = site.node.open_or_create::<Numbered>(site.table).await?;
    let (first, second) = (table.read(&1).await?, table.read(&2).await?);
    same(first.zip(second).map(|(first, second)| first.serial == second.serial), Some(false))
}

#[derive(Serialize, Deserialize)]
struct Doubled {
    id: i64,
    name: String,
    twice: i64,
}

fn double(old: Row) -> Doubled {
    Doubled { id: old.id, name: old.name, twice: 2 * old.n }
}

async fn transformation(site: &Site<'_>, _: &Table<Row>) -> Checked {
    let table = site.node.transform_table(site.table, double).await?;
    same(table.read(&2).await?.map(|row| row.twice), Some(40))
}

async fn migration(site: &Site<'_>, _: &Table<Row>) -> Checked {
    let table = site.node.open_or_create::<Doubled>(site.table).migration("double", double).await?;
    same(table.read(&2).await?.map(|row| row.twice), Some(40))
}

async fn wrong_type(site: &Site<'_>, _: &Table<Row>) -> Checked {
    #[derive(Serialize, Deserialize)]
    struct Mistyped {
        id: i64,
        name: Vec<bool>,
        n: i64,
    }
    same(matches!(site.node.open_or_create::<Mistyped>(site.table).await, Err(Error::BadSchema(_))), true)
}

async fn unique_index(site: &Site<'_>, table: &Table<Row>) -> Checked {
    site.node.add_unique_index(site.table, "n").await?;
    same(matches!(table.write(&row(4, "Eve", 20)).await, Err(Error::Duplicate { .. })), true)
}

async fn new_bounds(site: &Site<'_>, _: &Table<Row>) -> Checked {
    let bounded = || site.node.open_or_create::<Row>(site.table).max_entries(1_000);
    same(bounded().await?.differences().len(), 1)?;
    bounded().on_difference(OnDifference::Apply).await?;
    same(bounded().await?.differences().len(), 0)
}
