//! The files of a node. Their contents are opaque bytes here; the replica gives them meaning.

pub(crate) mod archive;
pub(crate) mod snapshot_file;
pub(crate) mod wal;
