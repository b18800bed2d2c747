//! The `runs/` directory, where each run keeps its history, events, logs and data.
//!
//! For example, running the suite `release` creates `runs/20261121-095148-release/` and points
//! `runs/latest` at it. Its test `leader-killed` gets a subdirectory with the plan, the history,
//! and a directory per node such as `nodes/n1/`.
//!
//! Stores write into these directories too, so we never follow symbolic links in them
//! ([`nofollow`]), and we mask secrets before we write them ([`secret`]). Start with [`directory`],
//! which describes the layout.

pub mod abandoned;
pub mod archive;
mod changes;
pub mod claim;
pub mod compressed;
mod configuration;
pub mod damage;
pub mod directory;
pub mod draft;
mod edited;
pub mod hash;
pub mod in_use;
pub mod input;
pub mod latest;
pub mod log_cap;
pub mod log_index;
pub mod logs;
mod origin;
pub mod plan;
pub mod private;
mod relocation;
pub mod secret;
pub mod space;
pub mod sparse;
pub mod stored;
pub mod summary;
pub mod temporary;
mod tree;
pub mod url_password;
pub mod withheld;
pub mod write_behind;

pub use splitbrain_disk::nofollow;
