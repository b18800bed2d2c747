//! The program's exit codes, as its users know them.

pub(crate) const PASS: i32 = 0;
pub(crate) const FAIL: i32 = 1;
pub(crate) const USAGE: i32 = 2;
pub(crate) const UNDECIDED: i32 = 3;
pub(crate) const ENVIRONMENT: i32 = 4;
