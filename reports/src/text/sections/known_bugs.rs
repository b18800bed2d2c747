//! Lists the known bugs that appeared, whatever the suite's result:
//!
//! ```text
//! Known bugs that appeared:
//!   - https://example.org/issues/7 (in torn-writes and walk)
//! ```

use std::collections::BTreeMap;

use splitbrain_record::SuiteRecord;

use crate::text::layout::document::Document;
use crate::text::layout::words;

pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    let mut tests_by_issue: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for run in &suite.runs {
        for issue in run.known_bugs_seen() {
            tests_by_issue.entry(issue).or_default().push(run.name.clone());
        }
    }
    if tests_by_issue.is_empty() {
        return;
    }

    doc.paragraph("", "Known bugs that appeared:");
    doc.items(
        "  - ",
        tests_by_issue.iter().map(|(issue, tests)| format!("{issue} (in {})", words::row(tests))),
    );
}
