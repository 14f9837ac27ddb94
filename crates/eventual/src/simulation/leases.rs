//! Other nodes' changes invalidate the leases of running loads.

use mnemon_store::Lease;

use super::*;

fn settled_pair() -> Cluster {
    let cluster = Cluster::new(2, Seed::of("leases").random(0));
    cluster.settle();
    cluster
}

fn lease(node: &Node, key: &str) -> Lease {
    node.engine.table_numbered(STRINGS).unwrap().copy.lease(key.as_bytes())
}

#[test]
fn a_change_on_another_node_ends_the_lease_of_an_absent_key() {
    let put = || put_until("k", "new", Expiry::Never);
    for ops in [vec![put()], vec![delete("k")], vec![put(), delete("k")], vec![Op::Clear]] {
        let cluster = settled_pair();
        let (loading, unrelated) = (lease(&cluster.nodes[0], "k"), lease(&cluster.nodes[0], "other"));
        for op in &ops {
            cluster.nodes[1].run(STRINGS, op).unwrap();
        }
        cluster.settle();
        assert!(!loading.holds(), "{ops:?}");
        assert_eq!(unrelated.holds(), !matches!(ops[0], Op::Clear), "{ops:?}");
    }
}

#[test]
fn a_deletion_ends_a_lease_only_when_it_first_arrives() {
    let cluster = settled_pair();
    cluster.nodes[1].run(STRINGS, &put_until("k", "old", Expiry::Never)).unwrap();
    cluster.nodes[1].run(STRINGS, &delete("k")).unwrap();
    for is_repeated in [false, true] {
        let loading = lease(&cluster.nodes[0], "k");
        cluster.repair(0, 1);
        assert_eq!(loading.holds(), is_repeated);
    }
}
