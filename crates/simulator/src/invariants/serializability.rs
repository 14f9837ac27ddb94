//! Transactions and scripts are strictly serializable.
//!
//! Appended values are unique, so the longest read of a list gives the order of its appends (Kingsbury and
//! Alvaro, "Elle"). The dependencies between transactions, together with their order in real time, must not
//! form a cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::Checked;
use crate::history::{Action, Call, ListAccess};

/// For each transaction, the transactions that must follow it.
type Graph = Vec<BTreeSet<usize>>;

/// Checks the transactions on one set of lists.
pub(super) fn check(calls: &[Call]) -> Checked {
    let (mut appends, mut reads) = (BTreeMap::new(), Vec::new());
    for (index, call) in calls.iter().enumerate().filter(|(_, call)| !call.is_refused()) {
        let Action::Transaction(accesses) = &call.action else { return Ok(()) };
        for access in accesses {
            match access {
                ListAccess::Append(list, value) => drop(appends.insert((*list, *value), index)),
                ListAccess::Read(list, values) if call.is_done() => reads.push((index, *list, values)),
                ListAccess::Read(..) => {}
            }
        }
    }
    let later = |call: &Call| (0..calls.len()).filter(|other| call.precedes(&calls[*other])).collect();
    let mut graph: Graph = calls.iter().map(later).collect();
    for &(reader, list, values) in &reads {
        let of_list = reads.iter().filter(|(_, other, _)| *other == list);
        let (longest, _, order) =
            of_list.max_by_key(|(_, _, values)| values.len()).expect("this read is one");
        if !order.starts_with(values) {
            return Err(format!("{} and {} saw different orders", calls[reader], calls[*longest]));
        }
        let writers: Option<Vec<usize>> =
            values.iter().map(|value| appends.get(&(list, *value)).copied()).collect();
        let Some(writers) = writers.filter(|_| values.iter().collect::<BTreeSet<_>>().len() == values.len())
        else {
            return Err(format!("{} saw a value twice, or one that was refused", calls[reader]));
        };
        let chain: Vec<usize> = writers.into_iter().chain([reader]).collect();
        chain.windows(2).for_each(|pair| _ = graph[pair[0]].insert(pair[1]));
        for (&(_, value), &writer) in appends.iter().filter(|((other, _), _)| *other == list) {
            if !values.contains(&value) && (calls[writer].is_done() || order.contains(&value)) {
                graph[reader].insert(writer);
            }
        }
    }
    let (mut path, mut finished) = (Vec::new(), BTreeSet::new());
    match (0..calls.len()).find_map(|start| find_cycle(&graph, start, &mut path, &mut finished)) {
        None => Ok(()),
        Some(cycle) => {
            let cycle: Vec<String> = cycle.iter().map(|index| calls[*index].to_string()).collect();
            Err(format!("each of these must precede the next, and the last the first: {}", cycle.join(", ")))
        }
    }
}

/// Searches depth-first from `node`. A transaction's dependencies on itself are ignored.
fn find_cycle(
    graph: &Graph,
    node: usize,
    path: &mut Vec<usize>,
    finished: &mut BTreeSet<usize>,
) -> Option<Vec<usize>> {
    if finished.contains(&node) {
        return None;
    }
    // Closing the cycle as late as possible on the path keeps it short.
    if let Some(start) = path.iter().rposition(|earlier| graph[node].contains(earlier)) {
        return Some([&path[start..], &[node]].concat());
    }
    path.push(node);
    let cycle = graph[node]
        .iter()
        .filter(|next| **next != node)
        .find_map(|next| find_cycle(graph, *next, path, finished));
    path.pop();
    finished.insert(node);
    cycle
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::ListAccess::{Append, Read};

    fn transaction(start_ms: u64, accesses: &[ListAccess]) -> Call {
        Call::done(start_ms, start_ms + 5, Action::Transaction(accesses.to_vec()))
    }

    #[test]
    fn a_serial_history_passes() {
        let first = transaction(0, &[Read(0, vec![]), Append(0, 1), Read(0, vec![1])]);
        let unknown = transaction(0, &[Append(0, 2), Append(1, 3)]).unknown();
        assert_eq!(
            check(&[first, unknown, transaction(10, &[Read(0, vec![1, 2]), Read(1, vec![3])])]),
            Ok(())
        );
    }

    #[test]
    fn write_skew_partial_commits_and_stale_reads_are_found() {
        let skew = [
            transaction(0, &[Read(0, vec![]), Append(1, 1)]),
            transaction(0, &[Read(1, vec![]), Append(0, 2)]),
        ];
        assert!(check(&skew).is_err());
        let both = transaction(0, &[Append(0, 1), Append(1, 2)]);
        assert!(check(&[both.clone(), transaction(0, &[Read(0, vec![1]), Read(1, vec![])])]).is_err());
        assert!(check(&[both.clone(), transaction(10, &[Read(0, vec![])])]).is_err());
        assert!(check(&[both.refused(), transaction(10, &[Read(0, vec![1])])]).is_err());
    }
}
