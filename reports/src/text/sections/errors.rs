//! The ERRORS section, in which the user can check how the target or its driver classified each error:
//!
//! ```text
//! error                               counted as  times  writes that appeared
//! error: CLUSTERDOWN leadership lost  failed         12  3 of 9
//! timeout                             unknown        40  7 of 22
//! ```

use std::cmp::Reverse;
use std::collections::BTreeMap;

use splitbrain_history::operation::Reason;
use splitbrain_record::{ErrorStats, Purpose, RunRecord, SuiteRecord, units};

use crate::text::layout::document::Document;
use crate::text::layout::table::Table;

const ROWS_MAX: usize = 40;

/// Adds a row for each distinct error in a suite's tests.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    let errors = totals(suite.runs.iter().filter(|run| run.purpose == Purpose::Test));
    if errors.is_empty() {
        return;
    }

    let row = |error: &ErrorStats| {
        let class = if error.is_definite { "failed" } else { "unknown" };
        let appeared = match error.writes {
            0 => String::new(),
            writes => format!("{} of {}", units::count(error.appeared), units::count(writes)),
        };
        vec![error.reason.to_string(), class.to_string(), units::count(error.count), appeared]
    };
    let header = ["error", "counted as", "times", "writes that appeared"];
    doc.heading("ERRORS", "no write that counted as failed may appear");
    doc.table(
        Table::new(&header, errors.iter().take(ROWS_MAX).map(row).collect()).right_aligned(&[2]),
    );
    if errors.len() > ROWS_MAX {
        doc.item("  ", &format!("and {} more, in summary.json", errors.len() - ROWS_MAX));
    }
}

/// Names the errors that counted as failed, although their writes appeared.
pub(crate) fn doubts(run: &RunRecord) -> Vec<String> {
    let contradicted = totals([run]).into_iter().filter(is_contradicted);
    let describe = |ErrorStats { reason, appeared, writes, .. }| {
        format!(
            "\"{reason}\" counted as failed, but {appeared} of its {writes} writes appeared. If the store \
             does not promise that this error has no effect, correct the target's `fails` or its driver."
        )
    };
    contradicted.take(2).map(describe).collect()
}

/// Warns about a redirect that clients could not follow.
pub(crate) fn unknown_redirect(runs: &[&RunRecord]) -> Option<String> {
    let mut reasons =
        runs.iter().flat_map(|run| &run.operations).flat_map(|kind| kind.reasons.keys());
    reasons.find(|reason| reason.code() == Reason::UNKNOWN_REDIRECT)?;
    Some(format!(
        "clients could not follow some redirects, whose address is none of the nodes'; search the \
         history for `{}`.",
        Reason::UNKNOWN_REDIRECT
    ))
}

fn is_contradicted(error: &ErrorStats) -> bool {
    error.is_definite && error.appeared > 0
}

/// Adds up the errors. The contradicted ones come first, and then the most frequent.
fn totals<'r>(runs: impl IntoIterator<Item = &'r RunRecord>) -> Vec<ErrorStats> {
    let kinds = runs.into_iter().flat_map(RunRecord::workloads).flat_map(|run| &run.operations);
    let mut totals: BTreeMap<_, ErrorStats> = BTreeMap::new();
    for error in kinds.flat_map(|kind| &kind.errors) {
        let add = |total: &mut ErrorStats| {
            total.count += error.count;
            total.writes += error.writes;
            total.appeared += error.appeared;
        };
        totals.entry((&error.reason, error.is_definite)).and_modify(add).or_insert(error.clone());
    }

    let mut totals: Vec<ErrorStats> = totals.into_values().collect();
    totals.sort_by_key(|error| (!is_contradicted(error), Reverse(error.count)));
    totals
}
