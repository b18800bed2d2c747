//! The reaper for the tests in `effects/`, so that they need not wait for all of `splitbrain` to compile.

use std::process::ExitCode;

fn main() -> ExitCode {
    splitbrain_testbed::process::reaper::main().expect("only the tests start this program")
}
