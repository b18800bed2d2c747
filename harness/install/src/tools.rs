//! The programs that an installation needs, such as package managers and Java.
//!
//! If a tool is on `PATH`, we use it as is. Otherwise we can install most tools from conda-forge,
//! into `tools/NAME`.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use schemars::JsonSchema;
use serde::Deserialize;
use splitbrain_record::Diagnostic;
use splitbrain_targets::program::find_program;

use super::create_empty;
use super::registry::create_conda_environment;
use super::runner::Runner;

/// The file that marks a tool's directory as complete.
const COMPLETE: &str = "complete";

/// A tool, named after its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Tool {
    AptGet,
    Cargo,
    Curl,
    Go,
    Java,
    Micromamba,
    Mvn,
    Npm,
    Pip,
}

/// What we know about a tool.
struct Facts {
    program: &'static str,
    /// The tool's conda-forge package, if we can install it from there.
    conda: Option<&'static str>,
    /// How the user can install the tool.
    help: &'static str,
}

impl Tool {
    fn facts(self) -> Facts {
        let (program, conda, help) = match self {
            Tool::AptGet => ("apt-get", None, "use Debian or Ubuntu"),
            Tool::Cargo => (
                "cargo",
                None,
                "install Rust (https://rustup.rs), or use a release archive, which contains the drivers",
            ),
            Tool::Curl => ("curl", Some("curl"), "install curl"),
            Tool::Go => ("go", Some("go-nocgo"), "install Go (https://go.dev/dl/)"),
            Tool::Java => ("java", Some("openjdk=17"), "install Java 17 or later"),
            Tool::Micromamba => (
                "micromamba",
                None,
                "install it, which needs no root (https://mamba.readthedocs.io)",
            ),
            Tool::Mvn => ("mvn", Some("maven"), "install Maven (https://maven.apache.org)"),
            Tool::Npm => ("npm", Some("nodejs"), "install Node.js (https://nodejs.org)"),
            Tool::Pip => ("pip", Some("pip"), "install pip"),
        };
        Facts { program, conda, help }
    }

    /// Returns whether the tool is on `PATH` or in the data directory `data`.
    pub(super) fn is_present(self, data: &Path) -> bool {
        find_program(self.facts().program).is_ok() || self.own_directory(data).is_some()
    }

    /// Returns whether [`Tool::install`] can get the tool.
    pub(super) fn can_be_installed(self, data: &Path) -> bool {
        self.facts().conda.is_some() && Tool::Micromamba.is_present(data)
    }

    /// Returns the error for a tool that is missing and cannot be installed.
    pub(super) fn missing(self) -> Diagnostic {
        let Facts { program, conda, help } = self.facts();
        let alternative = match conda {
            Some(_) => {
                ", or micromamba (https://mamba.readthedocs.io), with which Splitbrain gets it"
            }
            None => "",
        };
        Diagnostic::new(
            format!("{program} is needed, but is not on PATH"),
            format!("{help}{alternative}"),
        )
    }

    /// Returns the directory that contains the tool's program, if we installed it ourselves.
    pub(super) fn own_directory(self, data: &Path) -> Option<PathBuf> {
        program_directory(&self.directory(data))
    }

    /// Installs the tool from conda-forge.
    pub(super) fn install(self, runner: &Runner<'_>, data: &Path) -> anyhow::Result<()> {
        let spec = self.facts().conda.expect("the plan has checked that it can be installed");
        let directory = self.directory(data);

        create_empty(&directory)?;
        create_conda_environment(spec, &directory.join("conda"), runner)?;
        Ok(fs::write(directory.join(COMPLETE), "")?)
    }

    fn directory(self, data: &Path) -> PathBuf {
        data.join("tools").join(self.facts().program)
    }
}

impl fmt::Display for Tool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.facts().program)
    }
}

/// Returns the program directories for all tools that we installed.
pub(super) fn own_directories(data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("tools")).into_iter().flatten().flatten();
    entries.filter_map(|entry| program_directory(&entry.path())).collect()
}

fn program_directory(tool: &Path) -> Option<PathBuf> {
    tool.join(COMPLETE).exists().then(|| tool.join("conda/bin"))
}
