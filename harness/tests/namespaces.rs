//! Checks whether the kernel lets the tests create their own mount or network namespace.

use std::io::Write as _;
use std::process::Command;

/// Returns whether users may create namespaces of a kind, `mount` or `net`. Prints a notice if not.
pub(crate) fn are_possible(kind: &str) -> bool {
    let mut make = Command::new("unshare");
    make.args(["--user", "--map-root-user", &format!("--{kind}"), "true"]);
    if make.output().is_ok_and(|made| made.status.success()) {
        return true;
    }
    // The test runner would capture `eprintln!`.
    let mut stderr = std::io::stderr();
    writeln!(stderr, "SKIPPED namespaces: users may not make a {kind} namespace").unwrap();
    false
}
