//! The clients that send a workload's operations to a store, over HTTP or through a driver.
//!
//! ```text
//! Op --placeholders--> request --exchange, stream--> response --response--> Answer --answer--> Outcome
//! Op ---------------------------------- driver ---------------------------> Answer --answer--> Outcome
//! ```
//!
//! `http` and [`driver`] implement [`Client`](super::Client), and `prefix` wraps either to keep the keys
//! of different runs apart. `omissions` finds the parts of an operation that a description's request does
//! not send, and `backup` answers final reads from a restored copy instead of the store.

pub(crate) mod answer;
pub mod backup;
pub(crate) mod driver;
pub mod exchange;
pub mod http;
pub mod omissions;
mod placeholders;
pub(crate) mod prefix;
mod response;
pub(crate) mod stream;

pub use self::driver::Driver;
pub use self::omissions::Omission;
