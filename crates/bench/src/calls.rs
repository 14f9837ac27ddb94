//! The time of each call of the Rust library that returns little, on a thousand rows and on a million.

use std::io::Write;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use mnemon::{Kind, Node};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::options::Options;
use crate::queries::time;
use crate::report::{Record, Report};

const TTL: Duration = Duration::from_secs(3_600);

#[derive(mnemon::Record, Serialize, Deserialize, Clone, PartialEq)]
struct Item {
    id: u32,
    #[index]
    code: u32,
    stock: i64,
}

fn item(id: u32) -> Item {
    Item { id, code: id, stock: 0 }
}

/// Times each call in µs, and names it by its source.
macro_rules! timed {
    ($rows:expr, |$id:ident| $($call:expr;)*) => {
        vec![$((
            stringify!($call),
            Box::pin(time($rows, 0, async |$id: u32| {
                let _ = $id;
                std::hint::black_box(&$call);
                Ok::<_, mnemon::Error>(0)
            }))
            .await?,
        )),*]
    };
}

async fn measure(kind: Kind, rows: u32) -> Result<Vec<(&'static str, f64)>, Error> {
    let node = Node::builder().start().await.map_err(|cause| Error::Embedded(cause.to_string()))?;
    let table = node.define::<Item>("items").kind(kind).await?;
    for id in 0..rows {
        table.write(&item(id)).await?;
    }
    let code = |id: u32| table.find().filter(Item::CODE.eq(id));
    let mut times = timed!(rows, |id|
        table.size();
        table.info();
        table.count().await?;
        table.current_info().await?;
        table.read(&id).await?;
        table.dirty_read(&id)?;
        table.lookup(&id).await?;
        table.contains_key(&id).await?;
        table.read_many([id, id + 1]).await?;
        table.first::<u32>().await?;
        table.last::<u32>().await?;
        table.next(&id).await?;
        table.prev(&id).await?;
        table.index_read("code", &id).await?;
        table.select(&table.query(&format!(r#"{{"code":{id}}}"#))?).await?;
        table.snapshot().await?;
        table.subscribe()?;
        table.find().first().await?;
        table.find().count().await?;
        table.find().stream().try_next().await?;
        table.find().page(10).await?;
        table.find().order_by(Item::CODE).page(10).await?;
        table.find().order_by(Item::CODE).stream().try_next().await?;
        code(id).all().await?;
        code(id).count().await?;
        code(id).stream().try_next().await?;
        table.join(&table, Item::ID, Item::CODE).limit(1).all().await?;
        node.transaction(async |tx| tx.read(&table, &id).await).await?;
        node.transaction(async |tx| tx.find(&table).filter(Item::CODE.eq(id)).all().await).await?;
        node.transaction(async |tx| tx.find(&table).order_by(Item::CODE).first().await).await?;
        node.transaction(async |tx| tx.write(&table, &item(id)).await).await?;
        node.table::<Item>("items")?;
        table.write(&item(id)).await?;
        table.dirty_write(&item(id))?;
        table.insert_new(&item(id)).await?;
        table.compare_and_swap(&item(id), &item(id)).await?;
        table.update_counter(&id, "stock", 1).await?;
        (table.delete(&id).await?, table.write(&item(id)).await?);
        table.write_with_ttl(&item(id), TTL).await?;
        table.expire(&id, TTL).await?;
        table.ttl(&id).await?;
        table.persist(&id).await?;
    );
    if kind == Kind::OrderedSet {
        times.extend(timed!(rows, |id| table.range(id..id + 10).await?;));
    }
    node.shutdown().await;
    Ok(times)
}

/// Measures all calls on both kinds of table, and reports them with the greatest growth first.
///
/// # Errors
/// Fails if a call fails, or the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>) -> Result<(), Error> {
    let runtime = tokio::runtime::Runtime::new().map_err(|cause| Error::Embedded(cause.to_string()))?;
    let (many, mut results) = (if options.quick { 20_000 } else { 1_000_000 }, Vec::new());
    for (name, kind) in [("set", Kind::Set), ("ordered_set", Kind::OrderedSet)] {
        let [small, large] = [1_000, many].map(|rows| runtime.block_on(Box::pin(measure(kind, rows))));
        for ((call, small), (_, large)) in small?.into_iter().zip(large?) {
            let record = Record::new("calls").with("kind", name).figure("small_us", Some(small));
            let record = record.figure("large_us", Some(large)).figure("growth", Some(large / small));
            results.push((
                large / small,
                record.with("call", Vec::from_iter(call.split_whitespace()).join(" ")),
            ));
        }
    }
    results.sort_by(|one, other| other.0.total_cmp(&one.0));
    results.into_iter().try_for_each(|(_, record)| report.add(record))
}
