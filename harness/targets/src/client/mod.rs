//! The clients that send a workload's operations to a store, over HTTP or through a driver.
//!
//! ```text
//! Op --placeholders--> request --exchange, stream--> response --response--> Answer --answer--> Outcome
//! Op ---------------------------------- driver ---------------------------> Answer --answer--> Outcome
//! ```
//!
//! For example, reading `r0` over HTTP may send `GET /keys/r0` and receive `{"value":"7"}`. The
//! target's pointer `/value` extracts `"7"` into an `Answer`, which becomes a successful read of 7.
//!
//! `http` and `driver` implement [`Client`], and `prefix` wraps either one to keep
//! different runs' keys apart. `omissions` finds operation arguments that a target's request
//! doesn't send, and `backup` serves final reads from a restored backup instead of the store.
//! `transcript` keeps what both sides really said, for the reports, and `versions` lets a
//! compare-and-set send an outdated version.

pub mod advice;
pub(crate) mod answer;
pub mod backup;
mod body;
mod conflicts;
pub mod connections;
pub(crate) mod curl;
pub(crate) mod driver;
pub mod exchange;
pub(crate) mod http;
mod interface;
pub mod omissions;
mod pages;
mod placeholders;
pub(crate) mod prefix;
pub mod protocol;
mod response;
pub(crate) mod stream;
pub mod tls;
mod transcript;
pub(crate) mod versions;

pub use self::interface::Client;
pub use self::omissions::Omission;
pub use crate::driver::Driver;
