//! Fails if a stored format changes and keeps its version number.
//!
//! `formats/summary-5.txt` lists every field of version 5 of `summary.json`, and so on. We write
//! such a file only if it doesn't exist, so a change needs a new version.

use std::collections::BTreeSet;
use std::fs;

use schemars::{Schema, schema_for};
use splitbrain_campaign::campaign::log::Header;
use splitbrain_campaign::campaign::trial::Trial;
use splitbrain_campaign::explore::outcome::FINDINGS_VERSION;
use splitbrain_record::{
    CAMPAIGN_VERSION, CrashImage, EVENTS_VERSION, EXCHANGES_VERSION, EventRecord, ExchangesHeader,
    ExchangesLine, SCHEMA_VERSION, SuiteRecord,
};
use splitbrain_reports::text::ExploreReport;

use super::{file, is_updating, shape};

/// Lists a schema's paths, each with its types and values.
fn describe(root: &str, schema: &Schema) -> Vec<String> {
    let line = |(path, place): (Vec<String>, shape::Place)| {
        let path: Vec<String> = [root.to_string()].into_iter().chain(path).collect();
        let values = place.values.iter().map(|value| format!("\"{value}\""));
        let forms: Vec<String> = place.types.iter().cloned().chain(values).collect();
        format!("{}: {}", path.join(".").replace(".[", "["), forms.join(" ")).trim_end().to_string()
    };
    shape::flatten(schema.as_value()).into_iter().map(line).collect()
}

/// Compares a format with its list. Each of the `roots` is a kind of value in the file.
#[track_caller]
fn assert_unchanged(format: &str, version: u32, roots: &[(&str, Schema)]) {
    let now: Vec<String> = roots.iter().flat_map(|(root, schema)| describe(root, schema)).collect();
    let path = file(&format!("formats/{format}-{version}.txt"));
    if is_updating() && !path.exists() {
        fs::write(&path, now.join("\n") + "\n").unwrap();
    }

    let listed = fs::read_to_string(&path)
        .unwrap_or_else(|_| panic!("to write {}, set SPLITBRAIN_UPDATE_CASES=1", path.display()));
    let listed: BTreeSet<&str> = listed.lines().collect();
    let now: BTreeSet<&str> = now.iter().map(String::as_str).collect();

    let removed = listed.difference(&now).map(|line| format!("- {line}\n"));
    let added = now.difference(&listed).map(|line| format!("+ {line}\n"));
    let changes: String = removed.chain(added).collect();
    assert!(
        changes.is_empty(),
        "the format `{format}` has changed, but still has version {version}:\n{changes}\
         See \"Stored formats and documented names\" in docs/internals/extending.md."
    );
}

#[test]
fn the_summary_keeps_its_format() {
    assert_unchanged("summary", SCHEMA_VERSION, &[("suite", schema_for!(SuiteRecord))]);
}

/// `image.json` has no version of its own. It repeats a field of the setup event.
#[test]
fn the_events_keep_their_format() {
    let roots = [("line", schema_for!(EventRecord)), ("image.json", schema_for!(CrashImage))];
    assert_unchanged("events", EVENTS_VERSION, &roots);
}

#[test]
fn the_exchanges_keep_their_format() {
    let roots = [("header", schema_for!(ExchangesHeader)), ("line", schema_for!(ExchangesLine))];
    assert_unchanged("exchanges", EXCHANGES_VERSION, &roots);
}

#[test]
fn the_campaign_log_keeps_its_format() {
    let roots = [("header", schema_for!(Header)), ("trial", schema_for!(Trial))];
    assert_unchanged("campaign", CAMPAIGN_VERSION, &roots);
}

#[test]
fn the_findings_keep_their_format() {
    assert_unchanged("findings", FINDINGS_VERSION, &[("search", schema_for!(ExploreReport))]);
}

#[test]
fn the_history_keeps_its_format() {
    let header = schema_for!(splitbrain_history::Header);
    let roots = [("header", header), ("line", splitbrain_history::jsonl::line_schema())];
    assert_unchanged("history", splitbrain_history::FORMAT_VERSION, &roots);
}
