//! Adding, dropping or moving one replica of a table.

/// A change to the set of nodes that store a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyChange {
    /// Adds a replica on the named node.
    Add(String),
    /// Removes the replica on the named node.
    Drop(String),
    /// Moves a replica between nodes.
    Move {
        /// The node that has the replica.
        from: String,
        /// The node that receives the replica.
        to: String,
    },
}

impl CopyChange {
    /// Returns the table's nodes after the change.
    ///
    /// # Errors
    /// A message explaining why the change is invalid.
    pub(super) fn apply(self, mut nodes: Vec<String>) -> Result<Vec<String>, String> {
        let place = |nodes: &[String], name: &str| {
            let place = nodes.iter().position(|node| node == name);
            place.ok_or_else(|| {
                format!("node {name:?} has no copy; the nodes with a copy are {}", nodes.join(", "))
            })
        };
        let (gone, new) = match self {
            Self::Add(new) => (None, Some(new)),
            Self::Drop(gone) => (Some(gone), None),
            Self::Move { from, to } => (Some(from), Some(to)),
        };
        if let Some(new) = new.as_ref().filter(|new| nodes.contains(new)) {
            return Err(format!("node {new:?} already has a copy"));
        }
        if let Some(gone) = gone {
            let place = place(&nodes, &gone)?;
            nodes.remove(place);
        }
        nodes.extend(new);
        if nodes.is_empty() {
            Err("cannot remove the last copy; drop the table instead".to_owned())
        } else {
            Ok(nodes)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_added_dropped_and_moved_and_the_last_one_stays() {
        let nodes = |names: &str| names.split(',').map(str::to_owned).collect::<Vec<_>>();
        let (n1, n3) = (|| "n1".to_owned(), || "n3".to_owned());
        assert_eq!(CopyChange::Add(n3()).apply(nodes("n1,n2")), Ok(nodes("n1,n2,n3")));
        assert_eq!(CopyChange::Drop(n1()).apply(nodes("n1,n2")), Ok(nodes("n2")));
        assert_eq!(CopyChange::Move { from: n1(), to: n3() }.apply(nodes("n1,n2")), Ok(nodes("n2,n3")));
        let refused = |change: CopyChange, names| change.apply(nodes(names)).unwrap_err();
        assert!(refused(CopyChange::Add(n1()), "n1,n2").contains("already"));
        assert!(refused(CopyChange::Drop(n3()), "n1,n2").contains("n1, n2"));
        assert!(refused(CopyChange::Drop(n1()), "n1").contains("last copy"));
    }
}
