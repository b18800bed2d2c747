//! Reads history files in any supported format, so that we can check histories from other tools.
//!
//! Files in Jepsen's formats pass through three stages. `forms` splits the input into EDN, JSON or
//! log events. `events` pairs invocations with completions. `models` detects the data type and
//! converts the pairs to operations. For example:
//!
//! ```text
//! {:process 0, :type :invoke, :f :write, :value 3}
//! {:process 0, :type :ok,     :f :write, :value 3}
//! ```
//!
//! `forms` yields two events, `events` pairs them by process, and `models` concludes that this is a
//! register history, in which client 0 successfully wrote 3.
//!
//! Start with [`read`], which returns one history or an error.

mod answers;
mod clients;
mod edn;
pub(crate) mod events;
mod fields;
mod format;
mod forms;
mod indices;
mod jepsen_log;
mod json;
mod models;
pub(crate) mod options;
mod overlaps;
mod parsed;
mod plume;
#[cfg(test)]
pub(crate) mod tests;
mod time_unit;
mod timeline;

use std::io::BufRead;

pub use format::Format;
pub use options::{EventOrder, NilRead, OkFalse, Pairs, ReadOptions, Sessions, Written};
pub use parsed::{ModelName, ParsedFile, ParsedHistory, Remark};

use splitbrain_history::{History, HistoryError, jsonl};

use edn::Notation;
use options::Choices;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Reads a history in any supported format.
///
/// # Errors
///
/// Fails if the format is unknown, the file is malformed or ambiguous, or the file contradicts
/// `options`.
pub fn read(input: &mut dyn BufRead, options: &ReadOptions) -> Result<ParsedFile, HistoryError> {
    if input.fill_buf()?.starts_with(BYTE_ORDER_MARK) {
        input.consume(BYTE_ORDER_MARK.len());
    }
    format::reject_utf_16(input.fill_buf()?)?;
    let format = match options.format {
        Some(format) => format,
        None => format::detect(input.fill_buf()?)?,
    };

    let choices = Choices::new(options);
    let mut remarks = Vec::new();
    let (mut history, format) = match format {
        Format::Jsonl if options.initial.is_some() => {
            let what = "in a jsonl history every key starts without a value";
            return Err(HistoryError::incompatible(what).with_help("omit --initial"));
        }
        Format::Jsonl => (expect_model(jsonl::read(input)?, options)?, format),
        Format::Plume => {
            let order = "the file orders only the transactions of each session";
            remarks.extend([Remark::NoTimes, Remark::Order(order.to_string())]);
            (expect_model(plume::read(input, options.initial.as_deref())?, options)?, format)
        }
        Format::JepsenLog => models::read(input, Notation::Log, &choices, &mut remarks)?,
        Format::JepsenJson => models::read(input, Notation::Json, &choices, &mut remarks)?,
        Format::JepsenEdn | Format::Knossos | Format::PorcupineKv => {
            models::read(input, Notation::Edn, &choices, &mut remarks)?
        }
    };

    choices.finish()?;

    if let ParsedHistory::Operations(history) = &mut history {
        history.header.consistency = history.header.level_for(options.level);
        if format != Format::Jsonl {
            time_unit::expect_known(history, &remarks)?;
        }
    }
    Ok(ParsedFile { history, format, remarks })
}

/// For formats that determine the model themselves, rejects a conflicting `--model`.
fn expect_model(history: History, options: &ReadOptions) -> Result<ParsedHistory, HistoryError> {
    let history = ParsedHistory::Operations(history);
    match options.model {
        Some(expected) if expected != history.model() => {
            let what = format!(
                "expected a history of a {}, got one of a {}",
                expected.name(),
                history.model().name()
            );
            Err(HistoryError::incompatible(what).with_help("omit --model"))
        }
        _ => Ok(history),
    }
}

/// Like [`read`], but returns only the operations and the format.
#[cfg(test)]
pub(crate) fn open(
    input: &mut dyn BufRead,
    options: &ReadOptions,
) -> Result<(ParsedHistory, Format), HistoryError> {
    read(input, options).map(|file| (file.history, file.format))
}
