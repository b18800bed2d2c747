//! The text of `splitbrain explore`: a progress line for each run, and the final report.

use std::collections::BTreeMap;

use splitbrain_workloads::history::Micros;

use super::{Style, next, page, table, theme, words};
use crate::record::RunResult;
use crate::units;

/// One finished run of the search.
#[derive(Clone, Copy, Debug)]
pub struct ExploreStep<'a> {
    /// The number of the run, from one.
    pub number: u64,
    /// A short description of its faults.
    pub faults: &'a str,
    /// The result of the run.
    pub result: RunResult,
    /// The reason for the result.
    pub why: &'a str,
    /// The number of states that no earlier run reached.
    pub new_states: u64,
    /// The number of states reached so far.
    pub states: u64,
    /// The time since the start of the search.
    pub elapsed: Micros,
}

/// Renders a progress line, followed by the reason if the run did not pass.
pub fn explore_step(step: &ExploreStep<'_>, style: &Style) -> String {
    let line = format!(
        "run {:>3}  {:48}  {:11}  +{:<3} of {:>4} states  [{:>7}]",
        step.number,
        table::shortened(step.faults, 48),
        words::result(step.result),
        step.new_states,
        step.states,
        units::duration(step.elapsed),
    );
    let mut lines = vec![line];
    if step.result != RunResult::Pass {
        lines.extend(table::wrapped("         ", step.why));
    }
    theme::finish(&lines, style).trim_end().to_string()
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct ExploreReport {
    /// The name of the suite.
    pub suite: String,
    /// The seed of the search.
    pub seed: String,
    /// The number of completed runs.
    pub runs: u64,
    /// The number of undecided runs among them.
    pub undecided: u64,
    /// The duration of the search, including earlier sessions.
    pub took: Micros,
    /// The number of states reached.
    pub states: u64,
    /// The last run that reached a new state.
    pub last_new: Option<u64>,
    /// The number of states for each combination of elections and roles.
    pub by_roles: BTreeMap<String, usize>,
    /// The name, reason and directory of the run that failed.
    pub found: Option<(String, String, String)>,
    /// The error that stopped the search.
    pub stopped_by: Option<String>,
    /// The directory of the search.
    pub directory: String,
    /// The exit code and its reason.
    pub exit: (u8, &'static str),
}

/// The maximum number of groups of states in the report.
const GROUPS: usize = 16;

/// Renders the final report.
pub fn explore(report: &ExploreReport, style: &Style) -> String {
    let head = format!("{}, seed {}", report.suite, report.seed);
    let mut lines = table::wrapped("EXPLORE  ", &head);
    let effort = format!(
        "{} in {}, {} of them undecided",
        units::counted(report.runs, "run"),
        units::duration(report.took),
        report.undecided
    );
    lines.extend(table::wrapped("  ", &effort));
    let last = match report.last_new {
        Some(last) => format!(
            "{} reached, the last new one in run {last}",
            units::counted(report.states, "state")
        ),
        None => "no state was reached".to_string(),
    };
    lines.extend(table::wrapped("  ", &last));
    lines.extend([
        String::new(),
        "STATES  number of elections, and the roles of the nodes".to_string(),
    ]);
    let mut groups: Vec<(&String, &usize)> = report.by_roles.iter().collect();
    groups.sort_by_key(|(roles, count)| (std::cmp::Reverse(**count), (*roles).clone()));
    let rows: Vec<Vec<String>> = groups
        .iter()
        .take(GROUPS)
        .map(|(roles, count)| vec![(*roles).clone(), count.to_string()])
        .collect();
    lines.extend(table::blank(&["roles", "states"], &rows, &[1], 1));
    if groups.len() > GROUPS {
        lines.push(format!(
            "  and {} more",
            units::counted((groups.len() - GROUPS) as u64, "group")
        ));
    }
    lines.push(String::new());
    match (&report.found, &report.stopped_by) {
        (Some((name, why, _)), _) => {
            lines.extend(table::wrapped("FOUND  ", &format!("run {name}: {why}")));
        }
        (None, Some(why)) => lines.extend(table::wrapped("STOPPED  ", why)),
        (None, None) => lines.push("FOUND  nothing".to_string()),
    }
    lines.extend([String::new(), "NEXT".to_string()]);
    if let Some((_, _, path)) = &report.found {
        let path = words::quoted(path);
        lines.extend(page::command("  see it        ", &format!("splitbrain check {path}")));
        lines.extend(page::command("  how often     ", &format!("splitbrain replay {path} -n 50")));
    }
    lines.extend(page::command(
        "  go on         ",
        &format!("splitbrain explore --resume {}", words::quoted(&report.directory)),
    ));
    lines.extend(next::exit(report.exit.0, report.exit.1));
    theme::finish(&lines, style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_reached_and_what_was_found_stand_in_one_report() {
        let by_roles = BTreeMap::from([
            ("e0 F F L".to_string(), 7),
            ("e1 - F L".to_string(), 12),
            ("e1 C F L".to_string(), 2),
        ]);
        let report = ExploreReport {
            suite: "my-suite.yaml".into(),
            seed: "0x5eed".into(),
            runs: 14,
            undecided: 1,
            took: Micros(184_000_000),
            states: 21,
            last_new: Some(13),
            by_roles,
            found: Some((
                "explored-0014".into(),
                "lost write".into(),
                "runs/latest/explored-0014".into(),
            )),
            stopped_by: None,
            directory: "runs/latest".into(),
            exit: (1, "a violation was proven"),
        };
        let line = ExploreStep {
            number: 14,
            faults: "kill leader, partition isolate, half-open follower, partition links",
            result: RunResult::Fail,
            why: "lost write",
            new_states: 3,
            states: 21,
            elapsed: Micros(184_000_000),
        };
        let style = Style::default();
        insta::assert_snapshot!(format!(
            "{}\n\n{}",
            explore_step(&line, &style),
            explore(&report, &style)
        ));
    }
}
