//! The clients that send a workload's operations to a store, over HTTP or through a driver.

pub(crate) mod answer;
pub(crate) mod backup;
pub mod driver;
pub(crate) mod exchange;
pub(crate) mod http;
pub(crate) mod omissions;
pub(crate) mod prefix;
pub(crate) mod stream;
