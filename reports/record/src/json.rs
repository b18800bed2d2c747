//! Reads and writes `summary.json` and `events.jsonl`, and reads `campaign.jsonl`.
//!
//! Each file carries a version number. We [`migrate`] earlier versions, and reject later ones rather
//! than misread them. For example, `events.jsonl` has a version header, followed by one event per
//! line:
//!
//! ```text
//! {"events":7}
//! {"us":1520,"event":{"phase":"load"}}
//! {"us":2104000,"event":{"fault":{"fault":1,"step":"in-force"}}}
//! ```

use std::io::{self, BufRead, Read, Write};

use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use serde_json::error::Category;
use thiserror::Error;

use crate::migrate::{self, Migrated, Outline, RemovedFeature};
use crate::{CAMPAIGN_VERSION, EVENTS_VERSION, EventRecord, SCHEMA_VERSION, SuiteRecord};

/// The longest line that we accept in `events.jsonl`. Real lines are far shorter.
const EVENT_LINE_MAX: u64 = 1 << 20;

/// An error reading a record file. The caller adds the file name.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The reader failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A later build wrote the file.
    #[error(
        "a newer release of Splitbrain wrote this file: it has format {found}, and this release \
         reads formats up to {newest}\n  = help: upgrade Splitbrain"
    )]
    TooNew {
        /// The version that this build writes.
        newest: u32,
        /// The version in the file.
        found: u64,
    },
    /// The file's format has no migration.
    #[error(
        "an early build of Splitbrain wrote this file, in format {found}, which this release cannot \
         read\n  = help: `splitbrain check` can still check each history.jsonl file"
    )]
    TooOld {
        /// The version in the file.
        found: u64,
    },
    /// The file needs a feature that this build lacks.
    #[error(transparent)]
    Removed(#[from] RemovedFeature),
    /// The file has no version, so it must be some other kind of file.
    #[error(
        "this is not {what}: expected the field \"{field}\"\n  = help: give a suite directory, such as runs/latest"
    )]
    NoVersion {
        /// The expected kind of file.
        what: &'static str,
        /// The missing field.
        field: &'static str,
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
    /// A value in an earlier format is not a valid record. Its migration has lost the exact position.
    #[error(
        "in the value that starts on line {line}: {problem}\n  = help: the file is \
         damaged or from an early build; `splitbrain check` can still check each history.jsonl file"
    )]
    MalformedValue {
        /// The line number, starting at 1.
        line: usize,
        /// The error.
        problem: String,
    },
}

impl ReadError {
    fn malformed(line: usize, error: &serde_json::Error, help: &'static str) -> Self {
        let problem = match error.classify() {
            Category::Eof => "the file ends too early".to_string(),
            Category::Syntax => "this is not JSON".to_string(),
            // serde_json ends its message with the position.
            Category::Data | Category::Io => without_position(error),
        };
        ReadError::Malformed { line, column: error.column().max(1), problem, help }
    }
}

fn without_position(error: &serde_json::Error) -> String {
    error.to_string().split(" at line ").next().unwrap_or_default().to_string()
}

/// A file format that has a version number.
struct Format {
    /// The kind of file, for messages.
    what: &'static str,
    /// The field with the version.
    field: &'static str,
    oldest: u32,
    current: u32,
    /// Advice for a malformed file.
    help: &'static str,
}

const SUMMARY: Format = Format {
    what: "a suite summary",
    field: "schema_version",
    oldest: migrate::OLDEST_SUMMARY,
    current: SCHEMA_VERSION,
    help: "the histories beside the file can still be checked",
};

const EVENTS: Format = Format {
    what: "an event log",
    field: "events",
    oldest: migrate::OLDEST_EVENTS,
    current: EVENTS_VERSION,
    help: "restore the file, or remove that line to report without it",
};

const CAMPAIGN: Format = Format {
    what: "a campaign log",
    field: "version",
    oldest: migrate::OLDEST_CAMPAIGN,
    current: CAMPAIGN_VERSION,
    help: "copy the directory again from the machine that wrote it",
};

impl Format {
    /// Returns the version in a file's first JSON value, if we can read that version. We check it
    /// first, so that a newer file is not rejected for an unknown field.
    fn version(&self, first: &[u8]) -> Result<u32, ReadError> {
        let json: Json = serde_json::from_slice(first)
            .map_err(|error| ReadError::malformed(error.line(), &error, self.help))?;
        let Some(found) = json.get(self.field).and_then(Json::as_u64) else {
            return Err(ReadError::NoVersion { what: self.what, field: self.field });
        };

        match u32::try_from(found) {
            Ok(version) if version < self.oldest => Err(ReadError::TooOld { found }),
            Ok(version) if version <= self.current => Ok(version),
            _ => Err(ReadError::TooNew { newest: self.current, found }),
        }
    }

    /// Parses a value of this `version` that starts on this `line` of its file.
    fn parse<T: DeserializeOwned>(
        &self,
        bytes: &[u8],
        line: usize,
        version: u32,
        migrate: impl FnOnce(u32, &mut Json) -> Migrated,
    ) -> Result<T, ReadError> {
        let malformed = |error: serde_json::Error| {
            ReadError::malformed(line + error.line().saturating_sub(1), &error, self.help)
        };
        if version == self.current {
            return serde_json::from_slice(bytes).map_err(malformed);
        }

        let mut json = serde_json::from_slice(bytes).map_err(malformed)?;
        migrate(version, &mut json)?;

        // `from_value` would compile a second reader for every type in the file.
        serde_json::from_slice(json.to_string().as_bytes())
            .map_err(|error| ReadError::MalformedValue { line, problem: without_position(&error) })
    }
}

/// Writes `summary.json`, indented, with a final newline.
pub fn write_suite(suite: &SuiteRecord, to: &mut dyn Write) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut *to, suite)?;
    to.write_all(b"\n")
}

/// Reads `summary.json`.
pub fn read_suite(bytes: &[u8]) -> Result<SuiteRecord, ReadError> {
    SUMMARY.parse(bytes, 1, SUMMARY.version(bytes)?, migrate::summary)
}

/// If results are too old to migrate, returns the outline of their `summary`. `campaign` is the first
/// line of their campaign log, if they have one.
pub fn read_outline(summary: &str, campaign: Option<&str>) -> Result<Option<Outline>, ReadError> {
    let is_too_old = |format: &Format, text: &str| {
        matches!(format.version(text.as_bytes()), Err(ReadError::TooOld { .. }))
    };
    if !is_too_old(&SUMMARY, summary) && !campaign.is_some_and(|line| is_too_old(&CAMPAIGN, line)) {
        return Ok(None);
    }
    serde_json::from_str(summary)
        .map_err(|error| ReadError::malformed(error.line(), &error, SUMMARY.help))
}

/// Reads the header and the trials in `campaign.jsonl`. Ignores an incomplete last line, which a
/// killed campaign can leave behind.
pub fn read_campaign<H: DeserializeOwned, T: DeserializeOwned>(
    text: &str,
) -> Result<(H, Vec<T>), ReadError> {
    let mut lines = text[..text.rfind('\n').unwrap_or(0)].lines().map(str::as_bytes);
    let first = lines.next().unwrap_or_default();
    let version = CAMPAIGN.version(first)?;

    let header = CAMPAIGN.parse(first, 1, version, migrate::campaign_header)?;
    let trials =
        (2..).zip(lines).map(|(line, bytes)| CAMPAIGN.parse(bytes, line, version, migrate::trial));
    Ok((header, trials.collect::<Result<_, _>>()?))
}

/// Writes the first line of `events.jsonl`, which holds its version.
pub fn write_events_header(mut to: impl Write) -> io::Result<()> {
    writeln!(to, "{}", serde_json::json!({ EVENTS.field: EVENTS.current }))
}

/// Writes one line of `events.jsonl`.
pub fn write_event(record: &EventRecord, to: &mut dyn Write) -> io::Result<()> {
    serde_json::to_writer(&mut *to, record)?;
    to.write_all(b"\n")
}

/// Reads `events.jsonl`. Ignores an incomplete last line, which a killed run may leave behind.
pub fn read_events(from: &mut dyn BufRead) -> Result<Vec<EventRecord>, ReadError> {
    let mut events = Vec::new();
    let mut version = EVENTS.current;
    for line in 1.. {
        let mut bytes = Vec::new();
        let mut limited = (&mut *from).take(EVENT_LINE_MAX);
        let read = limited.read_until(b'\n', &mut bytes)?;
        if read == 0 {
            break;
        }

        // A line without a newline is either the last in the file, or longer than the limit.
        let is_cut_off = bytes.last() != Some(&b'\n') && read as u64 != EVENT_LINE_MAX;
        let bytes = bytes.trim_ascii_end();
        let parsed = if line == 1 {
            EVENTS.version(bytes).map(|found| version = found)
        } else {
            EVENTS.parse(bytes, line, version, migrate::event).map(|event| events.push(event))
        };
        match parsed {
            Ok(()) => {}
            Err(_) if is_cut_off => break,
            Err(error) => return Err(error),
        }
    }
    Ok(events)
}
