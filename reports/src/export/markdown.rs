//! Exports a suite's report as Markdown, for a CI job's summary page or a ticket.

use splitbrain_record::SuiteRecord;

use crate::text::LoadDetail;
use crate::text::failure::symptoms::Medium;
use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::screens::result;

/// Renders the verdict, followed by what `report` prints. For a database, the summary is enough.
pub fn suite(suite: &SuiteRecord, detail: LoadDetail<'_>) -> String {
    let SuiteRecord { suite: name, exit_reason, seed, version, .. } = suite;
    let mut doc = Document::default();
    let headline = format!("{name}: {exit_reason} (seed `{seed}`, splitbrain {version})");
    doc.item(words::verdict_of_suite(suite), &headline);

    let medium = if suite.database.is_some() { Medium::Screen } else { Medium::Report };
    result::describe(&mut doc, suite, detail, medium);
    doc.markdown()
}
