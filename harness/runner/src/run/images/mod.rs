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
pub(super) mod recovery;
mod restore;
pub mod sandbox;

pub(super) use self::life::save_clock;
pub use self::life::{Cut, FileOperation, Life};
pub use self::restore::saved_image;
pub(super) use self::restore::{keep_image, restore};
pub use crate::suite::plan::{Imaging, Source};
