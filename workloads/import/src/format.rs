//! The supported file formats, and how we detect them from a file's first bytes. For example,
//! `{"history":1` starts our own JSON lines, and `{:process 0` starts Jepsen's EDN.

use splitbrain_history::HistoryError;

use super::{jepsen_log, plume};

/// A history file format, as given with `--format`.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    strum::Display,
    strum::EnumIter,
    strum::IntoStaticStr,
    strum::VariantNames,
)]
#[strum(serialize_all = "kebab-case")]
pub enum Format {
    /// Splitbrain's own JSON lines; see [`splitbrain_history::jsonl`].
    Jsonl,
    /// A Jepsen run's text log.
    JepsenLog,
    /// Jepsen's events as a sequence of EDN maps.
    JepsenEdn,
    /// Jepsen's events as JSON objects, in an array or in sequence, as `elle-cli` reads them.
    JepsenJson,
    /// Jepsen's events in one EDN vector or list, as Knossos reads them.
    Knossos,
    /// The key-value events in Porcupine's examples.
    PorcupineKv,
    /// One transactional read or write per line, as Plume, PolySI and AWDIT read them.
    Plume,
}

impl Format {
    /// Returns the name used on the command line and in reports.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// Quotes the first line's beginning, for an error message.
fn excerpt(text: &[u8]) -> String {
    let line = first_line(text);
    format!("{:?}", String::from_utf8_lossy(&line[..line.len().min(40)]))
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

/// Detects the format from the first bytes. All EDN formats yield [`Format::JepsenEdn`]; the EDN reader
/// distinguishes them later.
pub(super) fn detect(start: &[u8]) -> Result<Format, HistoryError> {
    if start.is_empty() {
        return Err(HistoryError::Empty);
    }

    let text = start.trim_ascii_start();
    let is_log = || jepsen_log::is_line(first_line(text));
    match text {
        [b'{', members @ ..] if is_json_object(text) => detect_json_object(start, members),
        _ if plume::is_start(text) => Ok(Format::Plume),
        [b'[', items @ ..] if is_json_object(items.trim_ascii_start()) => Ok(Format::JepsenJson),
        // A log line may begin with a time or a thread name in brackets.
        [b'[', ..] if is_log() => Ok(Format::JepsenLog),
        // "# " starts a comment in many formats, and is invalid in EDN.
        [b'#', rest @ ..] if rest.first().is_none_or(u8::is_ascii_whitespace) => {
            Err(HistoryError::unknown_format(excerpt(text)))
        }
        [b'{' | b'[' | b'(' | b';' | b'#', ..] => Ok(Format::JepsenEdn),
        _ if text.starts_with(b"INFO") || is_log() => Ok(Format::JepsenLog),
        _ => Err(unknown_format(start)),
    }
}

fn is_json_object(text: &[u8]) -> bool {
    text.strip_prefix(b"{").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"\""))
}

/// Detects the format when a file starts with a JSON object. `members` is the text after the
/// opening brace.
fn detect_json_object(start: &[u8], members: &[u8]) -> Result<Format, HistoryError> {
    match history_value(members) {
        Some([b'[', ..]) => {
            let found = format!("the JSON object {} around the events", excerpt(start));
            let help = "keep only the array, for example with jq .history";
            Err(HistoryError::unknown_format(found).with_help(help))
        }
        // Our header begins with the format version, under the key "history".
        Some(_) => Ok(Format::Jsonl),
        None if is_own_header(first_line(start)) => Ok(Format::Jsonl),
        None if contains(members, b"\"process\"") || contains(members, b"\"type\"") => {
            Ok(Format::JepsenJson)
        }
        None => {
            let found =
                format!("the JSON object {} without \"process\" and \"type\"", excerpt(start));
            let help = "docs/reference/checkers.md says which events are supported";
            Err(HistoryError::unknown_format(found).with_help(help))
        }
    }
}

/// Returns whether a line is our header with its keys in another order, as `jq -S` leaves it.
fn is_own_header(line: &[u8]) -> bool {
    let object: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    object["history"].is_u64() && object["workload"] != serde_json::Value::Null
}

/// Fails for a file with the byte order mark of UTF-16, which Windows PowerShell's `>` writes.
pub(super) fn reject_utf_16(start: &[u8]) -> Result<(), HistoryError> {
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = start {
        let help = "save it as UTF-8, or convert it with `iconv -f UTF-16 -t UTF-8`";
        return Err(HistoryError::unknown_format("text in UTF-16").with_help(help));
    }
    Ok(())
}

/// If the first member is named "history", returns the text starting at its value.
fn history_value(members: &[u8]) -> Option<&[u8]> {
    let after_name = members.trim_ascii_start().strip_prefix(b"\"history\"")?;
    let value = after_name.trim_ascii_start().strip_prefix(b":")?;
    Some(value.trim_ascii_start())
}

/// Returns the error for a file in an unknown format, with advice for the common mistakes.
fn unknown_format(start: &[u8]) -> HistoryError {
    if start.starts_with(b"\x1f\x8b") {
        HistoryError::unknown_format("a gzip file").with_help("unpack it first")
    } else if start.iter().take(64).any(|byte| *byte < b'\t' || *byte > 0xf7) {
        let help = "convert Jepsen's history.fressian or test.jepsen to EDN first";
        HistoryError::unknown_format("binary data").with_help(help)
    } else if contains(first_line(start.trim_ascii_start()), b"jepsen.") {
        let help = "from a jepsen.log keep only the jepsen.util lines, or use the history.edn or \
                    history.txt beside it";
        HistoryError::unknown_format(excerpt(start)).with_help(help)
    } else {
        HistoryError::unknown_format(excerpt(start))
    }
}
