//! A connection's commands take effect in order: a reader that sees a write of a pipeline also sees the earlier ones
//! that were acknowledged.

use super::Invariant;
use crate::cluster::Cluster;
use crate::timeline::Moment;

/// Writes of new rows that were sent together, and what a reader saw of them.
pub(crate) struct Pipeline {
    pub(crate) commands: Vec<String>,
    /// The position and era of each command's table.
    pub(crate) eras: Vec<(usize, usize)>,
    pub(crate) acknowledged: Vec<bool>,
    /// For each transaction of the reader, whether it saw each row.
    pub(crate) states: Vec<Vec<bool>>,
    pub(crate) end: Moment,
}

pub(super) fn check(cluster: &Cluster) {
    for Pipeline { commands, eras, acknowledged, states, end } in cluster.history.pipelines.borrow().iter() {
        if cluster.eras_last_until(eras, *end)
            && let Some((missing, seen)) = states.iter().find_map(|state| overtaken(acknowledged, state))
        {
            let message = format!("before {end}, `{}` overtook `{}`", commands[seen], commands[missing]);
            Invariant::ConnectionOrder.violated(Some(&cluster.tables[eras[missing].0]), message);
        }
    }
}

/// An acknowledged write that is missing from a state, and a later write that is not.
fn overtaken(acknowledged: &[bool], state: &[bool]) -> Option<(usize, usize)> {
    let last_seen = state.iter().rposition(|is_seen| *is_seen)?;
    Some(((0..last_seen).find(|write| acknowledged[*write] && !state[*write])?, last_seen))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_write_may_be_missing_before_one_that_is_seen() {
        assert_eq!(overtaken(&[true; 3], &[true, true, false]), None);
        assert_eq!(overtaken(&[true, false, true], &[true, false, true]), None);
        assert_eq!(overtaken(&[true; 3], &[true, false, true]), Some((1, 2)));
    }
}
