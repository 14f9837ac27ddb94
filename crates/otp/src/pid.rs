//! Identifiers of processes, monitors and timers. They are small, `Copy` and never reused within a system.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use serde::{Serialize, Serializer};

/// The identifier of a process in one [`System`](crate::System).
///
/// Both `Pid` and `Option<Pid>` take eight bytes. A pid outlives its process, and messages sent to it
/// afterwards are not delivered. A slot in the process table is reused with a new generation, so an old pid
/// never refers to a newer process (until four billion processes have used the same slot).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pid(NonZeroU64);

impl Pid {
    /// The sender of a message that came from code outside any process.
    pub const OUTSIDE: Self = Self(NonZeroU64::MAX);

    pub(crate) fn new(index: u32, generation: u32) -> Option<Self> {
        NonZeroU64::new(u64::from(generation) << 32 | u64::from(index)).map(Self)
    }

    /// The slot in the process table.
    pub(crate) fn index(self) -> u32 {
        self.0.get() as u32
    }

    /// The generation of the slot, which increases each time the slot is reused.
    pub(crate) fn generation(self) -> u32 {
        (self.0.get() >> 32) as u32
    }
}

impl fmt::Display for Pid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::OUTSIDE {
            return f.write_str("<outside>");
        }
        write!(f, "<{}.{}>", self.index(), self.generation())
    }
}

impl FromStr for Pid {
    type Err = NoPid;

    /// Parses the format that `Display` writes.
    fn from_str(text: &str) -> Result<Self, NoPid> {
        let inner = text.strip_prefix('<').and_then(|text| text.strip_suffix('>')).ok_or(NoPid)?;
        let (index, generation) = inner.split_once('.').ok_or(NoPid)?;
        let number = |text: &str| text.parse().map_err(|_| NoPid);
        Self::new(number(index)?, number(generation)?).ok_or(NoPid)
    }
}

/// The error returned when a string is not a valid pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid process ID: expected the form `<12.3>`")]
pub struct NoPid;

impl fmt::Debug for Pid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Pid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The identifier of a monitor or a timer, unique in its system.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ref(NonZeroU64);

impl Ref {
    /// Creates the reference `number`. Numbering starts at 1, so 0 is treated as 1.
    pub(crate) fn new(number: u64) -> Self {
        Self(NonZeroU64::new(number).unwrap_or(NonZeroU64::MIN))
    }
}

impl fmt::Display for Ref {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#Ref<{}>", self.0)
    }
}

impl fmt::Debug for Ref {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Ref {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_is_read_as_it_is_written() {
        let pid = Pid::new(7, 3).expect("a pid");
        assert_eq!(pid.to_string().parse(), Ok(pid));
        for wrong in ["", "<>", "7.3", "<7>", "<7.x>", "<-7.3>", "<0.0>", "<outside>"] {
            assert_eq!(wrong.parse::<Pid>(), Err(NoPid), "{wrong}");
        }
    }
}
