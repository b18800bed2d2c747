//! Probes that help to connect a new store. They send a few requests and judge no history.

pub mod cluster;
pub mod driver;
pub mod store;
