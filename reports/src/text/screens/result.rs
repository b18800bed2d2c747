//! The document for a suite's result: a line for each test, what held, each failure's story, and
//! the verdict on the last line.

use splitbrain_record::{Purpose, RunRecord, RunResult, SuiteRecord, units};

use super::{database, proof, run};
use crate::text::failure::causes::{self, Example};
use crate::text::failure::symptoms::Medium;
use crate::text::failure::{rows, story};
use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::sections::{
    checked, errors, findings, known_bugs, next, outcomes, standard, unfinished, verdict, warnings,
};
use crate::text::{LoadDetail, Style, UnfinishedSuite};

/// Renders the screen below the [`test_line`](crate::text::test_line)s: the failures or what held,
/// and the verdict.
pub fn brief(suite: &SuiteRecord, detail: LoadDetail<'_>, style: &Style) -> String {
    let mut doc = Document::default();
    describe(&mut doc, suite, detail, Medium::Screen);
    if !tells_stories(suite, Medium::Screen) {
        doc.gap();
        doc.command("Details: ", &format!("splitbrain report {}", words::quoted(&suite.directory)));
    }
    verdict::section(&mut doc, suite);
    format!("\n{}", doc.text(style))
}

/// Renders each failure with its story, proof and timeline, and then the verdict.
pub fn digest(suite: &SuiteRecord, detail: LoadDetail<'_>, style: &Style) -> String {
    let mut doc = Document::default();
    describe(&mut doc, suite, detail, Medium::Report);

    let mut path = words::quoted(&suite.directory);
    if let [only] = &suite.runs[..] {
        path = words::directory(suite, only);
        if only.result == RunResult::Pass {
            run::proof_and_timeline(&mut doc, only, detail(only).as_ref());
        }
    }
    errors::section(&mut doc, suite);
    doc.gap();
    doc.command("All checks: ", &format!("splitbrain report -v {path}"));
    verdict::section(&mut doc, suite);
    doc.text(style)
}

/// Renders a suite's full report. `run` saves it, and `report -v` prints the same bytes.
pub fn suite(suite: &SuiteRecord, detail: LoadDetail<'_>, style: &Style) -> String {
    let mut doc = in_full(suite, detail);
    verdict::section(&mut doc, suite);
    doc.text(style)
}

/// Renders the full report on the runs that an unfinished suite has completed so far.
pub fn unfinished(
    suite: &SuiteRecord,
    state: &UnfinishedSuite,
    detail: LoadDetail<'_>,
    style: &Style,
) -> String {
    let mut doc = in_full(suite, detail);
    unfinished::section(&mut doc, suite, state);
    doc.text(style)
}

/// Puts each run's tables before the result, which is where the reader looks after a long report
/// has scrolled by.
fn in_full(suite: &SuiteRecord, detail: LoadDetail<'_>) -> Document {
    let SuiteRecord { version, seed, started, host, .. } = suite;
    let processors = units::counted(host.processors.into(), "CPU");
    let mut doc = Document::default();
    doc.item(
        "",
        &format!("splitbrain {version} · suite {} · seed {seed} · {started}", suite.suite),
    );
    doc.item("", &format!("{} · {processors} · {}", suite.directory, host.kernel));
    doc.command("ran ", &suite.command);

    let told = problems(suite, Medium::Report);
    for run in &suite.runs {
        let detail = detail(run);
        run::tables(&mut doc, run, detail.as_ref());
        if told.iter().all(|other| other.name != run.name) {
            run::proof_and_timeline(&mut doc, run, detail.as_ref());
        }
    }

    doc.title(&suite.suite);
    errors::section(&mut doc, suite);
    checked::limits(&mut doc, suite);
    describe(&mut doc, suite, detail, Medium::Report);
    doc
}

/// Adds everything about a suite's result that `medium` has room for, apart from the verdict.
pub(crate) fn describe(
    doc: &mut Document,
    suite: &SuiteRecord,
    detail: LoadDetail<'_>,
    medium: Medium,
) {
    if suite.plan.proof.is_some() {
        return proof::describe(doc, suite, &[]);
    }

    let own = &*findings::without_alternatives(suite);
    let problems = problems(suite, medium);
    if medium == Medium::Screen && is_fragment(suite) {
        return;
    }
    if medium == Medium::Report && (own.runs.len() > 1 || problems.is_empty()) {
        outcomes::section(doc, own);
    }

    let has_passed = words::passed(suite) && suite.database.is_none() && !is_fragment(suite);
    if has_passed {
        passed(doc, own, detail);
    }
    standard::scope(doc, suite, known_bugs::prevented(own), medium);

    known_bugs::section(doc, own);

    if medium == Medium::Screen {
        tell_examples(doc, suite, &causes::examples(&problems), detail);
    } else {
        for run in &problems {
            let detail = detail(run);
            story::told(doc, suite, run, detail.as_ref(), medium);
            run::proof_and_timeline(doc, run, detail.as_ref());
            next::section(doc, suite, run);
        }
    }

    // Somebody who asks about a store's settings has no gate to keep green.
    if suite.database.is_none() && !findings::come_first(suite) && !suite.has_answer {
        causes::known_entries(doc, causes::entries(&problems));
    }
    rows::section(doc, suite, &problems);

    database::section(doc, suite);
    if medium == Medium::Report && !(has_passed && findings::come_first(suite)) {
        findings::section(doc, suite);
    }
}

/// Tells each example's story. Only the last gets the whole screen, so that five causes fit on two.
fn tell_examples(
    doc: &mut Document,
    suite: &SuiteRecord,
    examples: &[Example<'_>],
    detail: LoadDetail<'_>,
) {
    for (number, Example { run, others, .. }) in (1..).zip(examples) {
        let medium = if number == examples.len() { Medium::Screen } else { Medium::Summary };
        story::told(doc, suite, run, detail(run).as_ref(), medium);
        if !others.is_empty() {
            doc.item("  Likewise: ", &others.join(", "));
        }

        if medium == Medium::Screen {
            next::first_steps(doc, suite, run);
        } else {
            doc.command(
                "  Details: ",
                &format!("splitbrain report {}", words::directory(suite, run)),
            );
        }
    }
}

/// Returns whether the suite was stopped, or was never meant to reach a result of its own.
fn is_fragment(suite: &SuiteRecord) -> bool {
    words::was_stopped(suite) || suite.is_empty_part() || verdict::is_clean_by_hand(suite)
}

/// Returns whether `medium` explains runs that did not pass. On the screen, a database's summary
/// takes their place.
fn tells_stories(suite: &SuiteRecord, medium: Medium) -> bool {
    medium != Medium::Screen
        || (suite.result != RunResult::Pass && suite.database.is_none() && !is_fragment(suite))
}

/// Returns the runs to explain, with the worst run last.
fn problems(suite: &SuiteRecord, medium: Medium) -> Vec<&RunRecord> {
    if !tells_stories(suite, medium) || suite.plan.proof.is_some() {
        return Vec::new();
    }
    let mut runs: Vec<_> = suite.runs.iter().filter(|run| run.result != RunResult::Pass).collect();
    runs.retain(|run| !findings::is_alternative(suite, run));

    runs.sort_by_key(|run| run.result);
    runs
}

/// Lists what held in a suite that passed, with its warnings.
fn passed(doc: &mut Document, suite: &SuiteRecord, detail: LoadDetail<'_>) {
    let tests: Vec<_> = suite.runs.iter().filter(|run| run.purpose == Purpose::Test).collect();
    let has_canaries = suite.runs.iter().any(|run| run.purpose == Purpose::Canary);
    if !tests.is_empty() {
        // The later standard tests draw other sizes and settings.
        let mut named = tests.clone();
        named.retain(|test| test.resources.is_some() || !test.id.test.is_standard);
        if named.is_empty() {
            named.push(tests[0]);
        }

        let work = tests.iter().map(|run| outcomes::work_done(run)).sum();
        let operations = units::counted(work, words::unit_of_load(&tests));
        let faults =
            units::counted(tests.iter().map(|run| words::faults_seen(run).0).sum(), "fault");
        let targets = words::targets(&named);
        doc.paragraph("", &format!("Results for {targets} after {operations} and {faults}:"));
        doc.items("  ✓ ", checked::guarantees(&tests));
    }

    if findings::come_first(suite) {
        findings::section(doc, suite);
    } else if has_canaries {
        doc.item("  ✓ ", "every canary (a test with a safeguard turned off) failed as expected");
    }
    if has_canaries || !tests.is_empty() {
        doc.items("Warning: ", warnings::all(suite, detail));
    }
}
