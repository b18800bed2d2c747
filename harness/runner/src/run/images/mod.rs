//! Crash images: we record the file operations of one run, and then test only the recovery from each crash.
//!
//! ```text
//! a life:    an ordinary run on a recording file layer --> verify --> cuts, one for each class
//! an image:  cut --> restore the nodes' data and the history --> recovery --> the ordinary audit and judge
//! ```
//!
//! Both kinds of run take place in a [`sandbox`], where every cluster has the same addresses and paths. The method is
//! that of ALICE (Pillai et al., OSDI 2014) and PACE (Alagappan et al., OSDI 2016).

mod classes;
mod directory_model;
mod file_names;
mod life;
mod recovery;
mod restore;
pub mod sandbox;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use splitbrain_record::CrashImage;

pub(super) use self::life::save_clock;
pub use self::life::{Cut, FileOperation, Life};
pub use self::restore::saved_image;
pub(super) use self::restore::{keep_image, restore};

/// The part that a run plays in testing crash images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Imaging {
    /// The run is a *life*: it records its file operations, and ends by writing a [`Life`].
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
