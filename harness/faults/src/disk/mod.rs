//! Faults of disks and of stored data.

pub(crate) mod error;
pub(crate) mod flip;
pub(crate) mod full;
pub(crate) mod power_failure;
pub(crate) mod rollback;
pub(crate) mod slow;
pub(crate) mod syscall;
pub(crate) mod torn;
pub(crate) mod truncate;
pub(crate) mod wipe;
