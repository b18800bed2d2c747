//! Starts processes on this machine so that none of them outlives us.
//!
//! Every process is a child of a small supervisor, the [`reaper`]. That is this same program, started before
//! anything else, and it kills all of a run's processes when the harness exits, however that happens.
//! [`Processes`] is the harness's handle to it.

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

pub use self::command::{Commands, TimedOut};
pub use self::command_host::Invocation;
pub use self::handle::{Process, ProcessError, ProcessSpec, Processes, Purpose, Reaper};
