//! Finds the stores and drivers that `splitbrain install` put into the data directory.
//!
//! ```text
//! stores/NAME/            a package's default version
//! stores/NAME@VERSION/    another version
//! drivers/HASH/           the drivers built from this program's sources
//! ```
//!
//! For example, if `etcd@3.6.9` and `etcd@3.6.12` are installed, `etcd@3.6` selects 3.6.12.
//!
//! A store counts as installed once its directory has a [`Manifest`], which the installer writes
//! last.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{env, fmt, fs, io};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use splitbrain_record::Diagnostic;
use splitbrain_results::hash::{hexadecimal, sha256};

use crate::embedded;

/// The setting that selects which version of a target's `package` to use.
pub const VERSION: &str = "version";

/// The prefix of every shipped driver's program name.
pub const DRIVER_PREFIX: &str = "splitbrain-";

const MANIFEST_FILE: &str = "installed.json";

/// Installations that this process has unpacked, but hasn't yet seen start successfully. Other
/// processes can't find them.
static ON_TRIAL: Mutex<Vec<Installation>> = Mutex::new(Vec::new());

/// A store that `splitbrain install` knows, written `NAME` or `NAME@VERSION`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Package {
    /// The name of the package's install recipe.
    pub name: String,
    /// A version such as `3.6.5`, or a prefix such as `3.6`; `None` for the default version.
    pub version: Option<String>,
}

impl Package {
    /// Parses `NAME@VERSION`. Text without an `@` is just a name.
    pub fn parse(text: &str) -> Package {
        match text.split_once('@') {
            Some((name, version)) => Package { name: name.into(), version: Some(version.into()) },
            None => Package { name: text.into(), version: None },
        }
    }

    /// Returns this exact version's directory within the data directory `data`.
    pub fn directory_in(&self, data: &Path) -> PathBuf {
        data.join("stores").join(self.to_string())
    }

    /// Finds this package's installation. If several versions match, returns the newest.
    pub fn find(&self) -> Option<Installation> {
        data_directories().iter().find_map(|data| self.find_in(data))
    }

    /// Returns the installed server's path, if it is a single program.
    pub fn program(&self) -> Option<PathBuf> {
        self.find()?.program()
    }

    /// Returns the installed release that this version selects, such as `3.6.5` for `3.6`.
    pub(crate) fn installed_release(&self) -> Option<String> {
        let wanted = self.version.as_ref()?;
        data_directories()
            .iter()
            .find_map(|data| newest_matching(wanted, &self.installed_versions_in(data)))
    }

    fn find_in(&self, data: &Path) -> Option<Installation> {
        let Some(wanted) = &self.version else {
            return Installation::open(&self.directory_in(data));
        };

        let newest = newest_matching(wanted, &self.installed_versions_in(data))?;
        let exact = Package { name: self.name.clone(), version: Some(newest) };
        Installation::open(&exact.directory_in(data))
    }

    fn installed_versions_in(&self, data: &Path) -> Vec<String> {
        let entries = fs::read_dir(data.join("stores")).into_iter().flatten().flatten();
        entries
            .filter(|entry| Installation::open(&entry.path()).is_some())
            .map(|entry| Package::parse(&entry.file_name().to_string_lossy()))
            .filter(|installed| installed.name == self.name)
            .filter_map(|installed| installed.version)
            .collect()
    }
}

impl fmt::Display for Package {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.version {
            Some(version) => write!(f, "{}@{version}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Splits a version such as `3.6.5` into its numbers; `None` for a pre-release or any other text.
pub fn version_numbers(version: &str) -> Option<Vec<u64>> {
    version.split('.').map(|number| number.parse().ok()).collect()
}

/// Returns the newest version in `versions` that starts with `wanted`'s numbers: `3.6` matches
/// `3.6.5`, but not `3.60.1`.
pub fn newest_matching(wanted: &str, versions: &[String]) -> Option<String> {
    let wanted = version_numbers(wanted)?;
    let is_match = |version: &&String| {
        version_numbers(version).is_some_and(|numbers| numbers.starts_with(&wanted))
    };
    versions.iter().filter(is_match).max_by_key(|version| version_numbers(version)).cloned()
}

/// How to run an installation's programs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The manifest format version, [`Manifest::FORMAT`].
    pub format: u32,
    /// The server's name, if it is a single program.
    pub program: Option<String>,
    /// The directories to prepend to each search path, such as `PATH`.
    pub search_paths: BTreeMap<String, Vec<PathBuf>>,
}

impl Manifest {
    /// The current format version. We ignore installations in any other format, so `splitbrain
    /// install` replaces them.
    pub const FORMAT: u32 = 1;
}

/// One installed version of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installation {
    /// Where the package is unpacked.
    pub directory: PathBuf,
    /// What the installer recorded.
    pub manifest: Manifest,
}

impl Installation {
    fn open(directory: &Path) -> Option<Installation> {
        if let Some(on_trial) = ON_TRIAL.lock().iter().find(|own| own.directory == directory) {
            return Some(on_trial.clone());
        }

        let bytes = fs::read(directory.join(MANIFEST_FILE)).ok()?;
        let manifest: Manifest = serde_json::from_slice(&bytes).ok()?;
        if manifest.format != Manifest::FORMAT {
            return None;
        }
        Some(Installation { directory: directory.into(), manifest })
    }

    /// Lets this process find the installation, so that it can check that the store starts.
    pub fn begin_trial(&self) {
        ON_TRIAL.lock().push(self.clone());
    }

    /// Lets every process find the installation.
    pub fn commit(&self) -> io::Result<()> {
        let partial = self.directory.join(format!("{MANIFEST_FILE}.partial"));
        fs::write(&partial, serde_json::to_vec_pretty(&self.manifest)?)?;
        fs::rename(partial, self.directory.join(MANIFEST_FILE))
    }

    /// Returns this process's search paths, with the installation's directories prepended.
    pub fn environment(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        for (name, directories) in &self.manifest.search_paths {
            let own = directories.iter().map(|directory| directory.display().to_string());
            // An empty entry would stand for the working directory.
            let inherited = env::var(name).ok().filter(|value| !value.is_empty());
            variables.insert(name.clone(), own.chain(inherited).collect::<Vec<_>>().join(":"));
        }
        variables
    }

    /// Returns the server's path, if it is a single program.
    fn program(&self) -> Option<PathBuf> {
        let name = self.manifest.program.as_ref()?;
        let directories = self.manifest.search_paths.get("PATH")?;
        directories.iter().map(|directory| directory.join(name)).find(|path| path.is_file())
    }
}

/// Returns the directories to search, following the XDG Base Directory Specification.
///
/// We skip the home directory for root, because servers that refuse to run as root couldn't read
/// it.
fn data_directories() -> Vec<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());

    let mut directories = Vec::new();
    if let Some(own) = variable("XDG_DATA_HOME") {
        directories.extend(std::path::absolute(own));
    } else if !nix::unistd::geteuid().is_root() {
        directories.extend(env::home_dir().map(|home| home.join(".local/share")));
    }

    let shared = variable("XDG_DATA_DIRS").unwrap_or("/usr/local/share".into());
    directories.extend(env::split_paths(&shared).filter(|directory| directory.is_absolute()));
    directories.into_iter().map(|directory| directory.join("splitbrain")).collect()
}

/// Returns the directory that `splitbrain install` writes to.
pub fn data_directory() -> Result<PathBuf, Diagnostic> {
    data_directories().into_iter().next().ok_or_else(|| {
        Diagnostic::new("there is no directory to install into", "set HOME or XDG_DATA_HOME")
    })
}

/// Returns the directory for built drivers within the data directory `data`. Its name is a hash of
/// their sources, so that a new Splitbrain never runs an old driver.
pub fn drivers_in(data: &Path) -> PathBuf {
    static HASH: LazyLock<String> = LazyLock::new(|| {
        let sources: String = embedded::below("drivers").map(|(_, text)| text).collect();
        hexadecimal(&sha256(sources))
    });
    data.join("drivers").join(&HASH[..16])
}

/// Returns the store's name if `program` is a shipped driver: `NAME` for `splitbrain-NAME`.
pub fn shipped_driver(program: &str) -> Option<&str> {
    let name = program.strip_prefix(DRIVER_PREFIX)?;
    embedded::text(&format!("drivers/src/bin/{name}/main.rs")).map(|_| name)
}

/// Returns a shipped driver's path, if `splitbrain install` has built it.
pub(crate) fn built_driver(program: &str) -> Option<PathBuf> {
    shipped_driver(program)?;
    data_directories().iter().map(|data| drivers_in(data).join(program)).find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_selects_the_newest_release_that_begins_with_its_numbers() {
        let versions = ["3.6.9", "3.6.12", "3.60.1", "3.7.0-rc.1", "4"].map(String::from);
        let select = |wanted| newest_matching(wanted, &versions);

        assert_eq!(select("3.6").as_deref(), Some("3.6.12"));
        assert_eq!(select("3.6.9").as_deref(), Some("3.6.9"));
        assert_eq!(select("3").as_deref(), Some("3.60.1"));
        for unknown in ["3.7", "3.6.1", "4.0", "", "latest", "../3"] {
            assert_eq!(select(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn a_directory_is_an_installation_only_after_its_commit() {
        let data = tempfile::tempdir().unwrap();
        let unpack = |spelling| {
            let directory = Package::parse(spelling).directory_in(data.path());
            fs::create_dir_all(&directory).unwrap();
            let manifest =
                Manifest { format: Manifest::FORMAT, program: None, search_paths: BTreeMap::new() };
            Installation { directory, manifest }
        };
        let find = |spelling| Package::parse(spelling).find_in(data.path());

        let older = unpack("kv@1.2");
        let newer = unpack("kv@1.10");
        assert_eq!(find("kv@1"), None);

        older.commit().unwrap();
        assert_eq!(find("kv@1"), Some(older));

        newer.commit().unwrap();
        assert_eq!(find("kv@1"), Some(newer));
        assert_eq!(find("kv"), None, "another version is not the default one");
    }
}
