//! Process groups: OTP's `pg`, within one system.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::Hash;

use crate::error::Result;
use crate::pid::Pid;
use crate::registry::{Key, Registry};
use crate::system::System;

/// A set of process groups. Clones refer to the same set.
///
/// A process can join many groups, and can join one group several times. It leaves all groups when it exits.
///
/// ```
/// use mnemon_otp::{Groups, System};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let groups = Groups::<String>::new(&system);
/// let pid = system.spawn(async |mut me| drop(me.receive().await))?;
/// groups.join("readers".to_owned(), pid)?;
/// assert_eq!(groups.members("readers"), [pid]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Groups<K>(Registry<K>);

impl<K: Key> Groups<K> {
    /// Creates an empty set of groups.
    #[must_use]
    pub fn new(system: &System) -> Self {
        Self(Registry::duplicate(system))
    }

    /// Adds `pid` to the group. If it is already a member, it gains another membership.
    ///
    /// # Errors
    /// [`Error::NoProcess`](crate::Error::NoProcess).
    pub fn join(&self, group: K, pid: Pid) -> Result<()> {
        self.0.register(pid, group, ())
    }

    /// Removes one membership of `pid` from the group. Returns `false` if it was not a member.
    pub fn leave<Q: Eq + Hash + ?Sized>(&self, group: &Q, pid: Pid) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.unregister_once(pid, group)
    }

    /// Returns the members in join order. A process that joined twice is listed twice.
    #[must_use]
    pub fn members<Q: Eq + Hash + ?Sized>(&self, group: &Q) -> Vec<Pid>
    where
        K: Borrow<Q>,
    {
        self.0.lookup(group).into_iter().map(|(pid, ())| pid).collect()
    }

    /// Returns the non-empty groups in arbitrary order. O(entries).
    #[must_use]
    pub fn which_groups(&self) -> Vec<K> {
        let all: HashSet<K> = self.0.entries().into_iter().map(|(group, ..)| group).collect();
        all.into_iter().collect()
    }

    /// Sends `listener` a [`RegistryEvent`](crate::RegistryEvent) for each join and leave from now on.
    pub fn listen(&self, listener: Pid) {
        self.0.listen(listener);
    }
}
