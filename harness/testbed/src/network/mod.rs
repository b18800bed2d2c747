//! The network between the nodes and the clients of a run.
//!
//! Traffic takes one of two paths. A [`switch`] carries the frames between network namespaces and between
//! containers. [`proxies`] carry the connections of clients, and those between nodes where there can be
//! no switch. Both implement [`Links`], and a cut on either behaves like a packet filter on a Linux
//! bridge; `harness/tests/probes/` compares them with one.

mod counters;
mod cuts;
mod diag;
mod link_profile;
mod links;
pub(crate) mod proxies;
pub(crate) mod relays;
pub(crate) mod remote;
pub(crate) mod switch;

pub use self::switch::NamespaceSwitch;

pub use counters::{DelayStats, LinkEvidence, PacketStats};
pub use cuts::CutAction;
pub(crate) use diag::own_backoff;
pub use link_profile::{LinkProfile, PacketProfile};
pub(crate) use links::AllLinks;
pub use links::{LinkChange, Links};
pub use proxies::{ClientProxy, Proxies, UnknownPeer};
