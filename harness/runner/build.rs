//! Sets the version string.

use std::process::Command;

fn main() {
    println!("cargo::rustc-env=SPLITBRAIN_VERSION={}", version());
}

/// Returns a version such as `0.1.0 (1a2b3c4, x86_64)`. Dev builds omit the commit, so that committing
/// does not trigger a rebuild.
fn version() -> String {
    let build = match env("PROFILE").as_str() {
        "release" => commit().unwrap_or_else(|| "unknown commit".to_string()),
        _ => "dev build".to_string(),
    };
    format!("{} ({build}, {})", env("CARGO_PKG_VERSION"), env("CARGO_CFG_TARGET_ARCH"))
}

/// Returns the checked-out commit, if the sources are in a Git repository.
fn commit() -> Option<String> {
    let git = |arguments: &[&str]| {
        let output =
            Command::new("git").arg("--git-dir=../../.git").args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_string())
    };
    // Git adds a line to this file whenever another commit is checked out.
    println!("cargo::rerun-if-changed={}", git(&["rev-parse", "--git-path", "logs/HEAD"])?);
    git(&["rev-parse", "--short", "HEAD"])
}

fn env(name: &str) -> String {
    std::env::var(name).expect("cargo sets this variable")
}
