//! Changes of one replica of a table.

use crate::directory::Replicas;
use crate::schema::Storage;

/// A change to the set of nodes that store a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyChange {
    /// Adds a replica on the named node. It has the storage of the others, or `Disc` if they differ.
    Add(String),
    /// Adds a replica with this storage.
    AddAs(String, Storage),
    /// Changes the storage of the replica on the named node.
    Store(String, Storage),
    /// Removes the replica on the named node.
    Drop(String),
    /// Moves a replica between nodes. It keeps its storage.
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
    pub(super) fn apply(self, mut replicas: Replicas) -> Result<Replicas, String> {
        let names: Vec<String> = replicas.iter().map(|(name, _)| name.clone()).collect();
        let place = |name: &str| {
            let place = names.iter().position(|node| node == name);
            place.ok_or_else(|| {
                format!("node {name:?} has no copy; the nodes with a copy are {}", names.join(", "))
            })
        };
        let new = |name: String| {
            if names.contains(&name) { Err(format!("node {name:?} already has a copy")) } else { Ok(name) }
        };
        match self {
            Self::Add(node) => {
                replicas.push((new(node)?, common_storage(&replicas).unwrap_or(Storage::Disc)))
            }
            Self::AddAs(node, storage) => replicas.push((new(node)?, storage)),
            Self::Store(node, storage) => replicas[place(&node)?].1 = storage,
            Self::Drop(node) => drop(replicas.remove(place(&node)?)),
            Self::Move { from, to } => {
                let moved = (new(to)?, replicas.remove(place(&from)?).1);
                replicas.push(moved);
            }
        }
        if replicas.is_empty() {
            Err("cannot remove the last copy; drop the table instead".to_owned())
        } else {
            Ok(replicas)
        }
    }
}

/// The storage of all replicas, unless they differ.
pub(super) fn common_storage(replicas: &Replicas) -> Option<Storage> {
    let first = replicas.first()?.1;
    replicas.iter().all(|(_, storage)| *storage == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Placement;

    fn changed(change: CopyChange, replicas: &str) -> Result<String, String> {
        let replicas = replicas.parse::<Placement>().unwrap().storages().to_vec();
        Ok(Placement::Mixed(change.apply(replicas)?).to_string())
    }

    #[test]
    fn copies_are_added_dropped_and_moved_with_their_storage() {
        let (n1, n3) = (|| "n1".to_owned(), || "n3".to_owned());
        assert_eq!(changed(CopyChange::Add(n3()), "n1:ram").unwrap(), "n1:ram,n3:ram");
        for (change, expected) in [
            (CopyChange::Add(n3()), "n1:ram,n2:disc,n3:disc"),
            (CopyChange::AddAs(n3(), Storage::DiscOnly), "n1:ram,n2:disc,n3:disc_only"),
            (CopyChange::Store(n1(), Storage::Disc), "n1:disc,n2:disc"),
            (CopyChange::Drop(n1()), "n2:disc"),
            (CopyChange::Move { from: n1(), to: n3() }, "n2:disc,n3:ram"),
        ] {
            assert_eq!(changed(change, "n1:ram,n2:disc").unwrap(), expected);
        }
    }

    #[test]
    fn invalid_changes_are_refused() {
        let refused = |change, replicas| changed(change, replicas).unwrap_err();
        assert!(refused(CopyChange::Add("n1".into()), "n1:ram,n2:ram").contains("already"));
        assert!(refused(CopyChange::Drop("n3".into()), "n1:ram,n2:ram").contains("n1, n2"));
        assert!(refused(CopyChange::Store("n3".into(), Storage::Ram), "n1:ram").contains("no copy"));
        assert!(refused(CopyChange::Drop("n1".into()), "n1:ram").contains("last copy"));
    }
}
