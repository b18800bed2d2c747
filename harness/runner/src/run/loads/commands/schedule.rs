//! Finds the user's commands, and uses the seed to choose among them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::bail;
use parking_lot::Mutex;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{CommandKind, Diagnostic, Event, Purpose};
use splitbrain_testbed::cluster::Place;
use splitbrain_workloads::CommandsSpec;

use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;
use crate::suite::template::{self, TestCommand};

/// The commands chosen for a run, based on the seed.
pub(super) struct Schedule {
    pub(super) first: Option<TestCommand>,
    pub(super) drivers: Drivers,
    pub(super) anytime: Vec<Rotation>,
    /// The repeated command line in `run`, which runs once more on the healed cluster.
    last_round: Option<TestCommand>,
    /// The `finally_` and `eventually_` commands, in the order in which we prefer them.
    pub(super) finals: Vec<TestCommand>,
    /// How many of them may run.
    finals_max: usize,
}

/// Which of its final commands a run executes.
///
/// In Antithesis, a final command ends its branch of the test, so it may drain a queue that another one
/// expects to be full. We can't branch a cluster, so a test gets a run for each.
pub(super) enum Finals {
    Named(String),
    Drawn(Seed),
    /// All in turn. A canary must show its failure in one run, and its controls must match it.
    All,
}

impl Finals {
    pub(super) fn new(spec: &CommandsSpec, plan: &PlannedRun) -> Finals {
        if let Some(name) = &spec.final_command {
            return Finals::Named(name.clone());
        }
        if plan.purpose != Purpose::Test {
            return Finals::All;
        }

        // A recording's crash images share its seed, but must not all get the same check.
        let crash = plan.image().map(|image| image.at.0).unwrap_or_default();
        Finals::Drawn(plan.seed.child(&format!("final-{crash}")))
    }

    /// Fails if the named command is not among `commands`.
    pub(super) fn check(&self, commands: &[TestCommand]) -> anyhow::Result<()> {
        let Finals::Named(name) = self else { return Ok(()) };
        if !commands.iter().any(|command| command.kind.is_final() && command.name == *name) {
            bail!(Diagnostic::new(
                format!("`final` names `{name}`, but this run has no such final command"),
                "give the file name of a `finally_` or `eventually_` command",
            ));
        }
        Ok(())
    }
}

pub(super) enum Drivers {
    Only(TestCommand),
    Repeated(Rotation),
}

/// Repeats commands in rounds, each in a new random order, so that even a short run reaches all of them.
pub(super) struct Rotation(Mutex<Box<dyn Iterator<Item = TestCommand> + Send>>);

impl Rotation {
    fn new(mut commands: Vec<TestCommand>, mut random: Stream) -> Rotation {
        let rounds = std::iter::from_fn(move || {
            commands.shuffle(&mut random);
            (!commands.is_empty()).then(|| commands.clone())
        });
        Rotation(Mutex::new(Box::new(rounds.flatten())))
    }

    pub(super) fn next(&self) -> Option<TestCommand> {
        self.0.lock().next()
    }
}

impl Schedule {
    pub(super) fn draw(commands: &[TestCommand], wanted: &Finals, mut random: Stream) -> Schedule {
        use CommandKind::*;
        let of = |kinds: &[CommandKind]| {
            commands
                .iter()
                .filter(|command| kinds.contains(&command.kind))
                .cloned()
                .collect::<Vec<_>>()
        };

        let drivers =
            match of(&[ParallelDriver, SerialDriver, SingletonDriver, Line]).choose(&mut random) {
                Some(drawn) if drawn.kind.is_only_driver() => Drivers::Only(drawn.clone()),
                _ => Drivers::Repeated(Rotation::new(
                    of(&[ParallelDriver, SerialDriver]),
                    random.clone(),
                )),
            };
        let first = of(&[First]).choose(&mut random).cloned();
        let anytime =
            of(&[Anytime]).into_iter().map(|check| Rotation::new(vec![check], random.clone()));
        let anytime = anytime.collect();

        let mut finals = of(&[Finally, Eventually]);
        let last_round = finals.extract_if(.., |command| command.file.is_none()).next();
        match wanted {
            Finals::Named(name) => finals.sort_by_key(|command| command.name != *name),
            Finals::Drawn(seed) => finals.shuffle(&mut seed.stream("order")),
            Finals::All => {}
        }

        let finals_max = if matches!(wanted, Finals::All) { finals.len() } else { 1 };
        Schedule { first, drivers, anytime, last_round, finals, finals_max }
    }

    /// Returns the commands to run on the healed cluster. A `finally_` command may only run if all
    /// other commands `have_finished`.
    pub(super) fn after_heal(&self, have_finished: bool) -> impl Iterator<Item = &TestCommand> {
        let may_run =
            move |command: &&TestCommand| have_finished || command.kind == CommandKind::Eventually;
        self.last_round.iter().chain(self.finals.iter().filter(may_run).take(self.finals_max))
    }
}

/// Finds the run's commands, sorted by kind and name. The cluster must be ready.
pub(super) async fn find(
    spec: &CommandsSpec,
    workload: &Workload<'_>,
) -> anyhow::Result<Vec<TestCommand>> {
    if !spec.is_in_containers(workload.cluster.containers().is_ok()) {
        return Ok(template::commands(spec)?);
    }

    let mut commands = in_containers(spec, workload).await?;
    commands.sort_by_key(|command| (command.kind, command.name.clone()));

    // We cannot know whether a project sends this message, so its absence is not an error.
    let limit = workload.target.description().timeouts().start;
    if tokio::time::timeout(limit, workload.cluster.shared.assertions.clone().await_setup())
        .await
        .is_err()
    {
        let note = format!("no container reported `setup_complete` within {} s", limit.as_secs());
        workload.events.emit(Event::Note(note));
    }
    Ok(commands)
}

/// Returns one test template from a Compose project. A template's commands can be spread across
/// several containers.
async fn in_containers(
    spec: &CommandsSpec,
    workload: &Workload<'_>,
) -> anyhow::Result<Vec<TestCommand>> {
    let service = spec.service().map(|name| (name, workload.target.named_processes()[name][0]));
    let (processes, directory) = match service {
        Some((_, process)) => (vec![process], Path::new(CommandsSpec::TEMPLATES).join("v1")),
        None => (workload.target.own_processes().collect(), spec.directory.clone()),
    };

    let mut commands = Vec::new();
    for process in processes {
        let files = workload.cluster.containers()?.programs(process, &directory).await?;
        commands.extend(
            files.iter().filter_map(|file| template::in_file(file, Place::Container(process))),
        );
    }

    let template_of = |command: &TestCommand| Some(command.file.as_ref()?.parent()?.to_path_buf());
    let with_load = commands.iter().filter(|command| command.kind.is_in_load());
    let templates: BTreeSet<PathBuf> = with_load.filter_map(template_of).collect();
    if let Some(chosen) =
        templates.into_iter().collect::<Vec<_>>().choose(&mut workload.plan.seed.stream("template"))
    {
        commands.retain(|command| template_of(command).as_ref() == Some(chosen));
    }

    match (service, &spec.run) {
        (Some((_, process)), Some(line)) => {
            commands.retain(|command| !command.kind.is_driver());
            commands.extend(template::in_line(line, spec, Place::Container(process)));
        }
        _ if commands.iter().any(|command| command.kind.is_in_load()) => {}
        // If a project has no template, its workload is a container's entrypoint.
        (Some((name, process)), None) => {
            workload.cluster.adopt_entrypoint(process);
            let (kind, place) = (CommandKind::SingletonDriver, Place::Entrypoint(process));
            commands.push(TestCommand { name: name.to_string(), kind, file: None, place });
        }
        (None, _) => bail!(Diagnostic::new(
            format!("no container has a test template in {}", directory.display()),
            "list the container in the target's `dependencies`; if its entrypoint is the workload, write `in: service:NAME`",
        )),
    }
    Ok(commands)
}
