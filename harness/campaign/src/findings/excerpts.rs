//! Collects the parts of a failed run that a bug report quotes, and removes local paths from the
//! report.
//!
//! For example, if n2 panics, we collect the nodes' command lines, n1's configuration files, and
//! n2's log lines around the panic.

use std::path::Path;

use serde_json::Value as Json;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure;
use splitbrain_judge::measure::END;
use splitbrain_record::{Event, Restart};
use splitbrain_reports::text::{self, StoreSetup, Subject};
use splitbrain_results::input;
use splitbrain_results::{log_index, secret};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::KnownTargets;

use super::log_excerpt::{Line, LogExcerpt};
use super::{log_lines, read_detail};
use crate::campaign::FinishedRun;

/// We consider log lines unrelated if they come this long after a symptom.
const AFTERMATH: Micros = Micros(3_000_000);

/// Returns how the store was started.
pub(super) fn setup(run: &FinishedRun, kinds: &KnownTargets) -> StoreSetup {
    let description = run.plan.target.kind_in(kinds).expect("a planned run has a known target");
    let read = |path: &Path| Some(without_passwords(input::read_to_string(path).ok()?.trim()));
    let mut setup = StoreSetup::default();

    // Without a target, the only process is our own, so there is no command line to quote.
    if !run.plan.target.runs_commands() {
        let nodes = NodeId::first(run.plan.target.nodes);
        setup.commands.extend(nodes.filter_map(|node| read(&run.directory.command(node))));
    }

    // A start script holds the real command line. Other scripts are only helpers.
    let commands = setup.commands.concat();
    let is_relevant = |name: &&String| !name.ends_with(".sh") || commands.contains(*name);
    for name in description.launch.files.keys().filter(is_relevant) {
        setup.files.extend(
            read(&run.directory.node(NodeId(1)).join(name)).map(|text| (name.clone(), text)),
        );
    }
    for (name, task) in &description.admin.tasks {
        setup.tasks.insert(name.clone(), task.steps.iter().map(|step| step.title()).collect());
    }

    let launch = &description.launch;
    setup.before.clone_from(&launch.before);
    setup.after = launch.after.iter().chain(&launch.after_each).map(|step| step.title()).collect();
    setup.final_restart = final_restart(run);

    let at_calls = run
        .plan
        .faults
        .iter()
        .filter_map(|fault| fault.start.trigger())
        .filter(|trigger| trigger.event.call().is_some());
    setup.call_delay =
        at_calls.filter_map(|trigger| trigger.delay).max().map(|delay| delay.to_string());

    // We only include a self-contained suite. Any other would need the user's files.
    if run.plan.target.own.is_none()
        && run.plan.image().is_none()
        && run.plan.checks.is_empty()
        && !run.plan.workload.is_commands()
    {
        setup.suite = Some(compact_suite(&run.plan));
    }
    setup
}

/// Returns how the audit restarted all nodes, if it got that far.
pub(super) fn final_restart(run: &FinishedRun) -> Option<Restart> {
    let Event::Setup(setup) = &run.events.first()?.event else { return None };
    measure::final_restart(&run.events).and(Some(setup.restart))
}

/// Masks the user's secrets. Also masks the run's throwaway password, which readers would mistake for a leak.
fn without_passwords(text: &str) -> String {
    let text = secret::masked(text);
    let generated = text
        .split(|c: char| !c.is_ascii_alphanumeric())
        .find(|word| word.len() == 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit()));
    generated.map_or_else(|| text.clone(), |password| text.replace(password, "PASSWORD"))
}

/// Writes a plan as a suite with one line per key, fault and step. `serde_yaml` has no flow style, but JSON is YAML too.
fn compact_suite(plan: &PlannedRun) -> String {
    let mut run =
        serde_json::to_value(&plan.to_suite(&plan.name()).tests[0]).expect("a run is plain data");
    secret::literal::take_out(&mut run);

    let mut lines = vec!["suite: finding\ntests:\n- name: finding".to_string()];
    for (key, value) in run.as_object().into_iter().flatten() {
        match (key.as_str(), value) {
            ("name", _) => {}
            ("faults" | "steps", Json::Array(items)) if !items.is_empty() => {
                lines.push(format!("  {key}:"));
                lines.extend(items.iter().map(|item| format!("  - {item}")));
            }
            _ => lines.push(format!("  {key}: {value}")),
        }
    }
    lines.join("\n")
}

/// Returns when a node logged its fatal line, and the lines around it.
pub(super) fn around_crash(
    run: &FinishedRun,
    node: NodeId,
    fatal_line: &str,
) -> (Option<Micros>, Vec<String>) {
    // A fatal line can be shortened, or joined from two lines.
    let start: String = fatal_line.chars().take(80).collect();
    around(run, &[node], END, |_, line| {
        line.contains(&start) || (line.ends_with(':') && start.starts_with(line))
    })
}

/// Returns all nodes' log lines around the first symptom. If that symptom has no time, we use the
/// time when the workload ended.
pub(super) fn around_symptom(run: &FinishedRun) -> Vec<String> {
    let at = first_symptom(run).unwrap_or(run.record.load_began + run.record.load);
    around(
        run,
        &NodeId::first(run.plan.target.nodes).collect::<Vec<_>>(),
        Micros(at.0 + AFTERMATH.0),
        |now, _| now >= at,
    )
    .1
}

fn first_symptom(run: &FinishedRun) -> Option<Micros> {
    let milestones = text::milestones(&run.record, &read_detail(&run.directory, &run.record)?);
    let symptom = milestones.iter().find(|milestone| milestone.subject == Subject::Symptom);
    symptom
        .map(|milestone| milestone.at)
        .or_else(|| run.record.faults.iter().find_map(|fault| fault.failed))
}

/// Returns the time and context of the first line matching `is_event`. Without a match, returns the last lines.
fn around(
    run: &FinishedRun,
    nodes: &[NodeId],
    until: Micros,
    is_event: impl Fn(Micros, &str) -> bool,
) -> (Option<Micros>, Vec<String>) {
    let mut excerpt = LogExcerpt::default();

    // A run against an external cluster has no logs.
    _ = log_index::merge(&run.directory, nodes, Micros(0)..=until, |at, node, line| {
        let line = String::from_utf8_lossy(line);
        if !line.is_empty() {
            excerpt.add(at, node, &line, is_event(at, &line));
        }
        Ok(())
    });

    let quote = |Line { at, node, text, .. }: &Line| {
        let text = log_lines::quote(&without_local_paths(text));
        format!("{:.2} s {node}: {text}", at.as_secs_f64())
    };
    (excerpt.event, excerpt.lines().map(quote).collect())
}

/// Makes paths under a run's `nodes` directory relative, and reduces other local paths to their file names.
pub(super) fn without_local_paths(text: &str) -> String {
    let is_separator = |c: char| c.is_whitespace() || "\"'`=,;:()[]{}<>".contains(c);
    text.split_inclusive(is_separator).map(shortened).collect()
}

fn shortened(word: &str) -> String {
    // A path can follow a short option, as in `-L/usr/lib`, or the slashes of `file://`.
    let has_prefix = word.starts_with('-') || word.starts_with("///");
    let (prefix, path) =
        word.split_at_checked(if has_prefix { 2 } else { 0 }).unwrap_or(("", word));

    // We tell a file path from a URL or a JSON pointer by checking that its first two levels exist
    // on this machine.
    let levels: Vec<_> =
        path.trim_end_matches(|c: char| !c.is_alphanumeric()).split('/').take(3).collect();
    let is_local = matches!(levels[..], ["", first, _] if !first.is_empty())
        && Path::new(&levels.join("/")).exists();
    match path.split_once("/nodes/").or(path.rsplit_once('/')) {
        Some((_, rest)) if is_local => format!("{prefix}{rest}"),
        _ => word.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_paths_are_shortened() {
        let line = "/usr/bin/kv -L/usr/lib/a file:///usr/lib/b --dir=/usr/lib/runs/a/nodes/n1/data --url http://a/usr/bin `POST /v3/kv/put`";
        assert_eq!(
            without_local_paths(line),
            "kv -La file://b --dir=n1/data --url http://a/usr/bin `POST /v3/kv/put`"
        );
    }
}
