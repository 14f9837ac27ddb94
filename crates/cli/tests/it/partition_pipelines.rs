//! Pipelines on partitions: commands on one key keep their order while partitions move.

use std::collections::BTreeMap;

use mnemon_testkit::{Random, Seed};
use redis::{Connection, Value};

use crate::cluster::{Cluster, ask};
use crate::process::{binary, finished, wait_until};

/// Increments and reads random keys and records in one pipeline. Each reply must equal the count so far.
fn count(client: &mut Connection, counts: &mut BTreeMap<(bool, u64), i64>, random: &mut Random) {
    let (mut pipeline, mut asked) = (redis::pipe(), Vec::new());
    for _ in 0..300 {
        let (is_record, key) = (random.chance(30), random.below(200));
        let by = i64::from(is_record || random.chance(70));
        match (is_record, by) {
            (true, _) => pipeline.cmd("T.COUNTER").arg("hits").arg(key).arg("count").arg(1),
            (false, 1) => pipeline.cmd("INCR").arg(key),
            (false, _) => pipeline.cmd("GET").arg(key),
        };
        asked.push(((is_record, key), by));
    }
    let answers: Vec<Value> = pipeline.ignore_errors().query(client).expect("the node answers");
    assert_eq!(answers.len(), asked.len());
    for ((key, by), answer) in asked.into_iter().zip(answers) {
        let count = counts.entry(key).or_default();
        *count += by;
        let answer: Option<i64> = redis::from_redis_value(answer).expect("it is a number");
        assert_eq!(answer.unwrap_or(0), *count, "{key:?}");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn commands_on_one_key_keep_their_order_in_a_pipeline_while_partitions_move() {
    let seed = Seed::of("commands_on_one_key_keep_their_order");
    let (mut random, mut counts) = (seed.random(0), BTreeMap::new());
    let mut cluster = Cluster::found("partition-pipelines", &["--resp-threads", "3"]);
    cluster.join();
    let mut client = cluster.client(0);
    for command in [
        "T.PLACE db1 PARTITIONS 6 COPIES 1 STORAGE ram",
        "T.CREATE hits ATTRS id:int,count:int PARTITIONS 6 COPIES 1 STORAGE ram",
        "SELECT 1",
    ] {
        ask::<()>(&mut client, &command.split(' ').collect::<Vec<_>>()).expect(command);
    }
    count(&mut client, &mut counts, &mut random);
    cluster.join();
    let target = cluster.node(0).http();
    wait_until(|| {
        count(&mut client, &mut counts, &mut random);
        let shown = finished(binary().args(["ctl", "placement", "-o", "json", "--connect", &target]));
        let groups: Vec<serde_json::Value> = serde_json::from_slice(&shown.stdout).expect("it is JSON");
        let on_third = groups.iter().filter(|group| group["nodes"] == serde_json::json!(["n3"]));
        on_third.filter_map(|group| group["tables"].as_array()).flatten().count() >= 4
    });
    count(&mut client, &mut counts, &mut random);
}
