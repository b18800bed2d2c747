//! Finds the suite that a recorded run came from.
//!
//! The header of `plan.yaml` has the command line and its working directory. For example, `made by:
//! splitbrain run kv.yaml --set reads=leader` leads to `kv.yaml`. If the run is itself a replay, we
//! follow its command line to the original.

use std::path::{Path, PathBuf};

use clap::ArgMatches;
use splitbrain_campaign::replay::{CurrentSuite, RecordedRun, is_same_target};
use splitbrain_record::Diagnostic;
use splitbrain_runner::suite::settings::Assignment;
use splitbrain_targets::KnownTargets;

use crate::cli::failure::Failure;
use crate::cli::sources::{self, HashedSuite};

/// How many replays of replays we follow. A path through `latest` can lead in a circle.
const DEPTH_MAX: usize = 8;

/// What a command line says about a run's suite.
#[derive(Default)]
struct Origin {
    /// The suites or targets that it names.
    sources: Vec<PathBuf>,
    /// Whether a target takes precedence over a shipped suite with its name.
    prefers_target: bool,
    /// The names of its settings. The plan has their values, including passwords.
    given: Vec<String>,
}

/// Loads the `chosen` suite, or by default the one that the run came from.
pub(super) fn current_suite(
    recorded: &RecordedRun,
    chosen: Option<&Path>,
    kinds: &KnownTargets,
    cli: &clap::Command,
) -> Result<CurrentSuite, Failure> {
    let Origin { sources, prefers_target, given } =
        origin(recorded, kinds, cli, 0).unwrap_or_default();
    let load = |path: &Path| -> Result<CurrentSuite, Failure> {
        let HashedSuite { suite, sha256 } = if prefers_target {
            sources::load_store(path, kinds)?
        } else {
            sources::load(&[path.to_path_buf()])?.swap_remove(0)
        };
        let is_editable = path.is_file() && sources::is_suite(path, kinds);
        let source = path.display().to_string();
        Ok(CurrentSuite { source, is_editable, sha256, suite, given: given.clone() })
    };
    if let Some(path) = chosen {
        return load(path);
    }

    // One command can run several suites.
    let name = recorded.suite.as_ref().map(|summary| &summary.suite).filter(|_| sources.len() > 1);
    let mut problem = "cannot tell which suite this run came from".to_string();
    for path in sources.iter().filter(|path| *path != Path::new("-")) {
        match load(path) {
            Ok(current) if name.is_none_or(|name| *name == current.suite.suite) => {
                return Ok(current);
            }
            Err(failure) if path.is_file() => return Err(failure),
            Err(_) => problem = format!("cannot find {}, which this run came from", path.display()),
            Ok(_) => {}
        }
    }
    Err(Failure::usage(Diagnostic::new(problem, "name the suite or the target with --suite FILE")))
}

/// Says so if the run's suite has been edited. A replay needs no suite, so it may be gone.
pub(super) fn note_on_edit(
    recorded: &RecordedRun,
    kinds: &KnownTargets,
    cli: &clap::Command,
) -> Option<String> {
    let source = match current_suite(recorded, None, kinds, cli) {
        Ok(current) => {
            let then = recorded.suite.as_ref().and_then(|summary| summary.suite_sha256.as_ref());
            let has_same_text =
                !current.is_editable || then.is_none_or(|then| *then == current.sha256);
            let target = current.update(&recorded.plan, kinds).target;
            (!has_same_text || !is_same_target(&target, &recorded.plan.target))
                .then_some(current.source)?
        }
        // The suite was valid when it ran.
        Err(_) => {
            let sources = origin(recorded, kinds, cli, 0)?.sources;
            sources.iter().find(|path| path.is_file())?.display().to_string()
        }
    };
    Some(format!(
        "{source} has changed; this replay uses the recorded target, and --prove the current one"
    ))
}

fn origin(
    recorded: &RecordedRun,
    kinds: &KnownTargets,
    cli: &clap::Command,
    depth: usize,
) -> Option<Origin> {
    let field = |name: &str| recorded.header.iter().find_map(|line| line.strip_prefix(name));
    let words = shlex::split(field("made by: ")?)?;
    let matches = cli.clone().try_get_matches_from(words).ok()?;
    let (command, arguments) = matches.subcommand()?;

    // If the project has moved, its files are below the current directory.
    let here = std::env::current_dir().ok();
    let there = field("made in: ").map(Path::new).filter(|there| Some(*there) != here.as_deref());
    let paths = |name: &str| -> Vec<PathBuf> {
        let located = |path: PathBuf| {
            there.map(|there| there.join(&path)).filter(|old| old.exists()).unwrap_or(path)
        };
        values(arguments, name).into_iter().map(located).collect()
    };

    let upgrade: Vec<Assignment> = values(arguments, "upgrade_from");
    let set: Vec<Assignment> = values(arguments, "set");
    let mut given: Vec<String> =
        set.iter().chain(&upgrade).map(|it| it.name().to_string()).collect();
    match command {
        "run" => {
            let prefers_target =
                !upgrade.is_empty() || values(arguments, "standard").contains(&true);
            let mut sources = paths("suite");
            if sources.is_empty() {
                sources.push("release".into());
            }
            Some(Origin { sources, prefers_target, given })
        }
        "explore" => Some(Origin { sources: paths("target"), prefers_target: true, given }),
        "replay" | "shrink" if depth < DEPTH_MAX => {
            let only: Option<String> = values(arguments, "only").pop();
            let original = RecordedRun::open(paths("run").first()?, only.as_deref(), kinds).ok();
            let earlier =
                original.and_then(|run| origin(&run, kinds, cli, depth + 1)).unwrap_or_default();
            given.extend(earlier.given);
            let sources =
                Some(paths("suite")).filter(|it| !it.is_empty()).unwrap_or(earlier.sources);
            Some(Origin { sources, given, ..earlier })
        }
        _ => None,
    }
}

/// Returns an argument's values, or none if the command has no such argument.
fn values<T: Clone + Send + Sync + 'static>(arguments: &ArgMatches, name: &str) -> Vec<T> {
    arguments.try_get_many::<T>(name).into_iter().flatten().flatten().cloned().collect()
}
