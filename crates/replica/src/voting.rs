//! Chooses the main group's voters: three, or five if there are that many members. Voters are running
//! members, spread over as many zones as possible.
//!
//! More voters would make every entry wait for more disks, and an even number tolerates no more failures than
//! the odd number below it.

use std::collections::BTreeMap;

use crate::members::{MemberChange, MemberId};

/// The number of voters in a group with fewer than [`LARGE_GROUP_VOTERS`] members.
pub(crate) const SMALL_GROUP_VOTERS: usize = 3;
/// The group size at which there are five voters.
const LARGE_GROUP_VOTERS: usize = 5;

/// A member's properties that affect voter selection.
#[derive(Clone, Debug)]
pub(crate) struct Candidate<'z> {
    pub(crate) number: MemberId,
    /// Its failure zone.
    pub(crate) zone: &'z str,
    pub(crate) votes: bool,
    /// Whether the member has nearly all committed entries.
    pub(crate) has_caught_up: bool,
    /// Whether the member has been silent for a long time.
    pub(crate) is_silent: bool,
}

/// The next voter change for leader `own`, or `None` if none is needed or possible yet.
pub(crate) fn next_change(members: &[Candidate<'_>], own: MemberId) -> Option<MemberChange> {
    let voters = || members.iter().filter(|member| member.votes);
    let mut of_zone: BTreeMap<&str, usize> = BTreeMap::new();
    voters().for_each(|voter| *of_zone.entry(voter.zone).or_default() += 1);
    let crowd = |member: &Candidate<'_>| of_zone.get(member.zone).copied().unwrap_or(0);
    let free = || members.iter().filter(|member| !member.votes && member.has_caught_up && !member.is_silent);
    let (count, wanted) = (
        voters().count(),
        if members.len() >= LARGE_GROUP_VOTERS { LARGE_GROUP_VOTERS } else { SMALL_GROUP_VOTERS },
    );
    if count > wanted {
        let others = voters().filter(|voter| voter.number != own);
        let worst = others.max_by_key(|voter| (voter.is_silent, crowd(voter), voter.number))?;
        return Some(MemberChange::Demote(worst.number));
    }
    let best = free().min_by_key(|member| (crowd(member), member.number))?;
    // Promote to an even number of voters only if another promotion can follow.
    let is_lacking = count < SMALL_GROUP_VOTERS || count < wanted && free().count() >= wanted - count;
    let is_replaced = || voters().any(|voter| voter.is_silent);
    let is_spread = || voters().any(|voter| voter.number != own && crowd(voter) > crowd(best) + 1);
    (is_lacking || is_replaced() || is_spread()).then_some(MemberChange::Promote(best.number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(number: u64, zone: &str) -> Candidate<'_> {
        Candidate { number: MemberId(number), zone, votes: false, has_caught_up: true, is_silent: false }
    }

    /// Applies all changes and returns the resulting voters.
    fn settle(members: &mut [Candidate<'_>]) -> Vec<u64> {
        for _ in 0..100 {
            let Some(change) = next_change(members, MemberId(1)) else {
                return members.iter().filter(|member| member.votes).map(|member| member.number.0).collect();
            };
            let (number, votes) = match change {
                MemberChange::Promote(number) => (number, true),
                MemberChange::Demote(number) => (number, false),
                other => panic!("{other:?}"),
            };
            members
                .iter_mut()
                .filter(|member| member.number == number)
                .for_each(|member| member.votes = votes);
        }
        panic!("it does not end: {members:?}");
    }

    #[test]
    fn there_are_three_or_five_voters() {
        let mut members = vec![member(1, "")];
        members[0].votes = true;
        for (count, expected) in [(2, 2), (3, 3), (4, 3), (5, 5), (6, 5), (9, 5)] {
            while members.len() < count {
                members.push(member(members.len() as u64 + 1, ""));
            }
            assert_eq!(settle(&mut members).len(), expected, "{count} members");
        }
    }

    #[test]
    fn voters_are_in_different_zones() {
        let mut members: Vec<_> = (1..=3).map(|number| member(number, "a")).collect();
        members.iter_mut().for_each(|member| member.votes = true);
        members.push(member(4, "b"));
        assert_eq!(settle(&mut members), [1, 2, 4]);
        members.push(member(5, "c"));
        members.push(member(6, "b"));
        members.push(member(7, "c"));
        let voters = settle(&mut members);
        for zone in ["a", "b", "c"] {
            let count = members.iter().filter(|member| member.votes && member.zone == zone).count();
            assert!((1..=2).contains(&count), "{voters:?}");
        }
    }

    #[test]
    fn a_silent_voter_is_replaced_by_a_caught_up_learner() {
        let mut members: Vec<_> = (1..=4).map(|number| member(number, "")).collect();
        assert_eq!(settle(&mut members), [1, 2, 3]);
        members[2].is_silent = true;
        members[3].has_caught_up = false;
        assert_eq!(settle(&mut members), [1, 2, 3]);
        members[3].has_caught_up = true;
        assert_eq!(settle(&mut members), [1, 2, 4]);
        // After it returns, it stays a learner.
        members[2].is_silent = false;
        assert_eq!(settle(&mut members), [1, 2, 4]);
    }
}
