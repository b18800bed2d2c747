//! Faults that affect disks and stored data.
//!
//! Some act on a running node: `disk-error`, for example, makes its syncs fail with EIO. Others
//! damage the data while the node is down: `disk-flip` kills the node, flips one bit in a file, and
//! restarts it.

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
