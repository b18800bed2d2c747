//! The part that a run plays in testing crash images.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use splitbrain_record::CrashImage;

/// Whether a run is the source of crash images, or starts from one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Imaging {
    /// The run is a *life*: it records its file operations, and ends by listing the images that they offer.
    Record,
    /// The run starts from an image instead of an empty cluster, and has no load of its own.
    Recover(Box<CrashImage>, Source),
}

/// Where the data of an image comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// It is cut from the life in this directory.
    Life(PathBuf),
    /// An earlier run has kept it in this directory.
    Saved(PathBuf),
}
