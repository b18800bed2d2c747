//! The results directory and the files of a run.

pub mod abandoned;
pub mod compressed;
pub mod directory;
pub(crate) mod hash;
pub(crate) mod logs;
pub(crate) mod nofollow;
pub(crate) mod secret;
pub(crate) mod space;
pub mod sparse;
pub mod stored;
pub mod summary;
pub(crate) mod write_behind;
