//! Builds drivers from the sources embedded in the binary.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_targets::embedded;
use splitbrain_targets::installed::{self, DRIVER_PREFIX};

use super::runner::{Invocation, Runner};

/// Builds the drivers for the named stores, and puts them into the data directory `data`.
pub(super) fn build(
    stores: &BTreeSet<String>,
    runner: &Runner<'_>,
    data: &Path,
) -> anyhow::Result<()> {
    // We keep the build directory, so that an interrupted build can resume and drivers can share
    // compiled libraries.
    let sources = runner.cache().join("drivers");
    // Start clean, or Cargo would also compile sources left over from another version.
    super::create_empty(&sources.join("src"))?;
    embedded::unpack("drivers", &sources)
        .with_context(|| format!("cannot write to {}", sources.display()))?;

    let features = stores.iter().map(String::as_str).collect::<Vec<_>>().join(",");
    let build = Invocation::new("cargo", &sources).env("CARGO_INCREMENTAL", "0");
    runner.run(build.args([
        "build",
        "--locked",
        "--target-dir",
        "target",
        "--features",
        &features,
    ]))?;

    let directory = installed::drivers_in(data);
    for store in stores {
        let program = format!("{DRIVER_PREFIX}{store}");
        copy_whole(&sources.join("target/debug").join(&program), &directory.join(&program))
            .with_context(|| format!("cannot copy {program} to {}", directory.display()))?;
    }
    Ok(())
}

/// Copies a file under a temporary name, and renames it once it is complete.
fn copy_whole(from: &Path, to: &Path) -> std::io::Result<()> {
    let partial = to.with_extension("partial");
    fs::create_dir_all(to.parent().expect("the path has a file name"))?;
    fs::copy(from, &partial)?;
    fs::rename(partial, to)
}
