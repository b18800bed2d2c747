//! The `runs/` directory, in which each run keeps its history, events, logs and data.
//!
//! Stores write into these directories too, so we follow no symbolic link in them ([`nofollow`]), and remove
//! secrets before we keep them ([`secret`]). Start with [`directory`], which has the layout.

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
