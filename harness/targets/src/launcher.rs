//! The interface through which a target runs commands and its driver. The testbed implements it, so that
//! these processes are supervised like the nodes.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;

/// Starts processes on behalf of a target.
#[async_trait]
pub trait Launcher: Send + Sync {
    /// Runs a command to completion, and returns its exit code and output. Signal N is exit code
    /// 128 + N, as in a shell.
    ///
    /// # Errors
    ///
    /// If the command cannot start, or does not exit within `limit`. It is then killed, even if the
    /// caller has dropped the future.
    async fn run(&self, argv: &[String], limit: Duration) -> anyhow::Result<(u16, String)>;

    /// Starts a background process in `directory`, with its output appended to `log`.
    async fn spawn(
        &self,
        argv: &[String],
        directory: &Path,
        log: &Path,
    ) -> anyhow::Result<Box<dyn Child>>;
}

/// A background process started by [`Launcher::spawn`].
#[async_trait]
pub trait Child: Send + Sync {
    /// Returns the process ID.
    fn pid(&self) -> u32;

    /// Describes how the process exited, such as `exit code 1`; `None` while it runs.
    fn exit_status(&self) -> Option<String>;

    /// Kills the process and its descendants.
    async fn kill(&self);
}

/// Tells clients when the store's processes exit.
#[async_trait]
pub trait ExitWatch: Send + Sync {
    /// Returns whether any process has exited, or was being killed or stopped, since this time.
    async fn has_exit_since(&self, since: std::time::Instant) -> bool;
}
