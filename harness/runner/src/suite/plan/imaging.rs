//! A run's role in crash image testing.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use splitbrain_record::CrashImage;

/// Whether a run is the source of crash images, or starts from one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Imaging {
    /// The run records its file operations, and finally lists the images that can
    /// be cut from them.
    Record,
    /// The run starts from an image instead of an empty cluster, and has no load of its own.
    Recover(Box<CrashImage>, Source),
}

/// Where an image's data comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The data is cut from the recorded run in this directory.
    Recorded(PathBuf),
    /// An earlier run saved the data in this directory.
    Saved(PathBuf),
}
