//! Tests the FUSE file layer under unmodified programs.
//!
//! For example, a shell script writes two files and syncs only one. After a simulated power
//! failure, a second script must find the synced data and not the rest.
//!
//! The tests are skipped with a notice if `/dev/fuse` cannot be opened.

mod differential;
mod failures;
mod operations;
mod power_cut;
mod real_file_systems;

use std::path::Path;
use std::process::Output;

use crate::support::program;

/// Runs a shell script in a data directory under the file layer.
fn script(directory: &Path, text: &str) -> Output {
    let mut command = program::command();
    command.args(["disk", "--data", "data", "--orders", "orders", "--", "sh", "-ec"]);
    let output = command.arg(format!("cd data\n{text}")).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{text}\n{output:?}");
    output
}
