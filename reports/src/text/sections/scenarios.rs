//! Caveats for the FINDINGS section: the store's scenarios that were not run, and the scenarios where
//! a setting is known to fail.

use splitbrain_record::{Scenario, TargetRecord};

use crate::text::layout::document::Document;
use crate::text::layout::words;

/// Lists the scenarios that were left out. Those in which one of `target`'s settings is known to
/// fail come first.
pub(crate) fn left_out(doc: &mut Document, scenarios: &[Scenario], target: &TargetRecord) {
    let left_out: Vec<&Scenario> =
        scenarios.iter().filter(|scenario| scenario.is_left_out).collect();
    if left_out.is_empty() {
        return;
    }

    doc.items(
        "  known to fail: ",
        left_out.iter().filter_map(|scenario| warning(scenario, target)),
    );
    doc.item("  left out: ", "these scenarios; run their suites with the same --set");
    for group in left_out.chunk_by(|scenario, next| scenario.suite == next.suite) {
        let runs: Vec<&str> = group.iter().map(|scenario| scenario.run.as_str()).collect();
        doc.item(&format!("    {}: ", group[0].suite), &runs.join(", "));
    }
}

/// Names the scenarios that are known to fail with a setting that `recommended` has, but `original`
/// doesn't.
pub(crate) fn objections(
    scenarios: &[Scenario],
    original: &TargetRecord,
    recommended: &TargetRecord,
) -> Vec<String> {
    let others = scenarios.iter().filter(|scenario| warning(scenario, original).is_none());
    let warnings = others.filter_map(|scenario| warning(scenario, recommended));
    warnings.collect()
}

/// Names a shipped test in which one of the target's settings is known to fail, with its command.
pub(crate) fn known_failure(scenarios: &[Scenario], target: &TargetRecord) -> Option<String> {
    scenarios.iter().filter(|scenario| scenario.is_left_out).find_map(
        |Scenario { suite, run, weakness, .. }| {
            let weakness = weakness.as_ref().filter(|weakness| weakness.applies_to(target))?;
            let setting = format!("{}={}", weakness.setting, words::quoted(&weakness.value));
            Some(format!(
                "{setting} fails another test; try `splitbrain run {suite} --only {run}`."
            ))
        },
    )
}

/// Says which anomaly a scenario shows, if `target` has the setting that causes it.
fn warning(scenario: &Scenario, target: &TargetRecord) -> Option<String> {
    let Scenario { suite, run, weakness, .. } = scenario;
    let weakness = weakness.as_ref().filter(|weakness| weakness.applies_to(target))?;

    let setting = format!("{}={}", weakness.setting, words::quoted(&weakness.value));
    Some(format!("{setting} in {suite}, {run} ({})", words::anomaly(weakness.anomaly)))
}
