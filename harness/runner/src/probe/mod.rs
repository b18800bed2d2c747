//! Probes that help the user connect a new store. They send a few requests, and don't judge a
//! history.
//!
//! For example, `splitbrain init` starts the store once, writes a marker value, and looks for it in
//! the read response to find the right JSON pointer.

pub mod cluster;
pub mod driver;
mod fields;
mod followers;
mod status;
pub mod store;
