//! Twenty everyday queries through the Rust library, compared with SQLite in memory.
//!
//! Both sides have the same rows and indexes, and return owned values. SQLite reuses its prepared statements and has
//! run `ANALYZE`, while Mnemon builds and plans each query anew.

mod shop;

use std::io::Write;
use std::time::Duration;

use mnemon::join::{count, max, min, sum};
use mnemon::{Filter, Node};
use rusqlite::Connection;
use rusqlite::types::Value;

use self::shop::{Order, Shop, User, email};
use crate::clock::now;
use crate::error::Error;
use crate::options::Options;
use crate::report::{Record, Report};
use crate::statistics::{median, ratios};

const BENCH: &str = "queries";
/// A run repeats its query for about this long.
const RUN: Duration = Duration::from_millis(40);

/// The mean time of a call in µs. Its argument is below `bound`, and changes from call to call.
pub(crate) async fn time<E>(
    bound: u32,
    seed: u32,
    call: impl AsyncFn(u32) -> Result<usize, E>,
) -> Result<f64, E> {
    let (began, mut calls) = (now(), 0_u32);
    while began.elapsed() < RUN {
        std::hint::black_box(call((seed << 20 | calls).wrapping_mul(2_654_435_761) % bound).await?);
        calls += 1;
    }
    Ok(began.elapsed().as_secs_f64() * 1e6 / f64::from(calls))
}

struct Comparison<'o> {
    sqlite: Connection,
    users: u32,
    options: &'o Options,
    results: Vec<(f64, Record)>,
}

impl Comparison<'_> {
    /// Measures one query, whose sides return their number of rows. In `sql`, `?1` is the argument.
    async fn add(
        &mut self,
        name: &str,
        sql: &str,
        ours: impl AsyncFn(u32) -> Result<usize, mnemon::Error>,
    ) -> Result<(), Error> {
        if !self.options.wants_program(name) {
            return Ok(());
        }
        let theirs = async |argument: u32| {
            let mut statement = self.sqlite.prepare_cached(sql)?;
            let (columns, arguments) = (statement.column_count(), [argument]);
            let arguments = rusqlite::params_from_iter(&arguments[..statement.parameter_count()]);
            let rows = statement.query_map(arguments, |row| (0..columns).map(|at| row.get(at)).collect())?;
            rows.collect::<Result<Vec<Vec<Value>>, _>>().map(|rows| rows.len())
        };
        let rows = [ours(7).await?, theirs(7).await?];
        if rows[0] != rows[1] {
            return Err(Error::Embedded(format!("{name}: Mnemon and SQLite return {rows:?} rows")));
        }
        let (mut own, mut other) = (Vec::new(), Vec::new());
        for run in 0..self.options.runs {
            own.push(time(self.users, run, &ours).await?);
            other.push(time(self.users, run, &theirs).await?);
        }
        let ratio = median(&ratios(&own, &other));
        let record = Record::new(BENCH).with("query", name).with("rows", rows[0]);
        let record = record.figure("mnemon_us", median(&own)).figure("sqlite_us", median(&other));
        self.results.push((ratio.unwrap_or_default(), record.figure("ratio", ratio)));
        Ok(())
    }
}

async fn lookups(of: &mut Comparison<'_>, Shop { users, orders }: &Shop) -> Result<(), Error> {
    let find = async |filter: Filter<Order>| Ok(orders.find().filter(filter).all().await?.len());
    let sql = "SELECT * FROM orders WHERE id = ?1";
    of.add("by key", sql, async |id| Ok(orders.read(&id).await?.iter().len())).await?;
    let sql = "SELECT * FROM users WHERE email = 'user' || ?1 || '@example.com'";
    let by_email = async |id| Ok(users.find().filter(User::EMAIL.eq(email(id))).all().await?.len());
    of.add("by unique string", sql, by_email).await?;
    let sql =
        "SELECT * FROM users WHERE email >= 'user' || (?1 + 1000) AND email < 'user' || (?1 + 1000) || '~'";
    let by_prefix = async |id| {
        Ok(users.find().filter(User::EMAIL.starts_with(&format!("user{}", id + 1_000))).all().await?.len())
    };
    of.add("by prefix", sql, by_prefix).await?;
    of.add("by index", "SELECT * FROM orders WHERE user = ?1", async |id| find(Order::USER.eq(id)).await)
        .await?;
    let sql = "SELECT * FROM orders WHERE id >= ?1 AND id < ?1 + 100";
    of.add("key range", sql, async |id| Ok(orders.range(id..id + 100).await?.len())).await?;
    let sql = "SELECT * FROM orders WHERE total >= ?1 AND total < ?1 + 100";
    of.add("index range", sql, async |id| find(Order::TOTAL.ge(id).and(Order::TOTAL.lt(id + 100))).await)
        .await?;
    let list = Vec::from_iter((0..50).map(|at| format!("?1 + {}", at * 997))).join(",");
    let sql = format!("SELECT * FROM orders WHERE total IN ({list})");
    of.add("in of 50", &sql, async |id| find(Order::TOTAL.is_in((0..50).map(|at| id + at * 997))).await)
        .await?;
    let sql = "SELECT * FROM orders WHERE user = ?1 OR total = ?1";
    of.add("or of two indexes", sql, async |id| find(Order::USER.eq(id).or(Order::TOTAL.eq(id))).await)
        .await?;
    let sql = "SELECT * FROM orders WHERE note = 'absent'";
    of.add("full scan", sql, async |_| find(Order::NOTE.eq("absent")).await).await
}

async fn rankings(of: &mut Comparison<'_>, Shop { users, orders }: &Shop) -> Result<(), Error> {
    let top = |find: mnemon::Find<Order>| async move { Ok(find.limit(10).all().await?.len()) };
    let sql = "SELECT * FROM orders ORDER BY total DESC LIMIT 10";
    of.add("top ten", sql, async |_| top(orders.find().order_by_descending(Order::TOTAL)).await).await?;
    let sql = "SELECT * FROM orders WHERE id > ?1 ORDER BY id LIMIT 10";
    of.add("next page", sql, async |id| {
        top(orders.find().filter(Order::ID.gt(id)).order_by(Order::ID)).await
    })
    .await?;
    let sql = "SELECT * FROM orders WHERE status = ?1 % 4 ORDER BY created DESC LIMIT 10";
    let latest = async |id| {
        top(orders.find().filter(Order::STATUS.eq(id % 4)).order_by_descending(Order::CREATED)).await
    };
    of.add("latest in a composite index", sql, latest).await?;
    let sql = "SELECT * FROM orders WHERE user >= 10 ORDER BY total LIMIT 10";
    let broad = async |_| top(orders.find().filter(Order::USER.ge(10_u32)).order_by(Order::TOTAL)).await;
    of.add("top ten of a broad range", sql, broad).await?;
    of.add("count", "SELECT count(*) FROM orders", async |_| orders.find().count().await.map(|_| 1)).await?;
    let sql = "SELECT count(*) FROM orders WHERE user = ?1";
    of.add("count by index", sql, async |id| {
        orders.find().filter(Order::USER.eq(id)).count().await.map(|_| 1)
    })
    .await?;

    let sales = || orders.join(users, Order::USER, User::ID);
    let from = "FROM orders JOIN users ON user = users.id";
    let sql = format!("SELECT (SELECT min(total) {from}), (SELECT max(total) {from})");
    let extremes = async |_| Ok(sales().select((min(Order::TOTAL), max(Order::TOTAL))).all().await?.len());
    of.add("min and max of a join", &sql, extremes).await?;
    let sql = format!("SELECT * {from} WHERE orders.id = ?1");
    of.add("join by key", &sql, async |id| Ok(sales().filter(Order::ID.eq(id)).all().await?.len())).await?;
    let sql = format!("SELECT * {from} WHERE email = 'user' || ?1 || '@example.com'");
    let of_user = async |id| Ok(sales().filter(User::EMAIL.eq(email(id))).all().await?.len());
    of.add("join from its second table", &sql, of_user).await?;
    let sql = format!("SELECT * {from} ORDER BY total DESC LIMIT 10");
    let best = async |_| Ok(sales().order_by_descending(Order::TOTAL).limit(10).all().await?.len());
    of.add("top ten of a join", &sql, best).await?;
    let sql = format!("SELECT country, count(*), sum(total) {from} GROUP BY country");
    let by_country =
        async |_| Ok(sales().select((User::COUNTRY, count(), sum(Order::TOTAL))).all().await?.len());
    of.add("grouped join", &sql, by_country).await
}

async fn measure(options: &Options) -> Result<Vec<(f64, Record)>, Error> {
    let users = if options.quick { 1_000 } else { 100_000 };
    let node = Node::builder().start().await.map_err(|cause| Error::Embedded(cause.to_string()))?;
    let shop = Shop::fill(&node, users).await?;
    let mut comparison = Comparison { sqlite: shop::in_sqlite(users)?, users, options, results: Vec::new() };
    Box::pin(lookups(&mut comparison, &shop)).await?;
    Box::pin(rankings(&mut comparison, &shop)).await?;
    node.shutdown().await;
    Ok(comparison.results)
}

/// Measures all queries, and reports them with the worst ratio first.
///
/// # Errors
/// Fails if a side fails, if the sides return different numbers of rows, or if the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>) -> Result<(), Error> {
    let runtime = tokio::runtime::Runtime::new().map_err(|cause| Error::Embedded(cause.to_string()))?;
    let mut results = runtime.block_on(measure(options))?;
    results.sort_by(|one, other| other.0.total_cmp(&one.0));
    let (ratios, records): (Vec<f64>, Vec<Record>) = results.into_iter().unzip();
    let summary = Record::new(BENCH).with("peer", format!("SQLite {}", rusqlite::version()));
    records
        .into_iter()
        .chain([summary.figure("median_ratio", median(&ratios))])
        .try_for_each(|record| report.add(record))
}
