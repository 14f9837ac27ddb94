//! The peers: third-party stores that Mnemon is compared with. Peer-specific code belongs in this module.
//! Nothing is installed, and a missing peer is reported as a result.

pub(crate) mod erlang;
pub(crate) mod redis;

/// An available peer, or the reason why it is unavailable.
#[derive(Clone, Debug)]
pub(crate) enum Presence<T> {
    /// The peer is available.
    Present(T),
    /// The peer is unavailable, for this reason.
    Absent(String),
}

impl<T> Presence<T> {
    /// The peer, if it is available.
    pub(crate) fn present(&self) -> Option<&T> {
        match self {
            Self::Present(peer) => Some(peer),
            Self::Absent(_) => None,
        }
    }
}
