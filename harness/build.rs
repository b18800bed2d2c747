//! Stops a build for any system but Linux.
//!
//! The package has dependencies only on Linux, so none of them can fail first with its own message.

fn main() {
    println!("cargo::rerun-if-changed=harness/build.rs");

    let system = std::env::var("CARGO_CFG_TARGET_OS").expect("cargo sets this variable");
    if system != "linux" {
        println!(
            "cargo::error=Splitbrain runs only on Linux, not on {system}, so build it in a Linux \
             virtual machine or container."
        );
    }
}
