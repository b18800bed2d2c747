//! Lets a wrapper tell the harness that it could not start a node's program.
//!
//! A wrapper, such as the one that enters a network namespace, runs in the node's own process. If it
//! simply exited, that would look like a crash of the store. So it first leaves its error in the
//! node's directory, where the harness looks before it blames the store.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use splitbrain_results::nofollow::{self, Access};

use crate::linux::process_table::DIRECTORY_VARIABLE;

const FILE: &str = "wrapper-error.txt";

/// The exit code for a program that could not be started, as in a shell.
pub(crate) const NOT_STARTED: u8 = 127;

/// Reports a wrapper's error, and returns its exit code.
pub(crate) fn fail(error: &anyhow::Error) -> ExitCode {
    writeln!(io::stderr(), "splitbrain: {error:#}").ok();

    // Only nodes have a directory. If the disk is full, the harness detects that on its own.
    let directory = std::env::var_os(DIRECTORY_VARIABLE).unwrap_or_default();
    if !directory.is_empty() {
        nofollow::write(&Path::new(&directory).join(FILE), format!("{error:#}")).ok();
    }
    ExitCode::from(NOT_STARTED)
}

/// Returns the error that a wrapper has left in a node's directory, if there is one.
pub(crate) fn failure(directory: &Path) -> Option<String> {
    nofollow::open(&directory.join(FILE), Access::Read).and_then(io::read_to_string).ok()
}
