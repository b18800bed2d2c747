//! The network between a run's nodes and clients.
//!
//! Traffic takes one of two paths. A `switch` carries the frames between network namespaces and
//! between containers. `proxies` carry the clients' connections, and also the connections between
//! nodes when we can't use a switch. Both implement [`Links`], and a cut on either behaves like a
//! packet filter on a Linux bridge; `harness/tests/network/probes.rs` compares them with a real one.
//!
//! Links are directed. For example, to isolate n1 from the other nodes, a fault cuts `n1->n2`,
//! `n2->n1`, `n1->n3` and `n3->n1`. It then reads those links' counters to prove that traffic was
//! actually blocked.

mod counters;
mod cuts;
mod diag;
mod link_profile;
mod links;
pub(crate) mod proxies;
pub(crate) mod relays;
pub(crate) mod remote;
mod requests;
pub(crate) mod switch;

pub use self::switch::NamespaceSwitch;

pub use counters::{DelayStats, LinkEvidence, PacketStats};
pub use cuts::CutAction;
pub(crate) use diag::own_backoff;
pub use link_profile::{LinkProfile, PacketProfile};
pub(crate) use links::AllLinks;
pub use links::{LinkChange, Links};
pub use proxies::{ClientProxy, Proxies, UnknownPeer};
pub use requests::{HeldReply, ReplyBreakpoints, Request};
