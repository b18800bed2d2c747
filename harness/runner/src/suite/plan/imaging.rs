//! A run's role in crash image testing.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use splitbrain_disk::memory::Tree;
use splitbrain_history::History;
use splitbrain_history::operation::NodeId;
use splitbrain_record::CrashImage;

/// Whether a run is the source of crash images, or starts from one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Imaging {
    /// The run records its file operations.
    Record,
    /// The run starts from an image instead of an empty cluster, and has no load of its own.
    Recover(Box<CrashImage>, Source),
}

/// Where an image's data comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The data was cut from a recorded run.
    Recorded(Arc<ImageData>),
    /// An earlier run saved the data in this directory.
    Saved(PathBuf),
}

/// What a crash leaves of a recorded run.
#[derive(Debug)]
pub struct ImageData {
    /// A hash of all names, bytes and acknowledgements.
    pub digest: u64,
    pub(crate) directories: Vec<CrashedDirectory>,
    /// The recorded run's directory, and its whole history.
    pub(crate) recorded: PathBuf,
    pub(crate) history: Arc<History>,
    pub(crate) crashed: SystemTime,
}

impl PartialEq for ImageData {
    fn eq(&self, other: &ImageData) -> bool {
        self.digest == other.digest
    }
}

impl Eq for ImageData {}

/// One directory after a crash.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CrashedDirectory {
    /// The node whose data this is, or `None` for the commands' scratch directory.
    pub node: Option<NodeId>,
    pub tree: Tree,
    /// The file that holds the tree's bytes.
    pub recording: PathBuf,
}
