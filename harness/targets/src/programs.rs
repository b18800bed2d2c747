//! Finds a target's programs, and tells the user how to install missing ones.

use std::collections::BTreeMap;
use std::path::PathBuf;

use splitbrain_config::{ValueError, from_json};
use splitbrain_record::Diagnostic;

use super::description::{Description, keys, to_json};
use super::installed::{self, Installation, Package};
use super::loading::spec::TargetSpec;
use super::program::{find_program_in, output};
use super::replaced::FirstBuilds;
use super::template;
use crate::embedded;

/// The placeholder for a target's installation directory.
const INSTALLED: &str = "installed";

/// Where we look for a target's programs: in its installation if it has one, and then on `PATH`.
pub(super) struct Programs {
    installation: Option<Installation>,
    /// The environment variables that let a process find the installed programs and libraries.
    environment: BTreeMap<String, String>,
    remedy: Remedy,
    pub(super) first_builds: FirstBuilds,
    /// The wanted release, if we don't know yet whether the installation has it.
    unconfirmed: Option<Package>,
}

/// What the user can do about a missing program.
enum Remedy {
    /// Run `splitbrain install` with this argument.
    Install(Package),
    /// Follow the target's `install` instructions.
    Instructions(String),
    Unknown,
}

impl Programs {
    /// Looks for an installation of the target's `package`.
    ///
    /// # Errors
    ///
    /// If the package isn't installed and programs on `PATH` won't do, because the target asks for
    /// a version or uses `{installed}`.
    pub(super) fn locate(
        spec: &TargetSpec,
        description: &Description,
    ) -> Result<Programs, Diagnostic> {
        let package = spec.package(description);
        let mut installation = package.as_ref().and_then(Package::find);

        // The default installation may happen to be the wanted release.
        let mut unconfirmed = None;
        if installation.is_none()
            && let Some(package) = &package
            && package.version.is_some()
        {
            installation = Package { version: None, ..package.clone() }.find();
            unconfirmed = Some(install_argument(spec, package.clone()));
        }

        let needs_installation = package.as_ref().is_some_and(|package| package.version.is_some())
            || description.mentions(|name| name == INSTALLED);

        let remedy = match (package, &description.general.install) {
            (Some(package), _) => Remedy::Install(install_argument(spec, package)),
            (None, Some(instructions)) => Remedy::Instructions(instructions.clone()),
            (None, None) => Remedy::Unknown,
        };
        if needs_installation && installation.is_none() {
            return Err(match &remedy {
                Remedy::Install(package) => not_installed(package),
                _ => Diagnostic::new(
                    format!(
                        "the target `{}` uses {{{INSTALLED}}}, but has no `package`",
                        spec.kind
                    ),
                    "set `package`, or write the path of your own files",
                ),
            });
        }

        let environment = installation.as_ref().map(Installation::environment).unwrap_or_default();
        Ok(Programs {
            installation,
            environment,
            remedy,
            first_builds: FirstBuilds::default(),
            unconfirmed,
        })
    }

    /// Checks that a store that reports this version is the release that the target asks for.
    pub(super) fn confirm_version(&self, reported: &str) -> Result<(), Diagnostic> {
        let Some(package @ Package { version: Some(wanted), .. }) = &self.unconfirmed else {
            return Ok(());
        };
        let rest = reported.trim_start_matches('v').strip_prefix(wanted.as_str());
        match rest {
            Some(rest) if !rest.starts_with(|next: char| next.is_ascii_digit()) => Ok(()),
            _ => Err(not_installed(package)),
        }
    }

    /// Returns the environment variables that let the target's processes find the installed
    /// programs.
    pub(super) fn environment(&self) -> &BTreeMap<String, String> {
        &self.environment
    }

    /// Replaces `{installed}` in a description with the installation directory.
    pub(super) fn expand(&self, description: Description) -> Result<Description, ValueError> {
        let Some(installation) = &self.installation else { return Ok(description) };
        let placeholder = format!("{{{INSTALLED}}}");
        let directory = template::from_path(&installation.directory);

        let mut json = to_json(&description);
        keys::visit(&mut json, &mut |_, _, text| *text = text.replace(&placeholder, &directory));
        from_json(&json)
    }

    /// Finds a program by its path or its name.
    pub(super) fn find(&self, word: &str) -> Result<PathBuf, Diagnostic> {
        find_program_in(word, &self.environment).map_err(|error| {
            match installed::shipped_driver(word) {
                Some(store) => Diagnostic::new(
                    format!("the driver {word} is not installed"),
                    format!("run `splitbrain install {store} --driver-only`"),
                ),
                None => self.with_remedy(error),
            }
        })
    }

    /// Runs a command before the cluster exists, and returns its standard output.
    pub(super) fn output(&self, words: &[String]) -> anyhow::Result<String> {
        output(words, &self.environment)
    }

    /// Adds installation advice to an error that a missing program could have caused.
    pub(super) fn with_remedy(&self, error: Diagnostic) -> Diagnostic {
        match &self.remedy {
            Remedy::Install(package) if self.installation.is_none() => {
                let Diagnostic { message, help } = not_installed(package);
                // In a stack trace, only the last line says what is missing.
                let cause = error.message.lines().next_back().unwrap_or_default();
                Diagnostic::new(format!("{message}: {cause}"), help)
            }
            Remedy::Instructions(instructions) => Diagnostic::new(error.message, instructions),
            Remedy::Install(_) | Remedy::Unknown => error,
        }
    }
}

/// Returns the error for a missing package.
pub fn not_installed(package: &Package) -> Diagnostic {
    Diagnostic::new(
        format!("{package} is not installed"),
        format!("run `splitbrain install {package}`"),
    )
}

/// Returns the argument to suggest for `splitbrain install`. If the target has its own suite, we
/// use the target's name, because that suite may need a different driver than the package's.
fn install_argument(spec: &TargetSpec, package: Package) -> Package {
    if embedded::suites_beside(&spec.kind).is_empty() {
        return package;
    }
    Package { name: spec.kind.clone(), ..package }
}
