//! Tests of the placement of groups.

use super::*;

fn members(numbers: &[u64]) -> BTreeMap<MemberId, Member> {
    let member = |number: &u64| Member {
        number: MemberId(*number),
        node: u128::from(*number) * 10,
        name: format!("n{number}"),
        address: String::new(),
    };
    numbers.iter().map(|number| (MemberId(*number), member(number))).collect()
}

/// A RAM group after `changes`. Before them, it has the members 1 and 2, and the first has excluded the second.
fn after_exclusion(changes: &[RegistryChange]) -> Placed {
    let mut groups = Groups::default();
    let registry = |change| GroupChange::Registry { group: GroupId(1), change };
    let before = [
        GroupChange::MakeInRam { nodes: vec![10, 20], copies: None },
        registry(RegistryChange::Register(10)),
        registry(RegistryChange::Register(20)),
        GroupChange::Exclude { group: GroupId(1), member: MemberId(2), by: MemberId(1) },
    ];
    for change in before.into_iter().chain(changes.iter().copied().map(registry)) {
        groups.change(change, &members(&[])).unwrap();
    }
    groups.placed.remove(&GroupId(1)).unwrap()
}

#[test]
fn an_excluded_ram_replica_survives_a_recovery_if_it_is_the_last_one() {
    let placed = after_exclusion(&[
        RegistryChange::Release { generation: 1, member: MemberId(1) },
        RegistryChange::Fence { generation: 1, last_member: MemberId(2) },
        RegistryChange::Report {
            generation: 2,
            member: MemberId(2),
            last_entry: LogPosition { term: 3, index: 50 },
        },
    ]);
    assert_eq!(placed.registry.first, Some(MemberId(2)));
    assert!(placed.excluded.is_empty(), "the next leader would remove the survivor");
}

#[test]
fn a_ram_replica_that_continued_alone_is_preferred_to_the_excluded_one() {
    let placed = after_exclusion(&[
        RegistryChange::Fence { generation: 1, last_member: MemberId(2) },
        RegistryChange::Report {
            generation: 2,
            member: MemberId(2),
            last_entry: LogPosition { term: 3, index: 60 },
        },
        RegistryChange::Report {
            generation: 2,
            member: MemberId(1),
            last_entry: LogPosition { term: 4, index: 51 },
        },
    ]);
    assert_eq!(placed.registry.first, Some(MemberId(1)));
}

#[test]
fn a_recovery_below_level_13_releases_the_excluded_replicas() {
    let placed =
        after_exclusion(&[RegistryChange::FenceAndRelease { generation: 1, last_member: MemberId(2) }]);
    assert_eq!(placed.registry.phase(MemberId(2)), None);
}

#[test]
fn nodes_have_one_group_however_they_are_named() {
    let mut groups = Groups::default();
    let mut make = |nodes: &[u128], copies| {
        groups.change(GroupChange::Make { nodes: nodes.to_vec(), copies }, &members(&[]))
    };
    assert_eq!(make(&[10, 20], None), Ok(GroupId(1)));
    assert_eq!(make(&[20, 10], None), Ok(GroupId(1)));
    assert_eq!(make(&[10, 20], Some(2)), Ok(GroupId(2)));
    assert_eq!(make(&[10, 30], None), Ok(GroupId(3)));
    let place = |group, nodes: &[u128]| GroupChange::Place { group, nodes: nodes.to_vec(), copies: None };
    assert!(groups.change(place(GroupId(1), &[30, 10]), &members(&[])).is_err(), "others have that group");
    assert_eq!(groups.change(place(GroupId(1), &[30]), &members(&[])), Ok(GroupId(1)));
    assert_eq!(
        groups.change(GroupChange::Founded(GroupId(9)), &members(&[])),
        Err(StoreError::NoGroup(GroupId(9)))
    );
    let exclude = |member, by| GroupChange::Exclude { group: GroupId(1), member, by };
    assert_eq!(groups.change(exclude(MemberId(2), MemberId(1)), &members(&[])), Ok(GroupId(1)));
    assert_eq!(
        groups.change(exclude(MemberId(1), MemberId(2)), &members(&[])),
        Err(StoreError::Closed),
        "of two one goes on"
    );
    assert_eq!(groups.change(exclude(MemberId(1), MemberId(3)), &members(&[])), Ok(GroupId(1)));
}

#[test]
fn a_group_keeps_its_last_node_when_all_its_nodes_leave() {
    let mut groups = Groups::default();
    let changes = [
        GroupChange::Make { nodes: vec![10, 20], copies: None },
        GroupChange::Make { nodes: vec![10], copies: Some(1) },
        GroupChange::Drain(10),
        GroupChange::Drain(20),
    ];
    for change in changes {
        groups.change(change, &members(&[1, 2, 3])).unwrap();
    }
    assert_eq!(groups.placed[&GroupId(1)].nodes, [20]);
    assert_eq!(groups.placed[&GroupId(2)].nodes, [30]);
}

#[test]
fn copies_of_a_node_that_is_gone_go_to_those_that_have_few() {
    let mut groups = Groups::default();
    for (nodes, copies) in [(vec![10, 20], Some(2)), (vec![20, 30], None), (vec![20, 40], Some(2))] {
        groups.change(GroupChange::Make { nodes, copies }, &members(&[])).unwrap();
    }
    let nodes = |groups: &Groups| groups.placed.values().map(|of| of.nodes.clone()).collect::<Vec<_>>();
    groups.replace(20, None, &members(&[1, 3, 4]));
    // A group placed by name gets no replacement node.
    assert_eq!(nodes(&groups), [vec![10, 30], vec![30], vec![40, 10]]);
    groups.replace(10, Some(50), &members(&[3, 4, 5]));
    assert_eq!(nodes(&groups), [vec![50, 30], vec![30], vec![40, 50]]);
    groups.replace(40, None, &members(&[5]));
    groups.replace(30, None, &members(&[5]));
    assert_eq!(nodes(&groups), [vec![50], vec![], vec![50]], "no node remains for more replicas");
    groups.fill(&members(&[5, 6]));
    assert_eq!(nodes(&groups), [vec![50, 60], vec![], vec![50, 60]]);
    groups.change(GroupChange::Vacate(50), &members(&[5, 6, 7])).unwrap();
    assert_eq!(nodes(&groups), [vec![60, 70], vec![], vec![60, 70]]);
}

#[test]
fn a_reinstated_member_returns_to_the_groups_that_have_too_few_replicas() {
    let (mut groups, all) = (Groups::default(), members(&[1, 2, 3]));
    for (nodes, copies) in [(vec![10, 20, 30], Some(3)), (vec![10, 20], Some(2)), (vec![10, 20], None)] {
        groups.change(GroupChange::Make { nodes, copies }, &all).unwrap();
    }
    let nodes = |groups: &Groups| groups.placed.values().map(|of| of.nodes.clone()).collect::<Vec<_>>();
    groups.change(GroupChange::Vacate(20), &all).unwrap();
    // Neither another member nor an unknown node brings the leaving node back.
    groups.change(GroupChange::Reinstate(10), &all).unwrap();
    groups.change(GroupChange::Reinstate(40), &all).unwrap();
    assert_eq!(nodes(&groups), [vec![10, 30], vec![10, 30], vec![10]]);
    groups.change(GroupChange::Reinstate(20), &all).unwrap();
    assert_eq!(nodes(&groups), [vec![10, 30, 20], vec![10, 30], vec![10]]);
    assert!(!groups.placed.values().any(|placed| placed.needs(20)));
}

#[test]
fn one_survivor_at_a_time_starts_a_generation_of_a_disk_group() {
    let (mut groups, all) = (Groups::default(), members(&[2, 3]));
    let start = |generation, member: MemberId, other| GroupChange::Generation {
        group: GroupId(1),
        generation,
        member,
        node: u128::from(member.0) * 10,
        others: vec![other],
    };
    groups.change(GroupChange::Make { nodes: vec![10, 20, 30], copies: None }, &all).unwrap();
    groups
        .change(GroupChange::Exclude { group: GroupId(1), member: MemberId(2), by: MemberId(1) }, &all)
        .unwrap();
    assert_eq!(
        groups.change(start(0, MemberId(1), MemberId(2)), &all),
        Err(StoreError::Cancelled),
        "its node was removed"
    );
    assert_eq!(groups.change(start(0, MemberId(2), MemberId(3)), &all), Ok(GroupId(1)));
    assert_eq!(groups.placed[&GroupId(1)].excluded, BTreeSet::from([MemberId(3)]));
    assert_eq!(
        groups.change(start(1, MemberId(3), MemberId(2)), &all),
        Err(StoreError::Cancelled),
        "member 2 is not released"
    );
    let release = RegistryChange::Release { generation: 1, member: MemberId(2) };
    groups.change(GroupChange::Registry { group: GroupId(1), change: release }, &all).unwrap();
    assert_eq!(
        groups.change(start(0, MemberId(3), MemberId(2)), &all),
        Err(StoreError::Cancelled),
        "the survey is outdated"
    );
    assert_eq!(groups.change(start(1, MemberId(3), MemberId(2)), &all), Ok(GroupId(1)));
}

#[test]
fn a_group_relies_on_its_learner_once_the_disk_replica_is_gone() {
    let storage =
        GroupStorage::Mixed(BTreeMap::from([(10, ReplicaStorage::Disc), (20, ReplicaStorage::Ram)]));
    for (nodes, expected) in [(vec![10, 20], [true, false]), (vec![20], [false, true])] {
        let placed = Placed { nodes, storage: storage.clone(), ..Placed::default() };
        assert_eq!([10, 20].map(|node| placed.relies_on(node)), expected);
    }
}

#[test]
fn a_node_returns_to_its_named_groups_after_an_interrupted_leave() {
    let (mut leaving, all) = (Groups::default(), members(&[1, 2, 3]));
    let make = |nodes: &[u128]| GroupChange::Make { nodes: nodes.to_vec(), copies: None };
    for change in [make(&[10, 20]), GroupChange::Withdraw(20), GroupChange::Withdraw(20)] {
        leaving.change(change, &all).unwrap();
    }
    leaving.fill(&all);
    assert_eq!(leaving.placed[&GroupId(1)].nodes, [10]);
    assert!(leaving.placed[&GroupId(1)].needs(20) && !leaving.placed[&GroupId(1)].needs(30));
    assert_eq!(leaving.change(make(&[10]), &all), Ok(GroupId(2)));

    let (mut removed, mut replaced, mut moved) = (leaving.clone(), leaving.clone(), leaving.clone());
    removed.forget_node(20);
    replaced.replace(20, Some(40), &members(&[1, 3, 4]));
    moved.change(GroupChange::Place { group: GroupId(1), nodes: vec![30], copies: None }, &all).unwrap();
    let reinstated = [leaving, removed, replaced, moved].map(|mut groups| {
        groups.change(GroupChange::Reinstate(20), &all).unwrap();
        groups.placed[&GroupId(1)].nodes.clone()
    });
    assert_eq!(reinstated, [vec![10, 20], vec![10], vec![10, 40], vec![30]]);
}

#[test]
fn a_leave_does_not_change_the_founder_of_a_disk_group() {
    for copies in [None, Some(2)] {
        let (mut groups, all) = (Groups::default(), members(&[1, 2, 3]));
        groups.change(GroupChange::Make { nodes: vec![10, 20], copies }, &all).unwrap();
        groups.change(GroupChange::Withdraw(10), &all).unwrap();
        assert_eq!(groups.placed[&GroupId(1)].nodes, [10, 20]);
        groups.change(GroupChange::Founded(GroupId(1)), &all).unwrap();
        groups.change(GroupChange::Withdraw(10), &all).unwrap();
        assert!(!groups.placed[&GroupId(1)].nodes.contains(&10));
    }
}

#[test]
fn an_excluded_member_is_kept_while_it_is_the_only_voter() {
    let placed = Placed { excluded: [MemberId(1)].into(), ..Placed::default() };
    assert!(!placed.must_replace(MemberId(1), &[MemberId(1)]));
    assert!(placed.must_replace(MemberId(1), &[MemberId(1), MemberId(2)]));
    assert!(placed.must_replace(MemberId(1), &[MemberId(2)]));
    assert!(!placed.must_replace(MemberId(2), &[MemberId(1), MemberId(2)]));
}

fn change_tracked(groups: &mut Groups, change: GroupChange) {
    let all = members(&[1, 2, 3]);
    groups.tracking_sources(&all, |groups| groups.change(change, &all)).unwrap();
}

/// A founded group on `nodes` after `changes` and the removal of node 30, which `by` may replace.
fn after_loss(nodes: &[u128], changes: &[GroupChange], by: Option<u128>) -> Placed {
    let (mut groups, remaining) = (Groups::default(), members(&[1, 2, 4]));
    let founding =
        [GroupChange::Make { nodes: nodes.to_vec(), copies: None }, GroupChange::Founded(GroupId(1))];
    for change in founding.iter().chain(changes) {
        change_tracked(&mut groups, change.clone());
    }
    groups.tracking_sources(&remaining, |groups| groups.replace(30, by, &remaining));
    groups.placed.remove(&GroupId(1)).unwrap()
}

fn place(nodes: &[u128], copies: Option<u16>) -> GroupChange {
    GroupChange::Place { group: GroupId(1), nodes: nodes.to_vec(), copies }
}

#[test]
fn a_group_returns_to_its_sources_if_its_last_node_is_removed() {
    for by in [None, Some(40)] {
        let named = after_loss(&[10, 20], &[place(&[30], None)], by);
        assert_eq!((named.nodes, named.sources), (vec![10, 20], [].into()));
        let counted = after_loss(&[10, 20], &[place(&[30], Some(1))], by);
        assert_eq!((counted.nodes, counted.sources), (vec![10], [20].into()));
    }
}

#[test]
fn a_leaving_node_gets_its_group_back_if_the_other_node_is_removed() {
    let placed = after_loss(&[10, 30], &[GroupChange::Withdraw(10)], None);
    assert!(placed.relies_on(10) && placed.withdrawn.is_empty());
}

#[test]
fn a_group_does_not_return_to_a_node_that_has_reported_no_replica() {
    for report in [GroupChange::ReleaseSource { group: GroupId(1), node: 10 }, place(&[], None)] {
        let placed = after_loss(&[10], &[place(&[30], None), report], None);
        assert!(placed.nodes.is_empty() && placed.sources.is_empty());
    }
}
