//! Sets the version string, and embeds `workloads/stores/` for `src/config/embedded.rs`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn main() {
    println!("cargo::rustc-env=SPLITBRAIN_VERSION={}", version());
    embed_stores();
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
        let output = Command::new("git").arg("--git-dir=../.git").args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_string())
    };
    // Git adds a line to this file whenever another commit is checked out.
    println!("cargo::rerun-if-changed={}", git(&["rev-parse", "--git-path", "logs/HEAD"])?);
    git(&["rev-parse", "--short", "HEAD"])
}

/// Writes `stores.rs`: an array of the path and the contents of every file that a store needs at run time.
fn embed_stores() {
    let root = Path::new(&env("CARGO_MANIFEST_DIR")).join("../workloads/stores");
    println!("cargo::rerun-if-changed={}", root.display());
    let mut array = String::from("&[\n");
    for store in entries(&root) {
        let mut suites = entries(&store.join("suites"));
        suites.sort_by_key(|suite| suite.with_extension(""));
        for file in [entries(&store), suites].concat() {
            let name = file.strip_prefix(&root).expect("the file is below the root");
            // Editors leave hidden files, which need not be UTF-8.
            if file.is_file() && !name.to_string_lossy().contains("/.") {
                array += &format!("({name:?}, include_str!({file:?})),\n");
            }
        }
    }
    fs::write(Path::new(&env("OUT_DIR")).join("stores.rs"), array + "]")
        .expect("OUT_DIR is writable");
}

/// Returns the sorted entries of a directory; none if there is no such directory.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("readable entry").path()).collect();
    paths.sort();
    paths
}

fn env(name: &str) -> String {
    std::env::var(name).expect("cargo sets this variable")
}
