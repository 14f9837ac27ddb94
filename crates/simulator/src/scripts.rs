//! Runs that a scenario's operations and faults cannot express. Each is a [`Mode`](crate::Mode).

pub(crate) mod backup_pause;
pub(crate) mod forget_during_split;
pub(crate) mod scale;
