//! The stores, suites, driver sources and examples in `workloads/`.
//!
//! The root package embeds them in the program, and its `main` provides them. An edit to one of them
//! therefore recompiles no other crate.

mod sources;

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::OnceLock;
use std::{env, fs, io};

/// Each file's path below `workloads/` and its contents, sorted by directory.
pub type Files = &'static [(&'static str, &'static str)];

static FILES: OnceLock<Files> = OnceLock::new();

/// Provides the files that the program has embedded. `main` must call this first.
pub fn provide(files: Files) {
    FILES.set(files).expect("no file has been read yet");
}

fn files() -> Files {
    FILES.get_or_init(read_for_tests)
}

/// Reads the files from the checkout, for test programs, which have their own `main`.
fn read_for_tests() -> Files {
    let package = env::var_os("CARGO_MANIFEST_DIR").expect("Cargo runs the tests");
    let mut candidates = Path::new(&package).ancestors().map(|root| root.join("workloads"));
    let workloads = candidates.find(|path| path.join("stores").is_dir()).expect("a checkout");

    let files = sources::read(&workloads).into_iter();
    files.map(|(path, text)| (&*path.leak(), &*text.leak())).collect::<Vec<_>>().leak()
}

/// Returns the relative path and text of each file below a directory in `workloads/`.
pub fn below(directory: &str) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    let prefix = format!("{directory}/");
    files().iter().filter_map(move |(path, text)| Some((path.strip_prefix(&prefix)?, *text)))
}

/// Returns a file's text, given its path below `workloads/`.
pub fn text(path: &str) -> Option<&'static str> {
    files().iter().find(|(embedded, _)| *embedded == path).map(|(_, text)| *text)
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
