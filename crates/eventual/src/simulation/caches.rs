//! A cache drops tombstones while a replica is cut off, and nothing that was deleted returns with that replica.

use mnemon_store::{GroupId, Victims};

use super::*;

const ABSENT: usize = 2;
const LIMIT: u64 = 2_000;
const WITH_TTL: Expiry = Expiry::At(10 * START_MS);

fn cache(victims: Victims, random: Random) -> Cluster {
    let cluster = Cluster::new(3, random);
    cluster.nodes.iter().for_each(|node| limit(node, LIMIT, victims));
    cluster
}

fn limit(node: &Node, bytes: u64, victims: Victims) {
    node.engine.limit_tombstones(TableId::of_group(GroupId::EVENTUAL, STRINGS), Some((bytes, victims)));
}

fn run(cluster: &Cluster, place: usize, ops: &[Op<'_>]) {
    ops.iter().for_each(|op| drop(cluster.nodes[place].run(STRINGS, op).unwrap()));
}

fn field(key: &'static str, name: &'static str) -> Op<'static> {
    let fields = vec![(name.as_bytes().into(), b"1"[..].into())];
    Op::FieldPut { key: key.as_bytes().into(), fields, when: When::Always }
}

fn count(key: &'static str) -> Op<'static> {
    Op::Increment { key: key.as_bytes().into(), by: 1 }
}

/// Writes and evicts keys for a minute, on the replicas other than [`ABSENT`].
fn churn(cluster: &Cluster) {
    for second in 0..60 {
        for key in (0..10).map(|number| format!("page{second}:{number}")) {
            run(cluster, second % 2, &[put_until(&key, "v", WITH_TTL), delete(&key)]);
        }
        cluster.nodes.iter().for_each(|node| node.clock.advance(1_000));
        for (place, other) in [(0, 1), (1, 0)] {
            while cluster.send_batch(place, other, true)
                && cluster.nodes[place].engine.lagging().contains(&number(other))
            {
                cluster.repair(other, place);
            }
        }
        cluster.nodes[..ABSENT].iter().for_each(|node| node.engine.forget());
    }
    assert!(cluster.nodes[..ABSENT].iter().all(|node| node.engine.tombstone_count() < 80));
}

fn keys_after_healing(cluster: &Cluster) -> Vec<String> {
    cluster.settle();
    assert_eq!(cluster.difference(), None);
    cluster.nodes[ABSENT].rows().into_keys().map(|(_, key)| String::from_utf8(key).unwrap()).collect()
}

#[test]
fn deleted_keys_stay_deleted_and_the_others_stay_cached() {
    for restarts in [false, true] {
        let mut cluster = cache(Victims::All, Seed::of("caches").random(0));
        let old = |key| put_until(key, "old", Expiry::Never);
        run(
            &cluster,
            0,
            &[
                old("kept"),
                old("deleted"),
                old("stale"),
                field("hash", "old"),
                count("counter"),
                count("hits"),
            ],
        );
        run(&cluster, ABSENT, &[count("counter")]);
        cluster.settle();
        run(&cluster, 0, &[put_until("stale", "new", Expiry::Never)]);
        run(&cluster, 0, &["deleted", "stale", "hash", "counter"].map(delete));
        churn(&cluster);
        for place in (0..ABSENT).filter(|_| restarts) {
            cluster.restart(place);
            limit(&cluster.nodes[place], LIMIT, Victims::All);
            cluster.repair(place, 1 - place);
        }
        run(&cluster, 0, &[field("hash", "new"), count("hits")]);
        run(&cluster, ABSENT, &[count("counter"), put_until("recent", "v", Expiry::Never)]);
        assert_eq!(keys_after_healing(&cluster), ["hits", "kept", "recent"], "restarts: {restarts}");
    }
}

#[test]
fn a_key_without_a_ttl_is_neither_lost_nor_revived() {
    let cluster = cache(Victims::Expiring, Seed::of("caches").random(0));
    let persistent = |key| put_until(key, "v", Expiry::Never);
    run(
        &cluster,
        0,
        &[
            persistent("kept"),
            persistent("deleted"),
            persistent("expired"),
            put_until("session", "v", WITH_TTL),
        ],
    );
    cluster.settle();
    run(&cluster, ABSENT, &[persistent("written apart"), persistent("deleted")]);
    cluster.nodes.iter().for_each(|node| node.clock.advance(1));
    run(
        &cluster,
        0,
        &[delete("deleted"), delete("session"), put_until("expired", "v", WITH_TTL), delete("expired")],
    );
    churn(&cluster);
    assert_eq!(keys_after_healing(&cluster), ["kept", "written apart"]);
}

#[test]
fn restarted_replicas_accept_their_own_old_rows_from_the_absent_one() {
    let mut cluster = cache(Victims::Expiring, Seed::of("caches").random(0));
    run(&cluster, 0, &[put_until("kept", "v", Expiry::Never)]);
    cluster.settle();
    for place in 0..ABSENT {
        cluster.nodes[place] = Node::start(place, 10 + number(place), START_MS + 1_000);
        limit(&cluster.nodes[place], LIMIT, Victims::Expiring);
        cluster.nodes[place].engine.forget();
        cluster.introduce(place);
    }
    (0..ABSENT).for_each(|place| cluster.repair(place, 1 - place));
    churn(&cluster);
    assert_eq!(keys_after_healing(&cluster), ["kept"]);
}

#[test]
fn a_key_that_gets_a_ttl_and_is_deleted_stays_deleted_while_a_replica_is_down() {
    const DOWN: usize = 3;
    let exchange = |cluster: &Cluster, places: &[usize]| {
        for (place, other) in places.iter().flat_map(|one| places.iter().map(move |other| (*one, *other))) {
            if place != other {
                cluster.send_batch(place, other, true);
                cluster.repair(other, place);
            }
        }
    };
    for (writer, restarts_again) in [(0, false), (1, false), (ABSENT, false), (0, true), (ABSENT, true)] {
        let mut cluster = Cluster::new(DOWN + 1, Seed::of("caches").random(0));
        cluster.nodes.iter().for_each(|node| limit(node, LIMIT, Victims::Expiring));
        cluster.settle();
        // Without the fourth replica, no other can confirm that it has all writes of the restarted one.
        let restart = |cluster: &mut Cluster| {
            cluster.restart(0);
            limit(&cluster.nodes[0], LIMIT, Victims::Expiring);
            exchange(cluster, &[0, 1]);
        };
        restart(&mut cluster);
        let keys = ["expiring", "overwritten", "hash", "counter"];
        let persistent = |key| put_until(key, "v", Expiry::Never);
        run(
            &cluster,
            writer,
            &[persistent(keys[0]), persistent(keys[1]), field(keys[2], "f"), count(keys[3])],
        );
        exchange(&cluster, &[0, 1, ABSENT]);
        run(&cluster, ABSENT, &[persistent("written apart")]);
        let expire = |key: &'static str| Op::ExpireAt {
            key: key.as_bytes().into(),
            at_ms: Some(10 * START_MS),
            when: ExpireWhen::Always,
        };
        run(
            &cluster,
            0,
            &[expire(keys[0]), put_until(keys[1], "w", WITH_TTL), expire(keys[2]), expire(keys[3])],
        );
        exchange(&cluster, &[0, 1]);
        if restarts_again {
            restart(&mut cluster);
        }
        run(&cluster, 0, &keys.map(delete));
        churn(&cluster);
        assert_eq!(keys_after_healing(&cluster), ["written apart"], "{writer}, {restarts_again}");
    }
}

#[test]
fn an_old_ttl_does_not_make_a_new_row_evictable() {
    let cluster = cache(Victims::Expiring, Seed::of("caches").random(0));
    let expire = |key: &'static str, at_ms| Op::ExpireAt {
        key: key.as_bytes().into(),
        at_ms,
        when: ExpireWhen::Always,
    };
    let at_ms = Some(10 * START_MS);
    run(&cluster, 0, &[field("hash", "old"), expire("hash", at_ms), put_until("persisted", "v", WITH_TTL)]);
    cluster.settle();
    run(&cluster, 0, &[delete("hash"), delete("persisted")]);
    churn(&cluster);
    run(&cluster, 0, &[field("hash", "new")]);
    run(&cluster, ABSENT, &[expire("persisted", None)]);
    let written = cluster.nodes[0].rows();
    assert_eq!(keys_after_healing(&cluster), ["hash"]);
    assert_eq!(cluster.nodes[ABSENT].rows(), written);
}

#[test]
fn replicas_that_drop_all_old_tombstones_still_converge() {
    let seed = Seed::of("replicas_that_drop_all_old_tombstones_still_converge");
    for round in 0..mnemon_testkit::scaled(60, 3_000) {
        let mut cluster = Cluster::new(3, seed.random(round));
        let victims = if round % 2 == 0 { Victims::All } else { Victims::Expiring };
        for _ in 0..4 {
            (0..20).for_each(|_| cluster.step());
            for node in &cluster.nodes {
                limit(node, 0, victims);
                node.clock.advance(6_000);
                node.engine.forget();
            }
        }
        cluster.settle();
        cluster.nodes.iter().for_each(|node| node.engine.compare_with_all());
        cluster.settle();
        assert_eq!(cluster.difference(), None, "round {round}");
    }
}
