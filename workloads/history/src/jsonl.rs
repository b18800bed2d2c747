//! Reads and writes the JSON-lines format described in [`crate`].
//!
//! [`Writer`] writes whole lines, so a crash tears at most the last one. [`read`] accepts arbitrary
//! bytes: it reports errors with their line number, and returns a truncated file as an incomplete
//! history.
//!
//! For example, if the harness is killed halfway through writing client 3's completion, the file
//! ends in a torn line and has no trailer. We drop that line, leave client 3's operation open, and
//! mark the history as incomplete.

use std::io::{self, BufRead, Read, Write};

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use serde_json::error::Category;

use super::error::HistoryError;
use super::{
    FORMAT_VERSION, Header, History, Micros, Operation, OperationId, Operations, Origin, SEQ_MAX,
    Timestamp,
};
use crate::operation::{ClientId, NodeId, Op, Outcome, Reason, Reply};

/// The maximum length of one event in bytes, in any format. This bounds memory use for damaged
/// files. A set of a million UUIDs needs 39 MB.
pub const LINE_MAX: usize = 64 << 20;

/// Writes a history, event by event.
pub struct Writer<W: Write> {
    inner: W,
    /// A reused buffer for the current line.
    line: Vec<u8>,
    events: u64,
}

impl<W: Write> Writer<W> {
    /// Starts a history by writing its header.
    pub fn new(inner: W, header: Header) -> io::Result<Self> {
        let mut writer = Writer { inner, line: Vec::with_capacity(256), events: 0 };
        writer.put(&header)?;
        Ok(writer)
    }

    /// Records an invocation.
    pub fn invoke(
        &mut self,
        stamp: Timestamp,
        client: ClientId,
        node: Option<NodeId>,
        origin: Origin,
        op: &Op,
    ) -> io::Result<()> {
        self.events += 1;
        let Timestamp { seq, at: us } = stamp;
        self.put(&InvokeLine {
            seq,
            us,
            client,
            node,
            is_final: origin == Origin::Final,
            rewrite: origin == Origin::Rewrite,
            backup: origin == Origin::Backup,
            probe: origin == Origin::Probe,
            waited: origin.waited(),
            invoke: op,
        })
    }

    /// Records that a client's open operation completed.
    pub fn complete(
        &mut self,
        stamp: Timestamp,
        client: ClientId,
        outcome: &Outcome,
    ) -> io::Result<()> {
        self.complete_at(stamp, client, None, None, outcome)
    }

    /// Records a completion. If given, `node` overrides the invocation's node. See [`Operation`]
    /// for `via`.
    pub fn complete_at(
        &mut self,
        stamp: Timestamp,
        client: ClientId,
        node: Option<NodeId>,
        via: Option<NodeId>,
        outcome: &Outcome,
    ) -> io::Result<()> {
        self.events += 1;
        self.put(&CompleteLine { seq: stamp.seq, us: stamp.at, client, node, via, outcome })
    }

    /// Flushes the inner writer.
    pub fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }

    /// Writes the trailer, flushes, and returns the inner writer.
    pub fn finish(mut self) -> io::Result<W> {
        let end = TrailerLine { end: Trailer { events: self.events } };
        self.put(&end)?;
        self.inner.flush()?;
        Ok(self.inner)
    }

    fn put(&mut self, line: &impl Serialize) -> io::Result<()> {
        self.line.clear();
        serde_json::to_writer(&mut self.line, line)?;
        self.line.push(b'\n');
        self.inner.write_all(&self.line)
    }
}

/// Writes a whole history with its existing sequence numbers. Open operations stay open.
pub fn write<W: Write>(history: &History, inner: W) -> io::Result<W> {
    resume(history, inner)?.finish()
}

/// Like [`write()`], but returns the writer, so that further operations can follow.
pub fn resume<W: Write>(history: &History, inner: W) -> io::Result<Writer<W>> {
    // Each event with its operation, and whether it is the completion.
    let mut events = Vec::with_capacity(2 * history.operations.len());
    for operation in &history.operations {
        events.push((operation.invoked, operation, false));
        if let Some(completed) = operation.completed {
            events.push((completed, operation, true));
        }
    }
    events.sort_by_key(|(stamp, _, _)| stamp.seq);

    let mut writer = Writer::new(inner, history.header.clone())?;
    for (stamp, operation, is_completion) in events {
        let client = operation.client;
        if is_completion {
            // A completion only names its node after a redirect (`via`). Otherwise, the
            // invocation's node applies.
            let node = operation.via.and(operation.node);
            writer.complete_at(stamp, client, node, operation.via, &operation.outcome)?;
        } else {
            writer.invoke(
                stamp,
                client,
                operation.first_node(),
                operation.origin,
                &operation.op,
            )?;
        }
    }
    Ok(writer)
}

/// Reads a history. If the trailer is missing or the last line is torn, the history has `complete:
/// false`, and its open operations are `Info("open")`. Probes are left out.
///
/// # Errors
///
/// Fails if the file is empty, malformed or inconsistent, or has a different format version.
pub fn read(mut input: impl BufRead) -> Result<History, HistoryError> {
    let mut reader = Reader::begin(&mut input)?;
    reader.read_on(input)?;
    Ok(reader.end())
}

/// Returns the JSON Schema of the lines that follow the [`Header`].
pub fn line_schema() -> schemars::Schema {
    schemars::schema_for!(AnyLine)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Line {
    /// There's no more input.
    None,
    /// A line that ends with a line feed.
    Whole,
    /// The input ended before a line feed.
    Torn,
}

/// Reads one line without its line feed into `bytes`.
fn read_line(
    input: &mut impl BufRead,
    bytes: &mut Vec<u8>,
    number: u64,
) -> Result<Line, HistoryError> {
    bytes.clear();
    let limit = LINE_MAX as u64 + 1;
    let count = input.by_ref().take(limit).read_until(b'\n', bytes)?;

    match bytes.last() {
        None => Ok(Line::None),
        Some(b'\n') => {
            bytes.pop();
            Ok(Line::Whole)
        }
        Some(_) if count as u64 == limit => Err(HistoryError::at_column(
            number,
            LINE_MAX + 1,
            format!("the line is longer than {LINE_MAX} bytes"),
        )),
        Some(_) => Ok(Line::Torn),
    }
}

fn parse<'a, T: Deserialize<'a>>(bytes: &'a [u8], number: u64) -> Result<T, HistoryError> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        HistoryError::at_column(number, error.valid_up_to() + 1, "expected UTF-8".to_string())
    })?;
    serde_json::from_str(text).map_err(|error| {
        // Drop serde_json's own position from the message: it is always line 1.
        let message = error.to_string();
        let what = match error.classify() {
            Category::Eof => "the line ends in the middle of an event".to_string(),
            Category::Syntax => "this line is not JSON".to_string(),
            Category::Data | Category::Io => {
                let what = message.split(" at line ").next().unwrap_or_default();
                what.replace("unknown variant", "unknown name")
            }
        };
        HistoryError::at_column(number, error.column().max(1), what)
    })
}

/// An inconsistency in a well-formed event, and the field that the error should point to.
struct EventError {
    field: &'static str,
    what: String,
    help: Option<&'static str>,
}

impl EventError {
    fn at(self, line: u64, bytes: &[u8]) -> HistoryError {
        let name = format!("\"{}\":", self.field);
        let column = bytes.windows(name.len()).position(|window| window == name.as_bytes());
        // Report a missing field at the start of the line.
        let column = column.unwrap_or(0) as u64 + 1;
        HistoryError::Malformed { line, column, what: self.what, help: self.help }
    }
}

fn event_error<T>(field: &'static str, what: String) -> Result<T, EventError> {
    Err(EventError { field, what, help: None })
}

/// Reads a history in parts, so that a growing file is parsed only once.
#[derive(Clone)]
pub struct Reader {
    header: Header,
    operations: Vec<Operation>,
    complete: bool,
    clients: FxHashMap<ClientId, ClientState>,
    line: u64,
    position: u64,
    events: u64,
    probe_events: u64,
    last_seq: Option<u64>,
    /// The trailer's line number, once we've read it.
    trailer: Option<u64>,
}

#[derive(Clone)]
enum ClientState {
    Idle,
    /// The client has an open operation, invoked on this line.
    Open(OperationId, u64),
    /// The client has an open probe, invoked on this line.
    Probing(u64),
    /// The client was retired by an `info` completion on this line.
    Retired(u64),
}

impl Reader {
    /// Reads the header.
    ///
    /// # Errors
    ///
    /// Fails if the header is missing or malformed, or has a different format version.
    pub fn begin(mut input: impl BufRead) -> Result<Self, HistoryError> {
        let mut bytes = Vec::new();
        let line = read_line(&mut input, &mut bytes, 1)?;
        if line == Line::None {
            return Err(HistoryError::Empty);
        }

        // We check the version first, because other versions may have different fields.
        let version: VersionLine = match parse(&bytes, 1) {
            Ok(version) => version,
            Err(_) if line == Line::Torn => return Err(HistoryError::HeaderCutOff),
            Err(error) => return Err(error),
        };
        if version.history != u64::from(FORMAT_VERSION) {
            return Err(HistoryError::Version { found: version.history });
        }

        let header: Header = parse(&bytes, 1)?;
        Ok(Reader {
            header,
            operations: Vec::new(),
            complete: false,
            clients: FxHashMap::default(),
            line: 1,
            position: bytes.len() as u64 + 1,
            events: 0,
            probe_events: 0,
            last_seq: None,
            trailer: None,
        })
    }

    /// Reads the lines in `input`, which must start at [`Reader::position`]. A torn last line is left
    /// for the next call.
    ///
    /// # Errors
    ///
    /// Fails if a line is malformed or inconsistent.
    pub fn read_on(&mut self, mut input: impl BufRead) -> Result<(), HistoryError> {
        let mut bytes = Vec::new();
        loop {
            let number = self.line + 1;
            let line = read_line(&mut input, &mut bytes, number)?;
            if line == Line::None {
                return Ok(());
            }

            let is_blank = bytes.trim_ascii().is_empty();
            let event = match (!is_blank).then(|| parse::<AnyLine>(&bytes, number)).transpose() {
                // The writer writes whole lines, so a last line without a line feed is truncated.
                Err(_) if line == Line::Torn => return Ok(()),
                event => event?,
            };

            self.line = number;
            self.position += bytes.len() as u64 + 1;
            if let Some(event) = event {
                self.add_line(event).map_err(|error| error.at(number, &bytes))?;
            }
            // The file may have grown by now, and its next byte is this line's line feed.
            if line == Line::Torn {
                return Ok(());
            }
        }
    }

    /// Returns the offset of the next line in the file, in bytes.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Adds any line that follows the header.
    fn add_line(&mut self, line: AnyLine) -> Result<(), EventError> {
        if let Some(trailer) = self.trailer {
            let what = format!("expected nothing after the trailer of line {trailer}");
            return event_error("seq", what);
        }

        match &line.end {
            Some(_) if line.has_event_fields() => {
                event_error("end", "expected a trailer with the field \"end\" only".to_string())
            }
            Some(trailer) => self.add_trailer(trailer),
            None => self.add_event(line),
        }
    }

    /// Marks the history as complete, if the trailer's event count is right.
    fn add_trailer(&mut self, trailer: &Trailer) -> Result<(), EventError> {
        if trailer.events != self.events {
            let what = format!(
                "the trailer counts {} events, but there are {}: lines are missing or \
                 duplicated, so the history cannot be checked",
                trailer.events, self.events
            );
            return event_error("end", what);
        }

        self.trailer = Some(self.line);
        self.complete = true;
        Ok(())
    }

    /// Adds an invocation or a completion.
    fn add_event(&mut self, line: AnyLine) -> Result<(), EventError> {
        let AnyLine { seq: Some(seq), us: Some(at), client: Some(client), node, via, .. } = line
        else {
            return event_error("", "expected \"seq\", \"us\" and \"client\"".to_string());
        };
        self.count_event(seq)?;

        let stamp = Timestamp { seq, at };
        let origin = line.origin();
        let outcome = match (line.invoke, line.ok, line.fail, line.info) {
            (Some(op), None, None, None) => return self.invoke(stamp, client, node, origin, op),
            (None, Some(reply), None, None) => Outcome::Ok(reply),
            (None, None, Some(why), None) => Outcome::Fail(why),
            (None, None, None, Some(why)) => Outcome::Info(why),
            _ => {
                let what = "expected exactly one of \"invoke\", \"ok\", \"fail\" and \"info\"";
                return event_error("", what.to_string());
            }
        };
        self.complete(stamp, client, node, via, outcome)
    }

    /// Counts an event, if its sequence number is in range and greater than the previous one.
    fn count_event(&mut self, seq: u64) -> Result<(), EventError> {
        if let Some(last) = self.last_seq.filter(|last| *last >= seq) {
            let what =
                format!("expected a \"seq\" greater than {last} (the previous event's), got {seq}");
            return event_error("seq", what);
        }
        if seq > SEQ_MAX {
            let what = format!("expected a \"seq\" of at most {SEQ_MAX}, got {seq}");
            return event_error("seq", what);
        }

        self.last_seq = Some(seq);
        self.events += 1;
        Ok(())
    }

    /// Fails if a client may not invoke an operation now.
    fn expect_idle(&self, client: ClientId) -> Result<(), EventError> {
        match self.clients.get(&client) {
            None | Some(ClientState::Idle) => Ok(()),
            Some(ClientState::Open(_, line) | ClientState::Probing(line)) => {
                let what = format!(
                    "client {client} invokes an operation, but its operation from line {line} is \
                     still open"
                );
                event_error("client", what)
            }
            Some(ClientState::Retired(line)) => {
                let what = format!(
                    "client {client} continues, but its operation from line {line} ended with \
                     \"info\" and may still be running"
                );
                let help = Some("continue with a new client number");
                Err(EventError { field: "client", what, help })
            }
        }
    }

    /// Adds a newly invoked operation, and leaves it open. For a *probe* (an operation that the
    /// harness uses to examine the store), we only count the event, and leave it out of the
    /// history.
    fn invoke(
        &mut self,
        invoked: Timestamp,
        client: ClientId,
        node: Option<NodeId>,
        origin: Origin,
        op: Op,
    ) -> Result<(), EventError> {
        self.expect_idle(client)?;

        if origin == Origin::Probe {
            self.clients.insert(client, ClientState::Probing(self.line));
            self.probe_events += 1;
            return Ok(());
        }

        // The header records how many sequence number gaps are due to probes. A probe event only
        // leaves a gap once a kept event follows it, so this is where we update the header.
        self.header.probe_events = self.probe_events;

        let Ok(number) = u32::try_from(self.operations.len()) else {
            return event_error("invoke", format!("more than {} operations", u32::MAX));
        };
        let id = OperationId(number);
        self.clients.insert(client, ClientState::Open(id, self.line));
        self.operations.push(Operation {
            id,
            client,
            node,
            via: None,
            op,
            origin,
            invoked,
            completed: None,
            // The outcome stays unknown unless a completion follows.
            outcome: Outcome::Info(Reason::new("open")),
        });
        Ok(())
    }

    /// Completes a client's open operation. `node` is the node that responded, and `via` is the
    /// node that redirected the client there, if any. As in `invoke`, a probe's event is only
    /// counted.
    fn complete(
        &mut self,
        stamp: Timestamp,
        client: ClientId,
        node: Option<NodeId>,
        via: Option<NodeId>,
        outcome: Outcome,
    ) -> Result<(), EventError> {
        if let Some(ClientState::Probing(_)) = self.clients.get(&client) {
            self.clients.insert(client, ClientState::Idle);
            self.probe_events += 1;
            return Ok(());
        }

        // As in `invoke`, earlier probe events only become gaps now that a kept event follows them.
        self.header.probe_events = self.probe_events;

        let Some(ClientState::Open(id, _)) = self.clients.get(&client) else {
            let what = format!("client {client} completes an operation that it never invoked");
            let help = Some("a line before this one may be missing");
            return Err(EventError { field: "client", what, help });
        };
        let operation = &mut self.operations[id.0 as usize];
        if let Outcome::Ok(reply) = &outcome
            && !operation.op.is_answered_by(reply)
        {
            let what = format!("this response does not match the operation \"{}\"", operation.op);
            return event_error("ok", what);
        }

        // An operation with an unknown outcome may still be running, so its client must not start
        // another.
        let after = match outcome {
            Outcome::Info(_) => ClientState::Retired(self.line),
            Outcome::Ok(_) | Outcome::Fail(_) => ClientState::Idle,
        };
        self.clients.insert(client, after);

        operation.completed = Some(stamp);
        operation.node = node.or(operation.node);
        operation.via = via;
        operation.outcome = outcome;
        Ok(())
    }

    /// Returns the history that was read so far.
    pub fn end(self) -> History {
        let Reader { header, operations, complete, .. } = self;
        History { header, operations: Operations::in_order(operations), complete }
    }
}

#[derive(Serialize)]
struct InvokeLine<'a> {
    seq: u64,
    us: Micros,
    client: ClientId,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeId>,
    #[serde(rename = "final", skip_serializing_if = "std::ops::Not::not")]
    is_final: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    rewrite: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    backup: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    probe: bool,
    #[serde(skip_serializing_if = "is_zero")]
    waited: Micros,
    invoke: &'a Op,
}

fn is_zero(time: &Micros) -> bool {
    *time == Micros(0)
}

#[derive(Serialize)]
struct CompleteLine<'a> {
    seq: u64,
    us: Micros,
    client: ClientId,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    via: Option<NodeId>,
    /// Flattens to the field `ok`, `fail` or `info`.
    #[serde(flatten)]
    outcome: &'a Outcome,
}

#[derive(Serialize)]
struct TrailerLine {
    end: Trailer,
}

#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
struct Trailer {
    events: u64,
}

/// The header fields that all format versions share.
#[derive(Deserialize)]
struct VersionLine {
    history: u64,
}

/// Any line after the header: an invocation, a completion or the trailer.
#[derive(Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
struct AnyLine {
    seq: Option<u64>,
    us: Option<Micros>,
    client: Option<ClientId>,
    node: Option<NodeId>,
    via: Option<NodeId>,
    #[serde(rename = "final", default)]
    is_final: bool,
    #[serde(default)]
    rewrite: bool,
    #[serde(default)]
    backup: bool,
    #[serde(default)]
    probe: bool,
    #[serde(default)]
    waited: Micros,
    invoke: Option<Op>,
    ok: Option<Reply>,
    fail: Option<Reason>,
    info: Option<Reason>,
    end: Option<Trailer>,
}

impl AnyLine {
    /// Returns whether the line has any of the main invocation or completion fields.
    fn has_event_fields(&self) -> bool {
        let has_position = self.seq.is_some() || self.us.is_some() || self.client.is_some();
        let has_outcome = self.ok.is_some() || self.fail.is_some() || self.info.is_some();
        has_position || self.invoke.is_some() || has_outcome
    }

    fn origin(&self) -> Origin {
        if self.probe {
            Origin::Probe
        } else if self.is_final {
            Origin::Final
        } else if self.rewrite {
            Origin::Rewrite
        } else if self.backup {
            Origin::Backup
        } else {
            Origin::Load(self.waited)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"{"history":1,"workload":"register","nodes":3}
{"seq":0,"us":10,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":1}}}
{"seq":1,"us":20,"client":2,"node":"n2","invoke":{"read":{"key":"r1"}}}

{"seq":2,"us":30,"client":1,"ok":"written"}
{"seq":3,"us":40,"client":2,"ok":{"read":1}}
{"end":{"events":4}}
"#;

    #[test]
    fn a_file_that_grows_byte_by_byte_reads_like_each_of_its_prefixes() {
        let bytes = TEXT.as_bytes();
        let mut reader = Reader::begin(bytes).unwrap();

        for length in reader.position() as usize..=bytes.len() {
            let rest = bytes.get(reader.position() as usize..length).unwrap_or_default();
            reader.read_on(rest).unwrap();
            assert_eq!(reader.clone().end(), read(&bytes[..length]).unwrap());
        }
        assert!(reader.end().complete);
    }
}
