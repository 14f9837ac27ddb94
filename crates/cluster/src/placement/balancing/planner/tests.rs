//! The planner reaches its goals with a minimum of moves.

use std::collections::BTreeSet;

use mnemon_testkit::Seed;

use super::{Assignment, NodeState, Plan, count};

fn table(count: u128, copies: usize, nodes: u128) -> Assignment {
    let holders = |partition: u128| (partition..).take(copies).map(|node| node % nodes).collect();
    Assignment { partitions: (0..count).map(holders).collect(), copies, in_ram: false, is_eventual: false }
}

fn in_ram(table: Assignment) -> Assignment {
    Assignment { in_ram: true, ..table }
}

fn plan(tables: &[Assignment], nodes: u128) -> Plan {
    let nodes = (0..nodes).map(|node| (node, NodeState::Up)).collect();
    Plan { tables: tables.to_vec(), nodes, ..Plan::default() }
}

/// Runs all steps and returns the number of replicas that had to be copied.
fn settle(plan: &mut Plan) -> usize {
    let (mut made, mut tables) = (0, plan.tables.clone());
    for (number, step) in plan.enumerate() {
        assert!(number < 10_000, "it does not end: {step:?}");
        let before =
            std::mem::replace(&mut tables[step.table].partitions[step.partition], step.nodes.clone());
        if !step.is_empty {
            assert!(step.nodes.iter().any(|node| before.contains(node)), "a node that has the rows stays");
            made += step.nodes.iter().filter(|node| !before.contains(node)).count();
        }
    }
    made
}

fn share(table: &Assignment, node: u128) -> usize {
    count([table]).get(&node).copied().unwrap_or(0)
}

fn assert_even(plan: &Plan) {
    for table in &plan.tables {
        let counts = count([table]);
        let shares: BTreeSet<usize> =
            plan.nodes.keys().map(|node| counts.get(node).copied().unwrap_or(0)).collect();
        assert!(shares.last().unwrap() - shares.first().unwrap() <= 1, "{shares:?}");
        assert!(table.partitions.iter().all(|holders| holders.len() == table.copies));
    }
}

#[test]
fn a_node_that_joins_gets_its_share_and_nothing_else_moves() {
    for copies in 1..=3 {
        assert_eq!(settle(&mut plan(&[table(64, copies, 5)], 5)), 0);
        let mut plan = plan(&[table(64, copies, 5)], 6);
        assert_eq!(settle(&mut plan), 64 * copies / 6);
        assert_even(&plan);
    }
}

#[test]
fn a_join_among_a_thousand_nodes_moves_a_thousandth() {
    let mut plan = plan(&[table(1_024, 3, 999)], 999);
    settle(&mut plan);
    plan.nodes.insert(999, NodeState::Up);
    assert_eq!(settle(&mut plan), 3 * 1_024 / 1_000);
    assert_even(&plan);
}

#[test]
fn a_node_that_joins_gets_its_share_of_each_table() {
    let mut plan = plan(&[table(16, 2, 2), table(16, 2, 2)], 4);
    assert_eq!(settle(&mut plan), 32);
    assert_even(&plan);
}

#[test]
fn many_small_tables_are_spread_over_all_nodes() {
    let mut plan = plan(&vec![table(1, 1, 4); 12], 4);
    assert_eq!(settle(&mut plan), 9);
    assert_eq!(Vec::from_iter(count(&plan.tables).into_values()), [3; 4]);
}

#[test]
fn copies_of_a_node_are_made_anew_when_it_is_lost_and_not_while_it_is_away() {
    let mut plan = plan(&[table(64, 2, 5)], 5);
    let had = share(&plan.tables[0], 3);
    plan.nodes.insert(3, NodeState::Away);
    assert_eq!(settle(&mut plan), 0);
    plan.nodes.remove(&3);
    assert_eq!(settle(&mut plan), had);
    assert_even(&plan);
}

#[test]
fn a_node_that_leaves_gives_away_what_it_has_first() {
    for copies in 1..=2 {
        let mut plan = plan(&[table(64, copies, 5)], 5);
        let had = share(&plan.tables[0], 0);
        plan.nodes.insert(0, NodeState::Leaving);
        assert_eq!((settle(&mut plan), share(&plan.tables[0], 0)), (had, 0));
    }
}

#[test]
fn a_node_can_leave_though_fewer_nodes_than_copies_stay() {
    let mut plan = plan(&[table(8, 3, 3)], 3);
    plan.nodes.insert(0, NodeState::Leaving);
    assert_eq!((settle(&mut plan), share(&plan.tables[0], 0)), (0, 0));
}

#[test]
fn a_node_that_stops_gives_away_only_what_would_end_with_it() {
    let mut plan = plan(&[in_ram(table(6, 1, 3)), in_ram(table(6, 2, 3)), table(6, 1, 3)], 3);
    plan.nodes.insert(0, NodeState::Stopping);
    assert_eq!((settle(&mut plan), share(&plan.tables[0], 0)), (2, 0));
}

#[test]
fn what_only_a_lost_node_had_on_disc_waits_for_it() {
    let mut plan = plan(&[table(10, 1, 5)], 5);
    plan.nodes.remove(&2);
    assert_eq!(plan.next(), None);
}

#[test]
fn what_was_in_ram_begins_anew_when_all_its_nodes_have_ended() {
    let mut plan = plan(&[in_ram(table(10, 2, 5))], 5);
    plan.nodes.insert(2, NodeState::Ended);
    assert_eq!(plan.next(), None, "others have it as well");
    plan.nodes.insert(3, NodeState::Ended);
    plan.tables[0].partitions[0].clear();
    let anew = plan.filter(|step| step.is_empty).map(|step| (step.partition, step.nodes.len()));
    assert_eq!(Vec::from_iter(anew), [(0, 2), (2, 2), (7, 2)]);
}

#[test]
fn a_strong_ram_partition_with_several_copies_waits_for_its_unreachable_nodes() {
    // Node 0 has been unreachable for long. The state of node 1 is `None` if that is true of it too.
    let first_step = |table: Assignment, other: Option<NodeState>, is_member: bool| {
        let mut plan = plan(&[in_ram(table)], 5);
        plan.nodes.retain(|node, _| *node > 1);
        plan.nodes.extend(other.map(|state| (1, state)));
        plan.unreachable
            .extend([0, 1].into_iter().filter(|node| is_member && !plan.nodes.contains_key(node)));
        plan.next().map(|step| step.is_empty)
    };
    let (two_copies, is_member) = (|| table(1, 2, 5), true);
    assert_eq!(first_step(two_copies(), None, is_member), None);
    assert_eq!(first_step(two_copies(), Some(NodeState::Ended), is_member), None);
    assert_eq!(first_step(two_copies(), Some(NodeState::Up), is_member), Some(false), "node 1 has the rows");
    assert_eq!(first_step(two_copies(), None, !is_member), Some(true), "both nodes were forgotten");
    assert_eq!(first_step(table(1, 1, 5), None, is_member), Some(true));
    assert_eq!(first_step(Assignment { is_eventual: true, ..two_copies() }, None, is_member), Some(true));
}

#[test]
fn placement_reaches_its_goal_over_all_zones_whichever_nodes_come_and_go() {
    let seed = Seed::of("placement_reaches_its_goal");
    for round in 0..60 {
        let mut random = seed.random(round);
        let zones = random.below(4);
        let tables = [(); 2]
            .map(|()| in_ram(table(u128::from(1 + random.below(16)), 1 + random.below(3) as usize, 3)));
        let mut plan = plan(&tables, 3);
        plan.zones =
            (0..8).filter(|_| zones > 0).map(|node| (node, random.below(zones).to_string())).collect();
        for _ in 0..20 {
            use NodeState::{Away, Ended, Leaving, Stopping, Up};
            let node = u128::from(random.below(8));
            match [Up, Up, Up, Away, Ended, Stopping, Leaving].get(random.below(8) as usize) {
                Some(state) => plan.nodes.insert(node, *state),
                None => plan.nodes.remove(&node),
            };
            settle(&mut plan.clone());
            // The next change arrives before this one is fully handled.
            plan.nth(random.below(6) as usize);
        }
        plan.nodes = (0..8).map(|node| (node, NodeState::Up)).collect();
        settle(&mut plan);
        if zones <= 1 {
            assert_even(&plan);
        }
        let all: BTreeSet<&String> = plan.zones.values().collect();
        for table in &plan.tables {
            for holders in &table.partitions {
                let used: BTreeSet<&String> =
                    holders.iter().filter_map(|node| plan.zones.get(node)).collect();
                assert_eq!(
                    (holders.len(), used.len()),
                    (table.copies, table.copies.min(all.len())),
                    "round {round}"
                );
            }
        }
    }
}

#[test]
fn a_node_that_stops_finds_another_one_when_the_first_dies_half_way() {
    let mut plan = plan(&[Assignment { partitions: vec![vec![0, 1]], ..in_ram(table(1, 1, 3)) }], 3);
    plan.nodes.extend([(0, NodeState::Stopping), (1, NodeState::Ended)]);
    assert_eq!(Vec::from_iter(plan.map(|step| step.nodes)), [vec![0], vec![0, 2], vec![2]]);
}

#[test]
fn a_partition_that_cannot_move_holds_up_no_other() {
    let mut plan = plan(&[table(4, 1, 2)], 2);
    plan.nodes.insert(0, NodeState::Leaving);
    plan.skipped.insert((0, 0));
    assert_eq!(Vec::from_iter(plan.map(|step| step.partition)), [2, 2]);
}

#[test]
fn overloaded_nodes_are_relieved_only_if_no_copy_is_lost() {
    for (overloaded, shares) in [(1, [0, 6, 6]), (2, [4, 4, 4]), (3, [4, 4, 4])] {
        let mut plan = plan(&[table(6, 2, 3)], 3);
        plan.relieve(|node| node < overloaded);
        settle(&mut plan);
        assert_eq!([0, 1, 2].map(|node| share(&plan.tables[0], node)), shares);
    }
}

#[test]
fn a_copy_moves_to_a_set_of_nodes_that_already_has_a_partition() {
    let partitions = vec![vec![0, 1], vec![0, 1], vec![0, 2], vec![2, 3]];
    let mut plan = plan(&[Assignment { partitions, ..table(0, 2, 1) }], 4);
    assert_eq!(plan.next().unwrap().nodes, [2, 3]);
}
