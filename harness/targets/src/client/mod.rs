//! The clients that send a workload's operations to a store, as requests or through a driver.
//!
//! ```text
//!                                  +- exchange (HTTP) -+
//! Op --placeholders--> Outgoing ---+- resp ------------+--> Response --response--> Answer --answer--> Outcome
//!                                  +- grpc ------------+
//! Op ---------------------------------- driver ----------------------------------> Answer --answer--> Outcome
//! ```
//!
//! For example, reading `r0` over HTTP may send `GET /keys/r0` and receive `{"value":"7"}`. The
//! target's pointer `/value` extracts `"7"` into an `Answer`, which becomes a successful read of 7.
//!
//! `requests` and `driver` implement [`Client`], and `prefix` wraps either one to keep
//! different runs' keys apart. `omissions` finds operation arguments that a target's request
//! doesn't send, and `backup` serves final reads from a restored backup instead of the store.
//! `transcript` keeps what both sides really said, for the reports.

pub mod advice;
pub(crate) mod answer;
pub mod backup;
mod body;
mod conflicts;
pub(crate) mod connections;
mod curl;
pub(crate) mod driver;
mod exchange;
mod grpc;
mod interface;
mod locks;
pub mod omissions;
mod outgoing;
mod pages;
mod placeholders;
pub(crate) mod prefix;
pub mod protocol;
pub(crate) mod requests;
mod resp;
mod response;
pub(crate) mod stream;
mod tls;
mod transcript;

pub use self::grpc::{CallMistake, check_proto, proto_files};
pub use self::interface::Client;
pub use self::omissions::Omission;
pub use crate::driver::Driver;
