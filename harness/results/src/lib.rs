//! The results directory and the files of a run.

pub mod abandoned;
pub mod compressed;
pub mod directory;
pub mod hash;
pub mod log_index;
pub mod logs;
pub mod nofollow;
pub mod secret;
pub mod space;
pub mod sparse;
pub mod stored;
pub mod summary;
pub mod write_behind;
