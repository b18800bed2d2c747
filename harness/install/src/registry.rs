//! Downloads specific store versions from package registries: conda-forge, the Go module proxy,
//! Maven Central and PyPI.
//!
//! For example, for version `3.6` we list the registry's releases, pick the newest 3.6.x, and
//! download or build it with the registry's own client.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, fs};

use anyhow::Context as _;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;
use splitbrain_config::usage::usage;
use splitbrain_record::Diagnostic;
use splitbrain_targets::installed::{Package, newest_matching, version_numbers};

use super::runner::{Invocation, Runner};
use super::tools::Tool;

/// How many release series we list in the error for an unknown version.
const LISTED_MAX: usize = 8;

const DEPENDENCY_PLUGIN: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1";

/// A store's name in a registry.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) enum Registry {
    /// A conda-forge package.
    Conda(String),
    /// Go modules, by program name. Each has a `main` package at its root, and all share the same
    /// versions.
    Go(BTreeMap<String, String>),
    /// The store's `group:artifact`, followed by any extra libraries as `group:artifact:version`.
    Maven(Vec<String>),
    /// A PyPI package.
    Pypi(String),
}

impl fmt::Display for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Registry::Conda(_) => "conda-forge",
            Registry::Go(_) => "the Go module proxy",
            Registry::Maven(_) => "Maven Central",
            Registry::Pypi(_) => "PyPI",
        })
    }
}

impl Registry {
    /// Returns the registry's client.
    pub(super) fn tool(&self) -> Tool {
        match self {
            Registry::Conda(_) => Tool::Micromamba,
            Registry::Go(_) => Tool::Go,
            Registry::Maven(_) => Tool::Mvn,
            Registry::Pypi(_) => Tool::Pip,
        }
    }

    /// Returns the newest release that matches the version in `package`, or the newest release
    /// overall if no version is given.
    pub(super) fn find_release(
        &self,
        package: &Package,
        runner: &Runner<'_>,
    ) -> anyhow::Result<String> {
        let mut releases = self.list_versions(runner)?;
        releases.retain(|version| version_numbers(version).is_some());
        releases.sort_by_key(|version| version_numbers(version));

        let newest = releases.last().with_context(|| format!("{self} has no {}", package.name))?;
        let Some(wanted) = &package.version else { return Ok(newest.clone()) };
        newest_matching(wanted, &releases).ok_or_else(|| {
            usage(Diagnostic::new(
                format!("{} {wanted} is not available from {self}", package.name),
                format!(
                    "the newest release of each series: {}",
                    newest_of_series(&releases).join(", ")
                ),
            ))
        })
    }

    fn list_versions(&self, runner: &Runner<'_>) -> anyhow::Result<Vec<String>> {
        let scratch = runner.scratch()?;
        match self {
            Registry::Conda(package) => {
                let search = conda_forge("search", &scratch).args(["--json", package]);
                let found: Json = serde_json::from_str(&runner.query(search)?)
                    .context("micromamba did not print JSON")?;
                let builds = found["result"]["pkgs"].as_array().into_iter().flatten();
                Ok(builds.filter_map(|build| build["version"].as_str().map(String::from)).collect())
            }
            Registry::Go(modules) => {
                let module = modules.values().next().expect("a recipe names a module");
                let listed =
                    runner.query(go(&scratch).args(["list", "-m", "-versions", module]))?;
                let versions = listed.split_whitespace().filter_map(|word| word.strip_prefix('v'));
                Ok(versions.map(String::from).collect())
            }
            Registry::Maven(artifacts) => list_maven_versions(&artifacts[0], &scratch, runner),
            Registry::Pypi(package) => {
                let index = Invocation::new("pip", &scratch).args(["index", "versions", package]);
                let printed = runner.query(index)?;
                let listed =
                    printed.lines().find_map(|line| line.strip_prefix("Available versions: "));
                Ok(listed.unwrap_or_default().split(", ").map(String::from).collect())
            }
        }
    }

    /// Downloads or builds one release into the installation `directory`.
    pub(super) fn download(
        &self,
        release: &str,
        directory: &Path,
        runner: &Runner<'_>,
    ) -> anyhow::Result<()> {
        let scratch = runner.scratch()?;
        match self {
            Registry::Conda(package) => create_conda_environment(
                &format!("{package}=={release}"),
                &directory.join("conda"),
                runner,
            ),
            Registry::Go(modules) => {
                build_go_programs(modules, release, directory, &scratch, runner)
            }
            Registry::Maven(artifacts) => {
                download_jars(artifacts, release, directory, &scratch, runner)
            }
            Registry::Pypi(package) => {
                let install = Invocation::new("pip", &scratch).args(["install", "--target"]);
                runner.run(
                    install.path(&directory.join("python")).arg(format!("{package}=={release}")),
                )
            }
        }
    }
}

/// Returns the last release in each of the newest series, such as `3.5.21` and `3.6.5`. `releases`
/// must be sorted.
fn newest_of_series(releases: &[String]) -> Vec<&str> {
    let series = |release: &str| release.rsplit_once('.').map(|(series, _)| series.to_string());

    let mut newest: Vec<&str> = releases.iter().rev().map(String::as_str).collect();
    newest.dedup_by_key(|release| series(release));
    newest.truncate(LISTED_MAX);
    newest
}

fn conda_forge(command: &str, cwd: &Path) -> Invocation {
    Invocation::new("micromamba", cwd).args([
        command,
        "--override-channels",
        "--channel",
        "conda-forge",
    ])
}

/// Installs a conda-forge package, such as `name==1.2`, and its dependencies into `prefix`.
pub(super) fn create_conda_environment(
    spec: &str,
    prefix: &Path,
    runner: &Runner<'_>,
) -> anyhow::Result<()> {
    runner.run(conda_forge("create", runner.cache()).args(["--yes", spec, "--prefix"]).path(prefix))
}

fn go(cwd: &Path) -> Invocation {
    // Without cgo, Go needs no C compiler.
    Invocation::new("go", cwd).env("CGO_ENABLED", "0").env("GOWORK", "off")
}

/// Builds Go programs as dependencies of an empty module, because `go install` rejects modules with
/// `replace` directives.
fn build_go_programs(
    modules: &BTreeMap<String, String>,
    release: &str,
    directory: &Path,
    scratch: &Path,
    runner: &Runner<'_>,
) -> anyhow::Result<()> {
    runner.run(go(scratch).args(["mod", "init", "splitbrain"]))?;
    let versioned = modules.values().map(|module| format!("{module}@v{release}"));
    runner.run(go(scratch).arg("get").args(versioned))?;

    for (program, module) in modules {
        let build = go(scratch).args(["build", "-v", "-buildvcs=false", "-o"]);
        runner.run(build.path(&directory.join("bin").join(program)).arg(module))?;
    }
    Ok(())
}

fn maven(goal: &str, cwd: &Path, runner: &Runner<'_>) -> Invocation {
    Invocation::new("mvn", cwd)
        .args(["--batch-mode", "--strict-checksums"])
        .arg(format!("-Dmaven.repo.local={}", runner.cache().join("maven").display()))
        .arg(format!("{DEPENDENCY_PLUGIN}:{goal}"))
}

/// Lists an artifact's versions. Maven has no command for this, but it saves the version list when
/// it resolves `RELEASE`.
fn list_maven_versions(
    artifact: &str,
    scratch: &Path,
    runner: &Runner<'_>,
) -> anyhow::Result<Vec<String>> {
    let get = maven("get", scratch, runner).args(["--update-snapshots", "-Dtransitive=false"]);
    runner.run(get.arg(format!("-Dartifact={artifact}:RELEASE:pom")))?;

    let (group, name) = artifact.split_once(':').expect("a recipe names `group:artifact`");
    let directory = runner.cache().join("maven").join(group.replace('.', "/")).join(name);

    // There is one file for each repository or mirror.
    let mut metadata = String::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "xml") {
            metadata += &fs::read_to_string(path)?;
        }
    }

    let elements = metadata.split("<version>").skip(1);
    Ok(elements.filter_map(|element| Some(element.split_once('<')?.0.to_string())).collect())
}

/// Copies the artifacts and their runtime dependencies into `lib`.
fn download_jars(
    artifacts: &[String],
    release: &str,
    directory: &Path,
    scratch: &Path,
    runner: &Runner<'_>,
) -> anyhow::Result<()> {
    let mut dependencies = String::new();
    for artifact in artifacts {
        let mut parts = artifact.split(':');
        let group = parts.next().unwrap_or_default();
        let name = parts.next().expect("a recipe names `group:artifact`");
        let version = parts.next().unwrap_or(release);
        dependencies += &format!(
            "<dependency><groupId>{group}</groupId><artifactId>{name}</artifactId>\
             <version>{version}</version></dependency>"
        );
    }

    let project = format!(
        "<project><modelVersion>4.0.0</modelVersion>\
         <groupId>splitbrain</groupId><artifactId>store</artifactId><version>1</version>\
         <dependencies>{dependencies}</dependencies></project>"
    );
    fs::write(scratch.join("pom.xml"), project)?;

    let output = format!("-DoutputDirectory={}", directory.join("lib").display());
    runner
        .run(maven("copy-dependencies", scratch, runner).args(["-DincludeScope=runtime", &output]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_version_is_answered_with_the_last_release_of_each_series() {
        let releases = ["3.5.0", "3.5.21", "3.6.0", "3.6.5", "4.0.1"].map(String::from);
        assert_eq!(newest_of_series(&releases), ["4.0.1", "3.6.5", "3.5.21"]);
    }
}
