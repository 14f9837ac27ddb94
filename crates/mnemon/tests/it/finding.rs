//! The query builder, `update` and `read_many`.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use mnemon::query::Access;
use mnemon::testing::TestCluster;
use mnemon::{Cursor, Error, Find, Kind, Record};
use serde::{Deserialize, Serialize};

use crate::placements::{STRONG, define};

#[derive(Record, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[index(owner, rank)]
struct Task {
    id: u32,
    #[index]
    owner: String,
    rank: u32,
}

fn task(id: u32) -> Task {
    Task { id, owner: ["Ada", "Bob"][id as usize % 2].into(), rank: id * 7 % 10 }
}

async fn by_pages(find: &Find<Task>) -> Vec<Task> {
    let mut page = find.page(97).await.unwrap();
    while page.next.is_some() {
        let next = find.clone().after(page.next).page(97).await.unwrap();
        page.records.extend(next.records);
        page.next = next.next;
    }
    page.records
}

#[tokio::test]
async fn pages_streams_and_counts_return_each_record_once() {
    let node = crate::node().await;
    for kind in Kind::ALL {
        let tasks = node.define::<Task>(kind.as_str()).kind(kind).await.unwrap();
        let all = Vec::from_iter(
            (0..1_100).map(|at| Task { id: if kind == Kind::Bag { at / 4 } else { at }, ..task(at) }),
        );
        all.iter().for_each(|task| tasks.dirty_write(task).unwrap());
        let of_ada = tasks.find().filter(Task::OWNER.eq("Ada"));
        let mut expected = Vec::from_iter(all.iter().filter(|task| task.owner == "Ada").cloned());
        expected.sort();
        for unsorted in [&of_ada, &tasks.find().filter(Task::OWNER.ne("Bob"))] {
            let mut streamed: Vec<Task> = unsorted.stream().try_collect().await.unwrap();
            streamed.sort();
            assert_eq!((&streamed, &by_pages(unsorted).await), (&expected, &expected));
            assert_eq!((unsorted.count().await, unsorted.clone().limit(3).count().await), (Ok(550), Ok(3)));
        }
        let mixed = of_ada.clone().order_by_descending(Task::RANK).order_by(Task::ID);
        expected.sort_by_key(|task| std::cmp::Reverse(task.rank));
        assert_eq!(
            (mixed.first().await.unwrap().as_ref(), &by_pages(&mixed).await),
            (expected.first(), &expected)
        );
        let by_rank = of_ada.order_by(Task::RANK);
        expected.sort_by_key(|task| task.rank);
        assert_eq!(by_rank.stream().try_collect::<Vec<_>>().await.unwrap(), expected);
        assert!(kind == Kind::Bag || by_rank.explain().unwrap().access == Access::Index("owner+rank".into()));
    }
}

#[tokio::test]
async fn a_cursor_outlives_its_record_but_fits_no_other_order() {
    let node = crate::node().await;
    let tasks = node.define::<Task>("tasks").await.unwrap();
    (0..3).for_each(|id| tasks.dirty_write(&task(id)).unwrap());
    let by_rank = tasks.find().order_by(Task::RANK);
    let text = serde_json::to_string(&by_rank.page(1).await.unwrap().next).unwrap();
    let cursor: Cursor = serde_json::from_str(&text).unwrap();
    tasks.remove(&0).await.unwrap();
    assert_eq!(by_rank.after(cursor.clone()).all().await.unwrap(), [2, 1].map(task));
    let other = tasks.find().order_by_descending(Task::RANK).after(cursor).all().await;
    assert!(matches!((other, "AA!".parse::<Cursor>()), (Err(Error::BadQuery(_)), Err(Error::BadQuery(_)))));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_updates_of_one_key_are_all_applied() {
    let cluster = TestCluster::start(2).await.unwrap();
    for placement in STRONG.into_iter().chain(["local"]) {
        let tasks = define::<Task>(&cluster[1], placement).await.unwrap();
        tasks.write_with_ttl(&task(0), Duration::from_secs(3_600)).await.unwrap();
        let updates = std::iter::repeat_n(tasks.clone(), 8).map(|tasks| async move {
            let updated = tasks.update(&0, |task| task.rank += 1).await.unwrap().unwrap();
            // These futures must be `Send` too.
            let (page, count) = (tasks.find().page(1).await.unwrap(), tasks.find().count().await.unwrap());
            assert_eq!((page.records.len(), count, tasks.read_many(&[0, 1]).await.unwrap().len()), (1, 1, 2));
            updated.rank
        });
        assert_eq!(tokio::task::JoinSet::from_iter(updates).join_all().await.iter().sum::<u32>(), 36);
        assert!(matches!(tasks.update(&0, |task| task.id = 1).await, Err(Error::BadRecord { .. })));
        assert_eq!(tasks.update(&1, |task| task.rank = 1).await, Ok(None));
        assert_eq!(tasks.read_many([1, 0]).await.unwrap(), [None, Some(Task { rank: 8, ..task(0) })]);
        assert!(tasks.ttl(&0).await.unwrap().is_some(), "{placement}");
    }
    cluster.shutdown().await;
}
