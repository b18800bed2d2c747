//! Crash images: we record one run's file operations, and then test just the recovery from each
//! possible crash.
//!
//! ```text
//! recording: an ordinary run on a recording file layer --> replay and verify --> cuts
//! an image:  cut --> restore the nodes' data and the history --> recovery --> the ordinary audit and judge
//! ```
//!
//! For example, take a cut at 2.5 s, just before n1 syncs its log. We rebuild every node's data
//! directory as a power failure would have left it then, and truncate the history at 2.5 s. We
//! start the cluster on that data, and the audit checks that every write acknowledged by then is
//! still there.
//!
//! Both kinds of run take place in a [`sandbox`](crate::pool::sandbox), where every cluster has the same addresses and
//! paths. The method comes from ALICE (Pillai et al., OSDI 2014) and PACE (Alagappan et al., OSDI
//! 2016).

mod cuts;
mod damage;
mod file_names;
mod operations;
mod recorded;
mod restore;
#[cfg(test)]
mod tests;
mod timeline;
mod transitions;

pub use self::cuts::{Cut, Cuts, FileOperation};
pub use self::recorded::RecordedRun;
pub use self::restore::saved_image;
pub(super) use self::restore::{keep_image, restore, write_directory};
pub(super) use self::timeline::save_clock;
pub use crate::suite::plan::{ImageData, Imaging, Source};

/// The reason for the unknown outcome of an operation that was in flight at an image's crash.
pub(crate) const CUT_OFF: &str = "the cluster crashed";
