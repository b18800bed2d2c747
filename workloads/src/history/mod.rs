//! A history: all operations of a run, in the one order in which the recorder saw them.
//!
//! Two operations are ordered in real time when one's completion has a smaller sequence number
//! than the other's invocation; otherwise they are concurrent. Clocks order nothing: the
//! microseconds are for people.
//!
//! The file format is JSON lines ([`jsonl`]). A header, one line per event, and a trailer that
//! holds the count, so that a cut-off file is known:
//!
//! ```text
//! {"history":1,"workload":"register","nodes":3}
//! {"seq":0,"us":1520,"client":3,"node":"n1","invoke":{"write":{"key":"r3","value":7}}}
//! {"seq":1,"us":1900,"client":3,"ok":"written"}
//! {"seq":2,"us":2000,"client":4,"node":"n2","waited":300,"invoke":{"read":{"key":"r3"}}}
//! {"seq":3,"us":2500,"client":4,"info":"timeout"}
//! {"end":{"events":4}}
//! ```
//!
//! `waited` stands only where every client was busy when the operation was to be sent.

pub(crate) mod error;
pub mod jsonl;
mod operations;

use crate::import::jepsen_log;
use crate::import::models;
use crate::import::plume;
use std::io::BufRead;

use serde::{Deserialize, Serialize};

use crate::import::edn::Notation;
pub use crate::import::jepsen_log::MISMATCH;
pub(crate) use crate::import::reading::Choice;
use crate::import::reading::Choices;
pub use crate::import::reading::{
    Ambiguity, EventOrder, NilRead, OkFalse, Pairs, Reading, Sessions, Written,
};
pub use error::HistoryError;
pub use operations::{Disorder, Operations, SEQ_MAX};

use crate::operation::{ClientId, NodeId, Op, Outcome, Reply};
use crate::recording::Recording;
use crate::verdict::level::Level;

/// The version of the file format that this build writes.
pub const FORMAT_VERSION: u32 = 1;

/// The first line of a history file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// [`FORMAT_VERSION`] of the writer.
    pub history: u32,
    /// Name of the workload, which says which checkers apply.
    pub workload: String,
    /// How many nodes the target had.
    pub nodes: u16,
    /// What the target promises, if that is not the strongest level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Level>,
    /// Whether some reads are of rows that match a condition.
    #[serde(skip)]
    pub reads_by_condition: bool,
    /// Why the operations say less than the file, so that no order of them is a proof.
    #[serde(skip)]
    pub doubt: Option<String>,
    /// Whether the file orders only the operations of each client. The order of the events of different
    /// clients is then arbitrary, and no verdict may depend on it.
    #[serde(skip)]
    pub lacks_real_time: bool,
}

impl Header {
    /// The header of a history of this build, of a target that promises the strongest level.
    pub fn new(workload: impl Into<String>, nodes: u16) -> Header {
        Header {
            history: FORMAT_VERSION,
            workload: workload.into(),
            nodes,
            consistency: None,
            reads_by_condition: false,
            doubt: None,
            lacks_real_time: false,
        }
    }
}

/// The position of an operation in its history, by order of invocation, from zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OperationId(pub u32);

/// When the recorder saw something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Place in the one order of the run.
    pub seq: u64,
    /// Time since the start of the run. For people and measures; it orders nothing.
    pub at: Micros,
}

/// Microseconds since the start of the run, on the recorder's monotonic clock.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Micros(pub u64);

impl Micros {
    /// In seconds, for display and plots.
    pub fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e6
    }
}

/// One operation of a client, from invocation to what its client last knew of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Its place by order of invocation.
    pub id: OperationId,
    /// Who called.
    pub client: ClientId,
    /// The node the client talked to, where that is known.
    pub node: Option<NodeId>,
    /// What was asked.
    pub op: Op,
    /// Whether it is one of the reads at the end, after the heal, of what is left.
    pub is_final: bool,
    /// How long whoever wanted it had waited for a free client before. Zero where a client was free,
    /// and where clients ask as fast as they can.
    pub waited: Micros,
    /// Before the first byte was sent.
    pub invoked: Stamp,
    /// After the last byte of the answer was read, or when the client gave up; `None` when the
    /// history ends first. Of an operation that ended [`Outcome::Info`] it is no upper bound.
    pub completed: Option<Stamp>,
    /// How it ended. An operation that was still open at the end is `Info("open")`.
    pub outcome: Outcome,
}

impl Operation {
    /// The answer, if the operation certainly happened.
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        }
    }

    /// The end of the operation in real-time order: for [`Outcome::Ok`] and [`Outcome::Fail`] its
    /// completion, else `None`, which is "after everything".
    pub fn ended(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Ok(_) | Outcome::Fail(_) => self.completed.map(|stamp| stamp.seq),
            Outcome::Info(_) => None,
        }
    }
}

/// All operations of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// What the file says of itself.
    pub header: Header,
    /// By order of invocation; `operations[i].id == i`.
    pub operations: Operations,
    /// Whether the trailer was there. A checker must not pass a history that is cut off.
    pub complete: bool,
}

impl History {
    /// The operation of an id of this history.
    ///
    /// # Panics
    ///
    /// If the id is of another, longer history.
    pub fn operation(&self, id: OperationId) -> &Operation {
        &self.operations[id.0 as usize]
    }

    /// How many operations clients asked for. What was there at first counts as none.
    pub fn asked(&self) -> usize {
        let initial = self.operations.iter().take_while(|it| it.client == ClientId::INITIAL);
        self.operations.len() - initial.count()
    }

    /// The beginning of a history whose other events are missing, whatever numbers the places had.
    pub(crate) fn cut_off(self) -> Self {
        let mut operations = self.operations.into_vec();
        let mut stamps: Vec<&mut Stamp> = operations
            .iter_mut()
            .flat_map(|it| [Some(&mut it.invoked), it.completed.as_mut()].into_iter().flatten())
            .collect();
        stamps.sort_unstable_by_key(|stamp| stamp.seq);
        for (stamp, seq) in stamps.into_iter().zip(0..) {
            stamp.seq = seq;
        }
        History { operations: Operations::in_order(operations), complete: false, ..self }
    }

    /// Whether no event is missing before its last one: our recorder numbers them one by one, from
    /// zero. Of a history that is cut off, only such a beginning proves anything.
    pub fn is_beginning(&self) -> bool {
        let seqs = self.operations.iter().flat_map(|operation| {
            [Some(operation.invoked), operation.completed].into_iter().flatten()
        });
        // No two share a number, so the largest says whether one is missing.
        let (count, last) =
            seqs.fold((0, None), |(count, last), stamp| (count + 1, last.max(Some(stamp.seq))));
        last.is_none_or(|last| last + 1 == count)
    }
}

/// The formats that can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// JSON lines, our own: [`jsonl`].
    Jsonl,
    /// The text log of a Jepsen run: [`jepsen_log`].
    JepsenLog,
    /// The events of a Jepsen run, one after the other.
    JepsenEdn,
    /// The same in JSON, in an array or one after the other, as `elle-cli` reads them.
    JepsenJson,
    /// The events of a history of Knossos, in one vector or list.
    Knossos,
    /// The events of a map of strings, as Porcupine's examples have them.
    PorcupineKv,
    /// Reads and writes of transactions, one on each line, as Plume, PolySI and AWDIT have them.
    Plume,
}

impl Format {
    /// Every format.
    pub const ALL: [Format; 7] = [
        Format::Jsonl,
        Format::JepsenLog,
        Format::JepsenEdn,
        Format::JepsenJson,
        Format::Knossos,
        Format::PorcupineKv,
        Format::Plume,
    ];

    /// The kebab-case name.
    pub fn name(self) -> &'static str {
        match self {
            Format::Jsonl => "jsonl",
            Format::JepsenLog => "jepsen-log",
            Format::JepsenEdn => "jepsen-edn",
            Format::JepsenJson => "jepsen-json",
            Format::Knossos => "knossos",
            Format::PorcupineKv => "porcupine-kv",
            Format::Plume => "plume",
        }
    }
}

/// What is to be known of how a file of another tool was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark {
    /// In which order its events were taken, and why.
    Order(String),
    /// Why processes are not the clients.
    Clients(String),
    /// Where the file ends too early.
    CutOff(String),
    /// What registers held at first, and why.
    Initial(String),
    /// Why the file says too little for a pass.
    NoPass(String),
    /// Why the file says too little to prove a violation.
    NoProof(String),
    /// The verdict under one way to read an ambiguous file.
    Reading(String),
    /// What was not checked, and why.
    Unchecked(String),
    /// Some events say no time. The one of line 12 stands at 12 milliseconds.
    NoTimes,
}

/// A file that was read.
#[derive(Clone, Debug)]
pub struct Opened {
    /// Its operations.
    pub recording: Recording,
    /// Its format.
    pub format: Format,
    /// How it was read, where that is not as usual.
    pub remarks: Vec<Remark>,
    /// Where it could have been read in another way.
    pub ambiguities: Vec<Ambiguity>,
}

/// Reads a history in any of the formats, for [`crate::judge::file`].
///
/// # Errors
///
/// [`HistoryError`], as the reader of the format gives it, that the format is not known, or that
/// the file does not fit what was said of it.
pub fn read(input: &mut dyn BufRead, as_said: &Reading) -> Result<Opened, HistoryError> {
    let (choices, mut remarks) = (Choices::new(as_said), Vec::new());
    let (recording, format) = by_format(input, &choices, &mut remarks)?;
    Ok(Opened { recording, format, remarks, ambiguities: choices.into_ambiguities() })
}

/// The operations of [`read`] alone, for callers who know that the file is not ambiguous.
///
/// # Errors
///
/// As [`read`].
pub fn open(
    input: &mut dyn BufRead,
    as_said: &Reading,
) -> Result<(Recording, Format), HistoryError> {
    read(input, as_said).map(|opened| (opened.recording, opened.format))
}

fn by_format(
    input: &mut dyn BufRead,
    choices: &Choices<'_>,
    remarks: &mut Vec<Remark>,
) -> Result<(Recording, Format), HistoryError> {
    let Reading { format, model, initial, .. } = choices.reading;
    if input.fill_buf()?.starts_with(BYTE_ORDER_MARK) {
        input.consume(BYTE_ORDER_MARK.len());
    }
    let sniffed = match format {
        Some(format) => *format,
        None => sniff(input.fill_buf()?)?,
    };
    let as_told = |history: History| {
        let recording = Recording::Operations(history);
        match model {
            Some(said) if *said != recording.model() => Err(HistoryError::Unfit {
                what: format!(
                    "expected a history of a {}, got one of a {}; help: leave out --model",
                    said.name(),
                    recording.model().name()
                ),
            }),
            _ => Ok(recording),
        }
    };
    match sniffed {
        Format::Jsonl if initial.is_some() => Err(HistoryError::Unfit {
            what: "in a jsonl history every key begins without a value; help: leave out --initial"
                .into(),
        }),
        Format::Jsonl => Ok((as_told(jsonl::read(input)?)?, sniffed)),
        Format::Plume => {
            let order = "the file orders only the transactions of each session";
            remarks.extend([Remark::NoTimes, Remark::Order(order.to_string())]);
            Ok((as_told(plume::read(input, initial.as_deref())?)?, sniffed))
        }
        Format::JepsenLog => models::read(input, Notation::Log, choices, remarks),
        Format::JepsenJson => models::read(input, Notation::Json, choices, remarks),
        Format::JepsenEdn | Format::Knossos | Format::PorcupineKv => {
            models::read(input, Notation::Edn, choices, remarks)
        }
    }
}

/// What an editor may write before everything else.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// The beginning of the first line, for people.
fn line(start: &[u8]) -> String {
    let line = first_line(start);
    format!("{:?}", String::from_utf8_lossy(&line[..line.len().min(40)]))
}

/// The format by the first bytes. Of the EDN formats the reader finds out which.
fn sniff(start: &[u8]) -> Result<Format, HistoryError> {
    let text = start.trim_ascii_start();
    let inside = text.get(1..).unwrap_or_default().trim_ascii_start();
    let is_object = |text: &[u8]| {
        text.first() == Some(&b'{')
            && text.get(1..).unwrap_or_default().trim_ascii_start().starts_with(b"\"")
    };
    match text.first() {
        None if start.is_empty() => Err(HistoryError::Empty),
        Some(b'{') if is_object(text) => {
            // The header of ours is one line that names its version first.
            let is_event = [&b"\"process\""[..], b"\"type\""];
            let holds = |name: &&[u8]| text.windows(name.len()).any(|window| window == *name);
            let value = inside.strip_prefix(b"\"history\"").map(<[u8]>::trim_ascii_start);
            let value = value.and_then(|it| it.strip_prefix(b":")).map(<[u8]>::trim_ascii_start);
            match value {
                Some([b'[', ..]) => {
                    let found = format!(
                        "the JSON object {} around the events; help: keep only the array, for example \
                         with jq .history",
                        self::line(start)
                    );
                    Err(HistoryError::UnknownFormat { found })
                }
                Some(_) => Ok(Format::Jsonl),
                None if is_event.iter().any(holds) => Ok(Format::JepsenJson),
                None => {
                    let found = format!(
                        "the JSON object {} without \"process\" and \"type\"; help: \
                         docs/checker.md says which events are supported",
                        self::line(start)
                    );
                    Err(HistoryError::UnknownFormat { found })
                }
            }
        }
        _ if plume::is_start(text) => Ok(Format::Plume),
        Some(b'[') if is_object(inside) => Ok(Format::JepsenJson),
        // A time or a thread in brackets.
        Some(b'[') if jepsen_log::is_line(first_line(text)) => Ok(Format::JepsenLog),
        // A "#" and a space begin the comment of many a format, but nothing in EDN.
        Some(b'#') if text.get(1).is_none_or(u8::is_ascii_whitespace) => {
            Err(HistoryError::UnknownFormat { found: line(text) })
        }
        Some(b'{' | b'[' | b'(' | b';' | b'#') => Ok(Format::JepsenEdn),
        _ if text.starts_with(b"INFO") || jepsen_log::is_line(first_line(text)) => {
            Ok(Format::JepsenLog)
        }
        _ if start.starts_with(b"\x1f\x8b") => Err(HistoryError::UnknownFormat {
            found: "a gzip file; help: unpack it first".to_string(),
        }),
        _ if start.iter().take(64).any(|byte| *byte < b'\t' || *byte > 0xf7) => {
            let found = "binary data; help: convert a history.fressian or test.jepsen of Jepsen to \
                         EDN first";
            Err(HistoryError::UnknownFormat { found: found.to_string() })
        }
        _ if first_line(text).windows(7).any(|it| it == b"jepsen.") => {
            let found = format!(
                "{}; help: from a jepsen.log keep only the lines of jepsen.util, or use the \
                 history.edn or history.txt beside it",
                line(start)
            );
            Err(HistoryError::UnknownFormat { found })
        }
        _ => Err(HistoryError::UnknownFormat { found: line(start) }),
    }
}

#[cfg(test)]
pub(crate) mod tests;
