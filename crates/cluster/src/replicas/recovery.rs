//! The protocols by which groups continue after losing their quorum or their memory.

mod damaged_majority;
pub(crate) mod lost_quorum;
pub(crate) mod ram_groups;
pub(crate) mod ram_learners;
pub(crate) mod recovering;
pub(crate) mod survey;
