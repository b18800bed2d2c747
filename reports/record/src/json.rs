//! Reads and writes `summary.json` and `events.jsonl`.
//!
//! Both files carry a version number, so that we can reject other versions rather than misread
//! them. For example, `events.jsonl` has a version header, followed by one event per line:
//!
//! ```text
//! {"events":4}
//! {"us":1520,"event":{"phase":"load"}}
//! {"us":2104000,"event":{"fault":{"fault":1,"step":"in-force"}}}
//! ```

use std::io::{self, BufRead, Read, Write};

use serde::{Deserialize, Serialize};
use serde_json::error::Category;
use thiserror::Error;

use crate::{EVENTS_VERSION, EventRecord, SCHEMA_VERSION, SuiteRecord};

/// The longest line that we accept in `events.jsonl`. Real lines are far shorter.
const EVENT_LINE_MAX: u64 = 1 << 20;

/// An error reading a record file. The caller adds the file name.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The reader failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file has a different schema version.
    #[error(
        "expected schema version {expected}, got {found}\n  \
         = help: use the release of splitbrain that wrote the file"
    )]
    Version {
        /// The version that this build reads.
        expected: u32,
        /// The version in the file.
        found: u64,
    },
    /// The file has no version, so it must be some other kind of file.
    #[error(
        "this is not {what}: expected {expected}\n  = help: give a suite directory, such as runs/latest"
    )]
    NoVersion {
        /// The expected kind of file.
        what: &'static str,
        /// The missing field or line.
        expected: &'static str,
    },
    /// A line, or the whole file, is not a valid record.
    #[error("line {line}, column {column}: {problem}\n  = help: {help}")]
    Malformed {
        /// The line number, starting at 1.
        line: usize,
        /// The column in bytes, starting at 1.
        column: usize,
        /// The error message.
        problem: String,
        /// Advice for the user.
        help: &'static str,
    },
}

impl ReadError {
    fn malformed(line: usize, error: &serde_json::Error, help: &'static str) -> Self {
        let problem = match error.classify() {
            Category::Eof => "the file ends too early".to_string(),
            Category::Syntax => "this is not JSON".to_string(),
            // serde_json ends its message with the position.
            Category::Data | Category::Io => {
                error.to_string().split(" at line ").next().unwrap_or_default().to_string()
            }
        };
        ReadError::Malformed { line, column: error.column().max(1), problem, help }
    }
}

/// Writes `summary.json`, indented, with a final newline.
pub fn write_suite(suite: &SuiteRecord, mut to: impl Write) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut to, suite)?;
    to.write_all(b"\n")
}

/// Reads `summary.json`.
pub fn read_suite(mut from: impl Read) -> Result<SuiteRecord, ReadError> {
    let mut text = String::new();
    from.read_to_string(&mut text)?;
    let malformed = |error: serde_json::Error| {
        let help = "the histories beside the file can still be checked";
        ReadError::malformed(error.line(), &error, help)
    };

    // Check the version first, so that a newer file is not rejected for an unknown field.
    let json: serde_json::Value = serde_json::from_str(&text).map_err(malformed)?;
    match json.get("schema_version").and_then(serde_json::Value::as_u64) {
        Some(version) if version == u64::from(SCHEMA_VERSION) => {}
        Some(found) => return Err(ReadError::Version { expected: SCHEMA_VERSION, found }),
        None => {
            return Err(ReadError::NoVersion {
                what: "a suite summary",
                expected: "the field \"schema_version\"",
            });
        }
    }

    serde_json::from_str(&text).map_err(malformed)
}

/// The header line in `events.jsonl`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EventsHeader {
    events: u64,
}

/// Writes the first line of `events.jsonl`, which holds its version.
pub fn write_events_header(mut to: impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut to, &EventsHeader { events: u64::from(EVENTS_VERSION) })?;
    to.write_all(b"\n")
}

/// Writes one line of `events.jsonl`.
pub fn write_event(record: &EventRecord, mut to: impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut to, record)?;
    to.write_all(b"\n")
}

/// Reads `events.jsonl`. Ignores an incomplete last line, which a killed run may leave behind.
pub fn read_events(mut from: impl BufRead) -> Result<Vec<EventRecord>, ReadError> {
    let mut events = Vec::new();
    for line in 1.. {
        let mut bytes = Vec::new();
        let mut limited = (&mut from).take(EVENT_LINE_MAX);
        let read = limited.read_until(b'\n', &mut bytes)?;
        if read == 0 {
            break;
        }

        // A line without a newline is either the last in the file, or longer than the limit.
        let is_cut_off = bytes.last() != Some(&b'\n') && read as u64 != EVENT_LINE_MAX;
        let parsed = if line == 1 { read_header(&bytes) } else { read_event(&bytes, line) };
        match parsed {
            Ok(record) => events.extend(record),
            Err(_) if is_cut_off => break,
            Err(error) => return Err(error),
        }
    }
    Ok(events)
}

fn read_header(bytes: &[u8]) -> Result<Option<EventRecord>, ReadError> {
    match serde_json::from_slice::<EventsHeader>(bytes) {
        Ok(header) if header.events == u64::from(EVENTS_VERSION) => Ok(None),
        Ok(header) => Err(ReadError::Version { expected: EVENTS_VERSION, found: header.events }),
        Err(_) => Err(ReadError::NoVersion {
            what: "an event log",
            expected: "the first line {\"events\":4}",
        }),
    }
}

fn read_event(bytes: &[u8], line: usize) -> Result<Option<EventRecord>, ReadError> {
    let parsed = serde_json::from_slice(bytes).map(Some);

    // Earlier releases wrote a `state` event. No result depends on it, so skip it.
    let is_state = |json: serde_json::Value| json["event"]["state"].is_string();
    if parsed.is_err() && serde_json::from_slice(bytes).is_ok_and(is_state) {
        return Ok(None);
    }

    parsed.map_err(|error| {
        let help = "restore the file, or remove that line to report without it";
        ReadError::malformed(line, &error, help)
    })
}
