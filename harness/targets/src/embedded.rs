//! The stores, suites, driver sources and examples in `workloads/`, which `build.rs` embeds in the
//! binary.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::{fs, io};

/// Each file's path below `workloads/` and its contents, sorted by directory.
static FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/workloads.rs"));

/// Returns the relative path and text of each file below a directory in `workloads/`.
pub fn below(directory: &str) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    let prefix = format!("{directory}/");
    FILES.iter().filter_map(move |(path, text)| Some((path.strip_prefix(&prefix)?, *text)))
}

/// Returns a file's text, given its path below `workloads/`.
pub fn text(path: &str) -> Option<&'static str> {
    FILES.iter().find(|(embedded, _)| *embedded == path).map(|(_, text)| *text)
}

/// Returns the directory name and the text of each store's `target.yaml`.
pub fn descriptions() -> impl Iterator<Item = (&'static str, &'static str)> {
    below("stores").filter_map(|(path, text)| Some((path.strip_suffix("/target.yaml")?, text)))
}

/// Returns the file name and text of every real store's suites.
pub fn suites() -> impl Iterator<Item = (&'static str, &'static str)> {
    below("stores").filter_map(|(path, text)| Some((path.split_once("/suites/")?.1, text)))
}

/// Returns a file from a store's directory.
pub fn file(store: &str, name: &str) -> Option<&'static str> {
    text(&format!("stores/{store}/{name}"))
}

/// Returns the file name and text of each suite in the same directory as the suite `name`.
pub fn suites_beside(name: &str) -> Vec<(&'static str, &'static str)> {
    let suffix = format!("/suites/{name}.yaml");
    match below("stores").find_map(|(path, _)| path.strip_suffix(&suffix)) {
        Some(store) => below(&format!("stores/{store}/suites")).collect(),
        None => Vec::new(),
    }
}

/// Writes the files below a directory in `workloads/` into `to`. We leave up-to-date files
/// untouched, so that a build tool doesn't recompile them.
pub fn unpack(directory: &str, to: &Path) -> io::Result<()> {
    for (name, text) in below(directory) {
        let path = to.join(name);
        if fs::read_to_string(&path).is_ok_and(|present| present == text) {
            continue;
        }

        fs::create_dir_all(path.parent().expect("the path has a file name"))?;
        fs::write(&path, text)?;
        if text.starts_with("#!/") {
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}
