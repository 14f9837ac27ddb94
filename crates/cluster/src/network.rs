//! The links to the other nodes, their messages, and which nodes can be reached.

pub(crate) mod addresses;
pub(crate) mod discovering;
pub(crate) mod group_links;
pub(crate) mod introductions;
pub(crate) mod level_18;
pub(crate) mod neighbours;
pub(crate) mod node_state;
pub(crate) mod peers;
pub(crate) mod secrets;
pub(crate) mod sightings;
pub(crate) mod state_exchange;
pub(crate) mod wire;
