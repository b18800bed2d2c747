//! Writes the samples as `summary.json` and `events.jsonl`, and reads them back.

use crate::tests::samples;
use splitbrain_history::Micros;

use splitbrain_record::json::*;
use splitbrain_record::{Event, EventRecord, Phase};

fn events_file() -> Vec<u8> {
    let mut file = Vec::new();
    write_events_header(&mut file).unwrap();
    for (us, phase) in [(10, Phase::Start), (20, Phase::Load)] {
        write_event(&EventRecord { us: Micros(us), event: Event::Phase(phase) }, &mut file)
            .unwrap();
    }
    file
}

#[test]
fn a_summary_round_trips() {
    let suite = samples::release_gate().0;
    let mut file = Vec::new();
    write_suite(&suite, &mut file).unwrap();
    assert!(file.ends_with(b"}\n"));
    assert_eq!(read_suite(&file[..]).unwrap(), suite);
}

#[test]
fn a_summary_of_another_version_is_rejected_with_its_version() {
    let newer = br#"{"schema_version": 9, "surprise": true}"#;
    let error = read_suite(&newer[..]).unwrap_err();
    insta::assert_snapshot!(error, @"
        a newer release of Splitbrain wrote this file: it has format 9, and this release reads formats up to 8
          = help: upgrade Splitbrain
        ");
}

#[test]
fn a_file_that_is_not_a_summary_is_rejected() {
    let error = read_suite(&b"{\"package\": \"x\"}"[..]).unwrap_err();
    insta::assert_snapshot!(error, @r#"
        this is not a suite summary: expected the field "schema_version"
          = help: give a suite directory, such as runs/latest
        "#);
    let error = read_suite(&b"{\"schema_version\": 2,\n"[..]).unwrap_err();
    insta::assert_snapshot!(error, @"
        line 2, column 1: the file ends too early
          = help: the histories beside the file can still be checked
        ");
}

#[test]
fn events_round_trip() {
    let events = read_events(&mut &events_file()[..]).unwrap();
    assert_eq!(events.len(), 2);
    assert_eq!(events[1].event, Event::Phase(Phase::Load));
}

#[test]
fn an_incomplete_line_is_ignored_only_at_the_end() {
    let mut file = events_file();
    file.truncate(file.len() - 5);
    let events = read_events(&mut &file[..]).unwrap();
    assert_eq!(events.len(), 1);

    file.extend_from_slice(b"\n{}\n");
    let error = read_events(&mut &file[..]).unwrap_err();
    assert!(matches!(error, ReadError::Malformed { line: 3, .. }), "{error}");
    assert!(error.to_string().starts_with("line 3, column 30: the file ends too early"), "{error}");
}

#[test]
fn events_without_a_header_are_refused() {
    let error = read_events(&mut &b"{\"us\":1,\"event\":{\"phase\":\"load\"}}\n"[..]).unwrap_err();
    assert!(matches!(error, ReadError::NoVersion { .. }), "{error}");
    let error = read_events(&mut &b"{\"events\":9}\n"[..]).unwrap_err();
    assert!(matches!(error, ReadError::TooNew { found: 9, .. }), "{error}");
    assert_eq!(read_events(&mut &b""[..]).unwrap(), []);
}
