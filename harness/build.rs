//! Embeds the data files in `workloads/`, and stops a build for any system but Linux.

#[path = "targets/src/embedded/sources.rs"]
mod sources;

use std::fs;
use std::path::Path;

fn main() {
    // The package has dependencies only on Linux, so none of them can fail first with its own message.
    let system = env("CARGO_CFG_TARGET_OS");
    if system != "linux" {
        println!(
            "cargo::error=Splitbrain runs only on Linux, not on {system}, so build it in a Linux \
             virtual machine or container."
        );
    }

    let workloads = Path::new(&env("CARGO_MANIFEST_DIR")).join("workloads");
    for directory in sources::directories(&workloads) {
        println!("cargo::rerun-if-changed={}", directory.display());
    }

    let array = format!("&{:?}", sources::read(&workloads));
    fs::write(Path::new(&env("OUT_DIR")).join("workloads.rs"), array).expect("OUT_DIR is writable");
}

fn env(name: &str) -> String {
    std::env::var(name).expect("cargo sets this variable")
}
