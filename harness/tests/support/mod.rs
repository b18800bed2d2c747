//! The code that tests of several subjects share. It contains no tests.

#[macro_use]
pub(crate) mod machine;

pub(crate) mod docker;
pub(crate) mod exit_codes;
pub(crate) mod flawed;
pub(crate) mod github_action;
pub(crate) mod installed;
pub(crate) mod probes;
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod schema;
pub(crate) mod scripts;
pub(crate) mod shipped;
pub(crate) mod sources;
pub(crate) mod suite;
pub(crate) mod terminal;
pub(crate) mod toy;
pub(crate) mod traced_server;

use std::path::Path;

/// Returns the root of the repository.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
