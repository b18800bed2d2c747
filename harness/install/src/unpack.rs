//! Assembles one package in its installation directory:
//!
//! ```text
//! bin/       programs that we built
//! conda/     a conda environment
//! debian/    files from Debian packages
//! lib/       Java archives
//! python/    Python packages
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::Context as _;
use splitbrain_config::usage::UsageError;
use splitbrain_record::Diagnostic;
use splitbrain_targets::embedded;
use splitbrain_targets::installed::{Installation, Manifest, Package};

use super::recipe::Recipe;
use super::registry::Registry;
use super::runner::{Invocation, Runner};
use super::tools::Tool;
use super::{create_empty, debian};

/// A package, and the source that this machine can get it from.
pub struct Request {
    package: Package,
    recipe: Recipe,
    source: Source,
}

enum Source {
    Debian,
    Registry(Registry),
    /// The recipe's script does all the work.
    Script,
}

impl Request {
    /// Chooses the source. We prefer Debian's packages, because they need no extra tools.
    pub(super) fn new(
        package: &Package,
        recipe: &Recipe,
        data: &Path,
    ) -> Result<Request, Diagnostic> {
        let is_in_debian = !recipe.debian.is_empty();
        let source = if is_in_debian && package.version.is_none() && Tool::AptGet.is_present(data) {
            Source::Debian
        } else if let Some(registry) = &recipe.registry {
            Source::Registry(registry.clone())
        } else if is_in_debian {
            return Err(Diagnostic::new(
                format!("{package} comes from Debian's packages, and this system has no apt-get"),
                format!(
                    "install your system's equivalents of {}, then run `splitbrain install {package} --driver-only`",
                    recipe.debian.join(", ")
                ),
            ));
        } else {
            Source::Script
        };
        Ok(Request { package: package.clone(), recipe: recipe.clone(), source })
    }

    /// Returns the tools that the installation and the store need.
    pub(super) fn tools(&self) -> Vec<Tool> {
        let mut tools = self.recipe.needs.clone();
        if let Source::Registry(registry) = &self.source {
            tools.push(registry.tool());
        }
        tools
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.package.name;
        match &self.source {
            Source::Debian => {
                let listed = self.recipe.debian.iter().map(String::as_str);
                let names: Vec<&str> = listed.filter(|name| !name.starts_with('?')).collect();
                write!(f, "unpack Debian's {}", names.join(", "))
            }
            Source::Script => write!(f, "build {name}"),
            Source::Registry(registry) => {
                match self.package.version.as_ref().or(self.recipe.version.as_ref()) {
                    Some(version) => write!(f, "install {name} {version} from {registry}")?,
                    None => write!(f, "install the newest {name} from {registry}")?,
                }
                self.recipe.fallback.iter().try_for_each(|fallback| write!(f, " or {fallback}"))
            }
        }
    }
}

/// Downloads and unpacks a package. The caller commits the installation once the store has started.
/// Returns `None` if an earlier step already installed the same release under another spelling,
/// such as `NAME@3.6` and `NAME@3.6.5`.
pub(super) fn unpack(
    request: &Request,
    runner: &Runner<'_>,
    data: &Path,
) -> anyhow::Result<Option<Installation>> {
    let Request { package, recipe, source } = request;

    // For `NAME@3.6`, we name the directory after the actual release, such as `NAME@3.6.5`.
    let release = match source {
        Source::Registry(registry) => Some(choose_release(request, registry, runner, data)?),
        Source::Debian | Source::Script => None,
    };
    let version = if package.version.is_some() {
        release.as_ref().map(|(_, version)| version.clone())
    } else {
        None
    };
    let exact = Package { name: package.name.clone(), version };
    if exact.find().is_some() {
        return Ok(None);
    }

    // Conda environments contain their own path, so they cannot be assembled elsewhere and then moved.
    let directory = exact.directory_in(data);
    create_empty(&directory)?;
    if let Err(error) = fill(request, release.as_ref(), &directory, runner) {
        fs::remove_dir_all(&directory).ok();
        return Err(error);
    }

    let search_paths = search_paths(recipe, &directory, data);
    let manifest =
        Manifest { format: Manifest::FORMAT, program: recipe.program.clone(), search_paths };
    Ok(Some(Installation { directory, manifest }))
}

/// Returns the version to install, and the first registry that has it.
fn choose_release<'a>(
    request: &'a Request,
    registry: &'a Registry,
    runner: &Runner<'_>,
    data: &Path,
) -> anyhow::Result<(&'a Registry, String)> {
    let Request { package, recipe, .. } = request;
    if let (None, Some(default)) = (&package.version, &recipe.version) {
        return Ok((registry, default.clone()));
    }

    let (error, fallback) = match (registry.find_release(package, runner), &recipe.fallback) {
        (Err(error), Some(fallback)) if error.is::<UsageError>() => (error, fallback),
        (found, _) => return Ok((registry, found?)),
    };

    let tool = fallback.tool();
    if !tool.is_present(data) {
        anyhow::ensure!(tool.can_be_installed(data), tool.missing());
        tool.install(runner, data)?;
    }

    // The first registry has the newest releases, so its error gives the better advice.
    match fallback.find_release(package, runner) {
        Err(other) if other.is::<UsageError>() => Err(error),
        found => Ok((fallback, found?)),
    }
}

/// Downloads the files into `directory`, and runs the recipe's script. If the source is a registry,
/// `release` must be set.
fn fill(
    request: &Request,
    release: Option<&(&Registry, String)>,
    directory: &Path,
    runner: &Runner<'_>,
) -> anyhow::Result<()> {
    let Request { package, recipe, source } = request;
    match source {
        Source::Debian => {
            debian::unpack(&package.name, &recipe.debian, &directory.join("debian"), runner)?
        }
        Source::Registry(_) => {
            let (registry, version) = release.expect("a release was chosen");
            registry.download(version, directory, runner)?;
        }
        Source::Script => {}
    }

    let Some(script) = &recipe.script else { return Ok(()) };
    let scratch = runner.scratch()?;
    embedded::unpack(&format!("stores/{}", recipe.store), &scratch)
        .with_context(|| format!("cannot write to {}", scratch.display()))?;
    runner.run(Invocation::new("bash", &scratch).arg(script).path(directory))?;
    Ok(())
}

/// Returns the installation's directories that belong in each search path.
fn search_paths(recipe: &Recipe, directory: &Path, data: &Path) -> BTreeMap<String, Vec<PathBuf>> {
    let recipe_packages: Vec<String> =
        recipe.debian_path.iter().map(|path| format!("debian/{path}")).collect();
    let mut programs = matching(directory, &recipe_packages);
    programs.extend(matching(
        directory,
        &["bin", "conda/bin", "debian/usr/sbin", "debian/usr/bin", "debian/sbin", "debian/bin"],
    ));
    programs.extend(recipe.needs.iter().filter_map(|tool| tool.own_directory(data)));

    let libraries = ["debian/usr/lib/*-linux-*", "debian/lib/*-linux-*", "debian/usr/lib"];
    let modules = ["python", "debian/usr/lib/python3/dist-packages"];

    let mut paths = BTreeMap::from([
        ("PATH".to_string(), programs),
        ("LD_LIBRARY_PATH".to_string(), matching(directory, &libraries)),
        ("PYTHONPATH".to_string(), matching(directory, &modules)),
    ]);
    paths.retain(|_, directories| !directories.is_empty());
    paths
}

/// Returns the existing paths below `directory` that match the glob patterns, in pattern order.
fn matching(directory: &Path, patterns: &[impl AsRef<str>]) -> Vec<PathBuf> {
    let root = glob::Pattern::escape(&directory.to_string_lossy());
    let expand = |pattern| glob::glob(&format!("{root}/{pattern}")).expect("the pattern is valid");
    patterns.iter().flat_map(|pattern| expand(pattern.as_ref().to_string())).flatten().collect()
}
