//! Runs the `splitbrain` program. All tests start it through this module.

use std::path::Path;
use std::process::Command;

use assert_cmd::assert::OutputAssertExt as _;

use crate::support::process;

/// The path of the program under test.
pub(crate) const PATH: &str = env!("CARGO_BIN_EXE_splitbrain");

/// Returns a command for a test that needs its own environment, or signals the running program.
pub(crate) fn command() -> Command {
    process::command(PATH)
}

/// Runs the program in `directory`, and returns its exit code, stdout and stderr.
pub(crate) fn run(directory: &Path, arguments: &[&str]) -> (i32, String, String) {
    let output = command().current_dir(directory).args(arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a command line such as `check runs/latest` in `directory`, as [`assert_ends`] does.
#[track_caller]
pub(crate) fn ends(directory: &Path, line: &str, code: i32, expected: &[&str]) -> String {
    assert_ends(command().current_dir(directory).args(line.split(' ')), code, expected)
}

/// Runs `command`, and asserts its exit code and that it printed each `expected` text. Returns
/// stdout and stderr. Reports wrap their lines, so all whitespace becomes single spaces.
#[track_caller]
pub(crate) fn assert_ends(command: &mut Command, code: i32, expected: &[&str]) -> String {
    let ended = command.assert().code(code);
    let output = ended.get_output();
    let screen = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();

    let words = screen.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in expected {
        assert!(words.contains(text), "expected {text:?} in\n{screen}");
    }
    words
}
