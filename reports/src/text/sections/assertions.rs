//! Renders failed assertions and commands for the full report.

use splitbrain_judge::wording;
use splitbrain_record::{CheckName, Incident, RunRecord, units};

use crate::text::layout::table;

/// The maximum number of incidents to show per run. The GATES section lists them all.
const SHOWN_MAX: usize = 3;

/// Says what failed, where, when and under which fault.
fn answers(run: &RunRecord, incident: &Incident) -> Vec<(&'static str, String)> {
    let Incident { check, at, process, location, details, .. } = incident;

    let mut answers = Vec::new();
    if let CheckName::Assertion(message) = check {
        answers.push(("what", format!("assertion failed: {message}")));
        answers.extend(details.clone().map(|details| ("", details)));
        let source = location.as_ref().map(|location| format!(", at {location}"));
        answers.push(("where", format!("in {process}{}", source.unwrap_or_default())));
    } else {
        answers.push(("what", format!("{process} exited with code 1")));
    }

    let clock = units::time_of_day(&run.began, *at).map(|time| format!(" ({time})"));
    answers.push((
        "when",
        format!("{} into the run{}", units::moment(*at), clock.unwrap_or_default()),
    ));
    answers.push(("fault", wording::faults_at(*at, &run.faults)));
    answers
}

/// Renders the failed assertions, and the last output lines from each command that did not hold.
pub(crate) fn incidents(run: &RunRecord) -> Vec<String> {
    let mut shown: Vec<_> = run.incidents.iter().collect();
    shown.sort_by_key(|incident| Some(*incident) != run.main_incident());
    shown.truncate(SHOWN_MAX);

    let mut lines = Vec::new();
    let mut quoted = Vec::new();
    for incident in shown {
        if matches!(incident.check, CheckName::Assertion(_)) {
            let answers = answers(run, incident).into_iter();
            let body =
                answers.flat_map(|(label, text)| table::wrapped(&format!("  {label:6}  "), &text));
            lines.extend(table::titled("ASSERTION", body.collect()));
        }

        if !incident.output.is_empty() && !quoted.contains(&&incident.directory) {
            quoted.push(&incident.directory);
            lines.extend(table::paragraph(
                "OUTPUT  ",
                &format!("the end of {}/output.log", incident.directory),
            ));
            lines.extend(incident.output.iter().map(|line| format!("  | {line}")));
        }
    }
    lines
}
