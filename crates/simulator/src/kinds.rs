//! The names by which the command line and the scenario generator select kinds of operation and fault.

/// Defines `KINDS` and `kind` for an enum from one list, so that the compiler rejects a variant without a name.
/// The order of the list affects which scenario a seed draws.
macro_rules! define_kinds {
    ($($variant:pat => $name:literal,)+) => {
        /// The names of all kinds.
        pub const KINDS: &[&str] = &[$($name),+];

        /// One of [`Self::KINDS`].
        #[must_use]
        pub fn kind(&self) -> &'static str {
            match self {
                $($variant => $name,)+
            }
        }
    };
}

pub(crate) use define_kinds;
