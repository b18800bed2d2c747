//! Lists the data files in a checkout. The root package's build script includes this file too.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the directories in `workloads/` whose files are embedded.
pub(crate) fn directories(workloads: &Path) -> [PathBuf; 4] {
    ["stores", "suites", "drivers", "examples"].map(|name| workloads.join(name))
}

/// Returns each file's path below `workloads` and its contents.
pub(crate) fn read(workloads: &Path) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for file in directories(workloads).iter().flat_map(|directory| files_below(directory)) {
        let name = file.strip_prefix(workloads).expect("the file is below the root");
        let text = fs::read_to_string(&file)
            .unwrap_or_else(|error| panic!("cannot read {}: {error}", file.display()));
        files.push((name.display().to_string(), text));
    }
    files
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
