//! What the user's own programs reported: failed assertions, and the output of commands and check
//! scripts that did not hold.

use splitbrain_judge::wording;
use splitbrain_record::{CheckName, Incident, RunRecord, units};

use crate::text::layout::document::Document;

/// The maximum number of incidents to show per run. The GATES section lists them all.
const SHOWN_MAX: usize = 3;

pub(crate) fn section(doc: &mut Document, run: &RunRecord) {
    for check in run.missed_user_checks() {
        output(doc, &format!("check-{}.log", check.name), &check.output);
    }

    let mut shown: Vec<_> = run.incidents.iter().collect();
    shown.sort_by_key(|incident| Some(*incident) != run.main_incident());
    let mut quoted = Vec::new();
    for incident in shown.into_iter().take(SHOWN_MAX) {
        assertion(doc, run, incident);
        if !quoted.contains(&&incident.directory) {
            quoted.push(&incident.directory);
            output(doc, &format!("{}/output.log", incident.directory), &incident.output);
        }
    }
}

/// Says which assertion failed, where, when and under which fault.
fn assertion(doc: &mut Document, run: &RunRecord, incident: &Incident) {
    let Incident { check, at, process, location, details, .. } = incident;
    let CheckName::Assertion(message) = check else { return };
    let source = location.as_ref().map(|location| format!(", at {location}")).unwrap_or_default();
    let clock = units::time_of_day(&run.began, *at).map(|time| format!(" ({time})"));

    let mut fields = vec![("what", format!("assertion failed: {message}"))];
    fields.extend(details.clone().map(|details| ("", details)));
    fields.push(("where", format!("in {process}{source}")));
    fields.push((
        "when",
        format!("{} into the run{}", units::moment(*at), clock.unwrap_or_default()),
    ));
    fields.push(("fault", wording::faults_at(*at, &run.faults)));
    doc.heading("ASSERTION", "");
    doc.fields(fields);
}

fn output(doc: &mut Document, file: &str, lines: &[String]) {
    if !lines.is_empty() {
        doc.heading("OUTPUT", &format!("the end of {file}"));
        doc.quote(lines);
    }
}
