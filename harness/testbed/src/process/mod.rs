//! Starts processes on this machine so that none of them outlives us.
//!
//! Every process is a child of our small supervisor, the [`reaper`]. The reaper is this same
//! program, started before anything else, and [`Processes`] is the harness's handle to it. It kills
//! all of a run's processes when the harness exits, however that happens.
//!
//! For example, if CI kills the harness with SIGKILL in the middle of a test, the reaper sees its
//! socket close. It then runs any pending cleanup commands, kills n1 to n3, and exits.

pub(crate) mod command;
pub(crate) mod command_host;
pub(crate) mod handle;
pub(crate) mod launch;
pub(crate) mod lifeline;
pub(crate) mod message;
pub(crate) mod output;
pub mod reaper;
pub(crate) mod reaper_client;
pub(crate) mod stopping;
pub(crate) mod wrapper;

pub use self::command::{Commands, TimedOut};
pub use self::command_host::Invocation;
pub use self::handle::{Process, ProcessError, ProcessSpec, Processes, Purpose, Reaper};
pub use self::output::Capture;
