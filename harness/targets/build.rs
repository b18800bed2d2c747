//! Embeds the data files in `workloads/` into the binary, for `src/embedded.rs`.

use std::fs;
use std::path::{Path, PathBuf};

/// Writes `workloads.rs`, an array with each embedded file's path and contents.
fn main() {
    let root = Path::new(&env("CARGO_MANIFEST_DIR")).join("../../workloads");

    let mut array = String::from("&[\n");
    for directory in ["stores", "suites", "drivers", "examples"].map(|name| root.join(name)) {
        println!("cargo::rerun-if-changed={}", directory.display());
        for file in files_below(&directory) {
            let name = file.strip_prefix(&root).expect("the file is below the root");
            array += &format!("({name:?}, include_str!({file:?})),\n");
        }
    }

    fs::write(Path::new(&env("OUT_DIR")).join("workloads.rs"), array + "]")
        .expect("OUT_DIR is writable");
}

/// Returns the files below a directory, sorted so that `NAME.yaml` precedes `NAME-more.yaml`.
fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("readable directory");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("readable entry").path()).collect();
    paths.retain(|path| is_carried(path));
    paths.sort_by_key(|path| (path.with_extension(""), path.clone()));

    let expand = |path: PathBuf| if path.is_dir() { files_below(&path) } else { vec![path] };
    paths.into_iter().flat_map(expand).collect()
}

/// Returns whether to embed a file. We skip files that editors and tools create, which may not be
/// UTF-8, and the library example, which only builds inside the repository.
fn is_carried(path: &Path) -> bool {
    let name = path.file_name().expect("an entry has a name").to_string_lossy();
    let is_generated = ["target", "runs", "__pycache__"].contains(&name.as_ref());
    !name.starts_with('.') && !is_generated && !path.ends_with("examples/turmoil")
}

fn env(name: &str) -> String {
    std::env::var(name).expect("cargo sets this variable")
}
