//! Opens a target: applies its settings, finds its programs, and runs its `version` and `check`
//! commands.
//!
//! For example, a missing store program is reported here, before any node starts.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value as Json;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Leaders};
use splitbrain_results::nofollow::Dir;
use splitbrain_results::{secret, temporary};
use tempfile::TempDir;

use super::Target;
use crate::client::connections::{Connections, Protocols};
use crate::description::{Description, Response};
use crate::loading::spec::TargetSpec;
use crate::loading::{anchor, catalog};
use crate::names::Names;
use crate::processes::Settings;
use crate::programs::Programs;
use crate::template::{self, TemplateError};
use crate::topology::Topology;
use crate::value_size;

/// Why a target is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Intent {
    /// To start a cluster.
    Start,
    /// To print its commands. We execute none of them, not even `version` or `check`.
    Show,
}

/// Prepares a suite's target for runs: finds its programs, and runs its `version` and `check`.
pub fn open(spec: &TargetSpec) -> Result<Arc<Target>, Diagnostic> {
    open_after(spec, 0)
}

/// Like [`open`], but for a service, whose processes are numbered after `offset` other processes.
pub fn open_after(spec: &TargetSpec, offset: u16) -> Result<Arc<Target>, Diagnostic> {
    open_with(spec, offset, Intent::Start)
}

/// Like [`open`], but executes nothing. The target is only fit for printing its commands.
pub fn open_to_show(spec: &TargetSpec) -> Result<Arc<Target>, Diagnostic> {
    open_with(spec, 0, Intent::Show)
}

fn open_with(spec: &TargetSpec, offset: u16, intent: Intent) -> Result<Arc<Target>, Diagnostic> {
    let description = spec.kind_in(catalog::embedded_targets()).ok_or_else(|| Diagnostic {
        message: format!("unknown target {}", spec.kind),
        help: "`splitbrain list targets` prints all targets".to_string(),
    })?;

    let mut spec = spec.clone();
    for value in spec.settings.values_mut() {
        anchor::anchor_program(value, Path::new(""));
    }
    Ok(Arc::new(Target::open(&spec, description, offset, intent)?))
}

impl Target {
    /// Prepares a description for use: applies `spec`'s settings, finds the programs, and, before a
    /// start, runs `version` and `check`. The target's processes are numbered from `offset + 1`.
    fn open(
        spec: &TargetSpec,
        description: &Description,
        offset: u16,
        intent: Intent,
    ) -> Result<Target, Diagnostic> {
        let settings = spec.all_settings();
        let patched = description.with(&settings).map_err(unusable)?;
        let programs = Programs::locate(spec, &patched)?;
        let located = programs.expand(patched).map_err(unusable)?;
        let constants = value_size::with_largest(settings.clone());
        let description = located.with_constants(&constants).map_err(unusable)?;

        // Look for the driver last. If the store is missing too, installing it also builds the
        // driver.
        let program = find_node_programs(spec, &description, &programs)?;
        let version = if intent == Intent::Show || SKIPS_VERSION.load(Ordering::Relaxed) {
            String::new()
        } else {
            let version = read_version(spec, &description, &programs)?;
            programs.confirm_version(&version)?;
            version
        };
        if let Some(line) = &description.client.driver {
            find_first_word(line, spec, &programs)?;
        }

        // `check` may print what the store guarantees with these settings. `{"progress": true}`
        // adds the guarantee to keep serving without an operator, and `{"invariants": false}`
        // withdraws the status invariants, such as one leader per epoch.
        let guarantees = match intent {
            Intent::Start => run_check(spec, &description, &programs)?,
            Intent::Show => Response::default(),
        };
        let has_many_leaders = description.general.leaders == Leaders::Many;
        let declares_progress = description.admin.progress.unwrap_or(has_many_leaders);
        let progress = declares_progress || guarantees.find("/progress") == Json::Bool(true);
        let invariants = match guarantees.find("/invariants") {
            Json::Bool(false) => Vec::new(),
            _ => description.checked_invariants(),
        };

        let protocols =
            Protocols::new(&description).map_err(|error| unusable(format!("{error:#}")))?;
        let mut target = Target {
            offset,
            services: BTreeMap::new(),
            variants: Default::default(),
            spec: spec.clone(),
            settings: Arc::new(settings),
            description: Arc::new(description),
            programs,
            program,
            version,
            progress,
            invariants,
            direct_connections: Connections::new(Arc::new(protocols)),
        };
        target.open_services(intent)?;
        Ok(target)
    }

    fn open_services(&mut self, intent: Intent) -> Result<(), Diagnostic> {
        let kinds = catalog::embedded_targets();
        for (name, spec) in
            self.description.service_targets(&self.settings, kinds).map_err(unusable)?
        {
            let service = open_with(&spec, self.offset + self.processes(), intent)?;
            self.services.insert(name, service);
        }
        Ok(())
    }

    /// Returns this target with some settings changed. The first call for those settings blocks
    /// while `version` and `check` run.
    ///
    /// # Errors
    ///
    /// If a program is missing, or the settings would need other processes or ports.
    pub fn with_settings(self: &Arc<Self>, changed: &Settings) -> Result<Arc<Target>, Diagnostic> {
        if changed.is_empty() {
            return Ok(self.clone());
        }
        if let Some(known) = self.variants.lock().get(changed) {
            return Ok(known.clone());
        }

        let spec = self.spec.with_settings(changed, catalog::embedded_targets());
        let variant = open_after(&spec, self.offset)?;
        if spec.processes(false) != self.spec.processes(false)
            || variant.description.launch.ports != self.description.launch.ports
        {
            let message =
                format!("a restart cannot add or remove processes or ports, as `{spec}` would");
            return Err(Diagnostic::new(message, "change members with `membership`"));
        }

        self.variants.lock().insert(changed.clone(), variant.clone());
        Ok(variant)
    }
}

/// Returns the error for a description that cannot be used.
fn unusable(error: impl ToString) -> Diagnostic {
    let help = "see the target keys in docs/reference/targets.md";
    Diagnostic::new(secret::masked(&error.to_string()), help)
}

/// Checks that every node's program exists, and returns the first node's.
fn find_node_programs(
    spec: &TargetSpec,
    description: &Description,
    programs: &Programs,
) -> Result<PathBuf, Diagnostic> {
    let found = description.node_commands().map(|line| find_first_word(line, spec, programs));
    let found = found.collect::<Result<Vec<_>, _>>()?;

    // An external cluster has no program.
    Ok(found.into_iter().next().unwrap_or_default())
}

/// Finds the program that a command line runs.
fn find_first_word(
    line: &str,
    spec: &TargetSpec,
    programs: &Programs,
) -> Result<PathBuf, Diagnostic> {
    let words = expand_early(line, spec).map_err(unusable)?;
    programs.find(&words[0])
}

/// Runs the `version` command and returns the version number, or an empty string if the target has
/// no such command.
fn read_version(
    spec: &TargetSpec,
    description: &Description,
    programs: &Programs,
) -> Result<String, Diagnostic> {
    let Some(line) = &description.general.version else { return Ok(String::new()) };
    let printed = EarlyCommand::prepare(line, description)?
        .run(spec, programs)
        .map_err(|why| programs.with_remedy(unusable(why)))?;
    Ok(version_in(&printed))
}

/// Runs the `check` command and returns its output, which is empty if the target has no such
/// command.
fn run_check(
    spec: &TargetSpec,
    description: &Description,
    programs: &Programs,
) -> Result<Response, Diagnostic> {
    let Some(line) = &description.general.check else { return Ok(Response::default()) };
    match EarlyCommand::prepare(line, description)?.run(spec, programs) {
        Ok(printed) => Ok(Response::new(0, printed)),
        Err(why) => {
            Err(unusable(format!("the target `{}` refuses these settings: {why}", spec.kind)))
        }
    }
}

/// Extracts the version number from the `version` command's output.
fn version_in(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let is_version =
        |word: &&str| word.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit());
    line.split([' ', '\t', '=']).find(is_version).unwrap_or(line).to_string()
}

/// A `version` or `check` command, which runs before any node exists.
struct EarlyCommand {
    line: String,
    /// The temporary `{folder}`, if the command uses one.
    _folder: Option<TempDir>,
}

impl EarlyCommand {
    /// Fills in `{folder}`. An error is this machine's fault, not the store's.
    fn prepare(line: &str, description: &Description) -> Result<EarlyCommand, Diagnostic> {
        if !template::names(line).contains(&"folder") {
            return Ok(EarlyCommand { line: line.to_string(), _folder: None });
        }

        let folder = write_constant_files(description).map_err(temporary::unusable)?;
        let line = line.replace("{folder}", &template::from_path(folder.path()));
        Ok(EarlyCommand { line, _folder: Some(folder) })
    }

    /// Runs the command, and returns its output.
    fn run(&self, spec: &TargetSpec, programs: &Programs) -> anyhow::Result<String> {
        programs.output(&expand_early(&self.line, spec)?)
    }
}

/// Expands a command line before any node exists, when only settings have values.
fn expand_early(line: &str, spec: &TargetSpec) -> Result<Vec<String>, TemplateError> {
    let topology = Topology::default();
    let names = Names {
        topology: &topology,
        node: NodeId(1),
        spec,
        member: None,
        routes: None,
        is_inside: false,
    };
    names.words(line)
}

/// Creates a private temporary directory with the `files` that have no placeholders.
fn write_constant_files(description: &Description) -> io::Result<TempDir> {
    let private = std::fs::Permissions::from_mode(0o700);
    let directory = tempfile::Builder::new().permissions(private).tempdir()?;

    let opened = Dir::trusted(directory.path())?;
    for (name, text) in &description.launch.files {
        if template::names(text).is_empty() {
            opened.write(name, template::text(text, &|_| None).as_bytes())?;
        }
    }
    Ok(directory)
}

static SKIPS_VERSION: AtomicBool = AtomicBool::new(false);

/// Stops this process from asking stores for their version. A process that tests one crash image doesn't need it,
/// and asking can take longer than the recovery.
pub fn skip_version_queries() {
    SKIPS_VERSION.store(true, Ordering::Relaxed);
}
