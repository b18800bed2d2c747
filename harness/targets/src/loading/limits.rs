//! How large a target can be. docs/reference/limits.md lists these limits.
//!
//! A target names other files, which name more, so twelve short files can describe billions of
//! services. A [`Budget`] counts what we load, and stops us before the next file is parsed.

use std::io;
use std::path::Path;

use splitbrain_config::{Limits, Problem, SEE_LIMITS};
use splitbrain_results::input;

use super::known_targets::KnownTargets;
use super::spec::TargetSpec;

/// The maximum size of all files that one target includes. Every plan has a copy of them.
pub const INCLUDED_MAX: usize = 4 << 20;
/// The maximum number of services, counting the services of services.
pub const SERVICES_MAX: usize = 100;
/// The maximum length of a chain of `like` and `services`.
pub const NESTING_MAX: usize = 16;
/// The maximum number of processes that a cluster starts with. They all run on this machine.
pub const PROCESSES_MAX: usize = 500;
/// The maximum number of patches in `when`. We validate the target once with each.
pub const PATCHES_MAX: usize = 500;

/// The limit that a target has exceeded.
#[derive(Debug, thiserror::Error)]
pub(super) enum Excess {
    #[error("the target's YAML files have more than {} MiB in all", Limits::FILE.bytes >> 20)]
    Yaml,
    #[error("a target can include at most {} MiB; list a larger file in `copies`", INCLUDED_MAX >> 20)]
    Included,
    #[error("the target has more than {SERVICES_MAX} services, counting those of its services")]
    Services,
    #[error("`like` and `services` are nested more than {NESTING_MAX} levels deep")]
    Nesting,
}

/// How much more one target may load.
pub(super) struct Budget {
    yaml: usize,
    included: usize,
    services: usize,
}

impl Budget {
    pub(super) fn new() -> Budget {
        Budget { yaml: Limits::FILE.bytes, included: INCLUDED_MAX, services: SERVICES_MAX }
    }

    /// Counts a target file of this size.
    pub(super) fn add_yaml(&mut self, bytes: usize) -> Result<(), Excess> {
        self.yaml = self.yaml.checked_sub(bytes).ok_or(Excess::Yaml)?;
        Ok(())
    }

    /// Counts an included file of this size.
    pub(super) fn add_included(&mut self, bytes: usize) -> Result<(), Excess> {
        self.included = self.included.checked_sub(bytes).ok_or(Excess::Included)?;
        Ok(())
    }

    pub(super) fn add_services(&mut self, count: usize) -> Result<(), Excess> {
        self.services = self.services.checked_sub(count).ok_or(Excess::Services)?;
        Ok(())
    }
}

/// Reads a suite, a target or a plan, unless it is too large to be any of them.
pub fn read_yaml(file: &Path) -> io::Result<String> {
    let metadata = std::fs::metadata(file)?;
    if !metadata.is_file() {
        return read_yaml_from_pipe(input::open(file)?);
    }
    if metadata.len() > Limits::PLAN.bytes as u64 {
        return Err(too_large());
    }
    input::read_to_string(file)
}

/// Like [`read_yaml`], for an input whose length we can't know in advance.
pub fn read_yaml_from_pipe(pipe: impl io::Read) -> io::Result<String> {
    let text = io::read_to_string(pipe.take(Limits::PLAN.bytes as u64 + 1))?;
    if text.len() > Limits::PLAN.bytes { Err(too_large()) } else { Ok(text) }
}

fn too_large() -> io::Error {
    let message = format!("it is larger than {} MiB", Limits::FILE.bytes >> 20);
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}

/// Returns a problem if a loaded target is too large to validate or to start. Its path is relative
/// to the target.
pub fn problem(spec: &TargetSpec, kinds: &KnownTargets) -> Option<Problem> {
    let description = spec.kind_in(kinds)?;
    let patches: usize = description.general.when.values().map(|patches| patches.len()).sum();

    let problem = if patches > PATCHES_MAX {
        Problem::at(
            &["when"],
            format!("`when` can have at most {PATCHES_MAX} patches, got {patches}"),
        )
    } else if count_processes(spec, kinds, PROCESSES_MAX).is_none() {
        let message = format!(
            "the target has more than {PROCESSES_MAX} processes, counting nodes, spares, sidecars and services"
        );
        Problem::at(&["sidecars"], message)
    } else {
        return None;
    };
    Some(problem.with_help(SEE_LIMITS))
}

/// Counts a target's processes. Gives up, and returns `None`, once there are more than `most`.
fn count_processes(spec: &TargetSpec, kinds: &KnownTargets, most: usize) -> Option<usize> {
    let settings = spec.with_defaults(kinds).all_settings();
    let Some(description) = spec.kind_in(kinds).and_then(|kind| kind.with(&settings).ok()) else {
        // Validation says what is wrong with this target.
        return Some(0);
    };

    let nodes = usize::from(spec.nodes.max(1)) + usize::from(spec.spares());
    let own =
        nodes * (1 + description.launch.sidecars.len()) + description.dependency_names().count();
    let mut left = most.checked_sub(own)?;

    // Each service has at least one process.
    left.checked_sub(description.launch.services.len())?;
    for service in description.service_targets(&settings, kinds).unwrap_or_default().values() {
        left -= count_processes(service, kinds, left)?;
    }
    Some(most - left)
}
