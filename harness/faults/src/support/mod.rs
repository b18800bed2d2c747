//! Code that several faults share. For example, `delay` and `bandwidth` use the same action with
//! different link profiles (`slow_links.rs`).

pub(crate) mod damage;
pub(crate) mod disk_counters;
pub(crate) mod links;
pub(crate) mod power_failure;
pub(crate) mod process_snapshot;
pub(crate) mod restart_order;
pub(crate) mod slow_links;
pub(crate) mod stored_byte;
pub(crate) mod traffic;
