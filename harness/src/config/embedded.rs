//! The files of `workloads/stores/`, which `build.rs` embeds in the binary.

/// The path below `workloads/stores/` and the contents of each file, sorted by store.
static FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/stores.rs"));

/// Returns the directory name and the text of each store's `target.yaml`.
pub(crate) fn descriptions() -> impl Iterator<Item = (&'static str, &'static str)> {
    FILES.iter().filter_map(|(path, text)| Some((path.strip_suffix("/target.yaml")?, *text)))
}

/// Returns the file name and the text of each suite of each store.
pub(crate) fn suites() -> impl Iterator<Item = (&'static str, &'static str)> {
    FILES.iter().filter_map(|(path, text)| Some((path.split_once("/suites/")?.1, *text)))
}

/// Returns a file from the directory of a store.
pub(crate) fn file(store: &str, name: &str) -> Option<&'static str> {
    FILES
        .iter()
        .find(|(path, _)| path.split_once('/') == Some((store, name)))
        .map(|(_, text)| *text)
}

/// Returns the file name and the text of each suite in the directory that has the suite `name`.
pub(crate) fn suites_beside(name: &str) -> Vec<(&'static str, &'static str)> {
    let suffix = format!("/suites/{name}.yaml");
    let Some(store) = FILES.iter().find_map(|(path, _)| path.strip_suffix(&suffix)) else {
        return Vec::new();
    };

    let prefix = format!("{store}/suites/");
    FILES.iter().filter_map(|(path, text)| Some((path.strip_prefix(&prefix)?, *text))).collect()
}
