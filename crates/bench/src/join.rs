//! Joins 100,000 orders with 10,000 users, compared with QLC over Mnesia. Both sides run outside a transaction, and
//! build a list of pairs. In the case `key`, Mnemon soon replaces its lookups with a hash table.

use std::io::Write;

use mnemon::Node;
use mnemon::join::Join;
use serde::{Deserialize, Serialize};

use crate::clock::now;
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::erlang::Erlang;
use crate::report::{Record, Report};
use crate::statistics::{median, ratios};

/// The names of the joins, in the order of their results.
pub(crate) const CASES: [&str; 3] = ["key", "index", "hash"];

#[derive(mnemon::Record, Serialize, Deserialize)]
struct User {
    id: u32,
    code: u32,
    age: u32,
}

#[derive(mnemon::Record, Serialize, Deserialize)]
struct Order {
    id: u32,
    #[index]
    user: u32,
    code: u32,
}

/// Measures each join, alternating between Mnemon and QLC.
///
/// # Errors
/// Fails if a side fails or returns the wrong number of rows, or if the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    let runtime = tokio::runtime::Runtime::new().map_err(|cause| Error::Embedded(cause.to_string()))?;
    let (orders, users): (u32, u32) = if options.quick { (10_000, 1_000) } else { (100_000, 10_000) };
    let (mut ours, mut theirs) = (Vec::<[f64; 3]>::new(), Vec::<[f64; 3]>::new());
    let mut peer = String::new();
    for round in 0..options.runs {
        ours.push(runtime.block_on(measure(orders, users))?);
        let measured = match erlang {
            Presence::Present(erlang) => erlang.qlc(orders, users)?,
            Presence::Absent(reason) => Presence::Absent(reason.clone()),
        };
        match measured {
            Presence::Present((name, seconds)) => {
                peer = name;
                theirs.push(seconds);
            }
            Presence::Absent(reason) if round == 0 => report.absent("join", "qlc", &reason)?,
            Presence::Absent(_) => {}
        }
    }
    for (at, case) in CASES.into_iter().enumerate() {
        let [ours, theirs] =
            [&ours, &theirs].map(|runs| Vec::from_iter(runs.iter().map(|seconds| seconds[at] * 1e3)));
        let speeds = ratios(&theirs, &ours);
        report.add(
            Record::new("join")
                .with("case", case)
                .with("rows", orders)
                .figure("ms", median(&ours))
                .with("peer", peer.as_str())
                .figure("qlc_ms", median(&theirs))
                .figure("speed", median(&speeds))
                .figures("speeds", &speeds),
        )?;
    }
    Ok(())
}

async fn measure(rows: u32, user_count: u32) -> Result<[f64; 3], Error> {
    let node = Node::builder().start().await.map_err(|cause| Error::Embedded(cause.to_string()))?;
    let (users, orders) = (node.define::<User>("users").await?, node.define::<Order>("orders").await?);
    for id in 0..user_count {
        users.write(&User { id, code: id, age: id % 80 }).await?;
    }
    for id in 0..rows {
        orders.write(&Order { id, user: id % user_count, code: id % user_count }).await?;
    }
    let columns = (Order::ID, User::AGE);
    let seconds = [
        fastest(orders.join(&users, Order::CODE, User::ID).select(columns), rows).await?,
        fastest(users.join(&orders, User::CODE, Order::USER).select(columns), rows).await?,
        fastest(orders.join(&users, Order::CODE, User::CODE).select(columns), rows).await?,
    ];
    node.shutdown().await;
    Ok(seconds)
}

/// The fastest of three evaluations, in seconds.
async fn fastest<T>(join: Join<T, (u32, u32)>, rows: u32) -> Result<f64, Error> {
    let mut best = f64::INFINITY;
    for _ in 0..3 {
        let began = now();
        let found = join.all().await?.len();
        best = best.min(began.elapsed().as_secs_f64());
        if found != rows as usize {
            return Err(Error::Embedded(format!("the join returned {found} rows instead of {rows}")));
        }
    }
    Ok(best)
}
