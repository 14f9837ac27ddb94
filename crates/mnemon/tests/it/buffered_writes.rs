//! Transactions that buffer their writes on the coordinator, compared with those on a local table.

use std::cell::Cell;

use mnemon::{Error, Kind, Node, Placement, Table, Transaction};
use mnemon_testkit::{Random, Seed};

use crate::cluster::{cluster_with, stop};
use crate::remote::on;

type Account = (u32, i64);

#[derive(Clone, Debug)]
enum Step {
    Read(u32),
    Write(Account),
    InsertNew(Account),
    Delete(u32),
    DeleteObject(Account),
    /// Fails if the sum overflows.
    Count(u32, i64),
    Search,
    Nested {
        steps: Vec<Step>,
        fails: bool,
    },
}

fn steps(random: &mut Random, depth: usize) -> Vec<Step> {
    let step = |random: &mut Random| {
        let account = (random.below(6) as u32, random.pick(&[1, 2, i64::MAX]));
        match random.below(if depth < 2 { 16 } else { 13 }) {
            0..=2 => Step::Read(account.0),
            3..=5 => Step::Write(account),
            6 | 7 => Step::InsertNew(account),
            8 => Step::Delete(account.0),
            9 => Step::DeleteObject(account),
            10 | 11 => Step::Count(account.0, 1),
            12 => Step::Search,
            _ => Step::Nested { steps: steps(random, depth + 1), fails: random.chance(50) },
        }
    };
    (0..random.within(1..=6)).map(|_| step(random)).collect()
}

/// Appends the result of each step to `results`.
async fn run(
    tx: &Transaction,
    table: &Table<Account>,
    steps: &[Step],
    results: &mut Vec<String>,
) -> Result<(), Error> {
    for step in steps {
        let result = match step {
            Step::Read(key) => format!("{:?}", tx.read(table, key).await?),
            Step::Write(account) => format!("{:?}", tx.write(table, account).await?),
            Step::InsertNew(account) => format!("{:?}", tx.insert_new(table, account).await?),
            Step::Delete(key) => format!("{:?}", tx.delete(table, key).await?),
            Step::DeleteObject(account) => format!("{:?}", tx.delete_object(table, account).await?),
            Step::Count(key, by) => format!("{:?}", tx.update_counter(table, key, "val", *by).await.ok()),
            Step::Search => format!("{:?}", tx.range(table, ..).await?),
            Step::Nested { steps, fails } => {
                let nested = tx.nested(async |inner| {
                    Box::pin(run(&inner, table, steps, results)).await?;
                    if *fails { Err(Error::Aborted("on purpose".to_owned())) } else { Ok(()) }
                });
                format!("{:?}", nested.await)
            }
        };
        results.push(result);
    }
    Ok(())
}

/// The results of the steps, the number of attempts, and the table's records afterwards.
async fn outcome(node: &Node, table: &Table<Account>, steps: &[Step]) -> (Vec<String>, u32, Vec<Account>) {
    let attempts = Cell::new(0);
    let results = node.transaction(async |tx| {
        attempts.set(attempts.get() + 1);
        let mut results = Vec::new();
        run(&tx, table, steps, &mut results).await.map(|()| results)
    });
    (results.await.unwrap(), attempts.get(), table.range(..).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn random_transactions_behave_as_on_a_local_table() {
    let seed = Seed::of("random_transactions_behave_as_on_a_local_table");
    let nodes =
        cluster_with("buffered_writes", 3, |node| node.resp(([127, 0, 0, 1], 0).into()).resp_threads(2))
            .await;
    let (node, alone) = (&nodes[2], Node::builder().start().await.unwrap());
    let open = |name| node.open_or_create::<Account>(name).kind(Kind::OrderedSet);
    let local = alone.open_or_create::<Account>("local").kind(Kind::OrderedSet).await.unwrap();
    let remote = open("remote").copies(on(&["n1", "n2"])).await.unwrap();
    let spread = open("spread").partitioned(6).copies(Placement::Count(2)).await.unwrap();
    for round in 0..60 {
        let steps = steps(&mut seed.random(round), 0);
        let expected = outcome(&alone, &local, &steps).await;
        for table in [&remote, &spread] {
            assert_eq!(outcome(node, table, &steps).await, expected, "{}: {steps:?}", table.name());
        }
    }
    alone.shutdown().await;
    stop(nodes).await;
}
