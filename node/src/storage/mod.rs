//! A node's files. This layer treats their contents as opaque bytes, and the replica gives them
//! meaning.
//!
//! For example, after a restart, `snapshot_file` returns the last saved image, and `wal` returns
//! the log records that weren't purged. The replica rebuilds its state from the two. `archive`
//! keeps whatever entries the replica later discards.

pub(crate) mod archive;
pub(crate) mod snapshot_file;
pub(crate) mod wal;
