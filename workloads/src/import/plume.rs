//! The text format of Plume, PolySI and AWDIT: one read or write of a register on each line.
//!
//! ```text
//! w(3,17,0,5)      write key 3, value 17, in session 0 and transaction 5
//! r(3,17,1,6)      a read of that value
//! w(3,18,1,-1)     a write of an aborted transaction
//! ```
//!
//! Every register is initially 0. A session's transactions are ordered by their first lines.
//! Different sessions are unordered, so the history has [`Header::lacks_real_time`].

use std::io::{BufRead, Read as _};

use rustc_hash::FxHashMap;

use crate::history::{
    Header, History, HistoryError, Kind, Micros, Operation, OperationId, Operations, Timestamp,
};
use crate::operation::{ClientId, Key, Op, Outcome, Reason, Reply, Step, StepReply, Value};

/// The transaction ID of all aborted writes.
const ABORTED: i64 = -1;

/// The maximum line length in bytes; ample for four 64-bit numbers.
const LINE_MAX: u64 = 1024;

/// The maximum number of consecutive empty lines, so that endless input is rejected.
const EMPTY_LINES_MAX: u32 = 1000;

/// The number of characters that an error quotes from a malformed line.
const QUOTED_MAX: usize = 32;

const EXPECTED: &str = "r(key,value,session,transaction) or w(key,value,session,transaction)";

/// Returns whether a file that starts with `text` is in this format.
pub(crate) fn is_start(text: &[u8]) -> bool {
    matches!(text, [b'r' | b'w', b'(', ..])
}

struct Line {
    is_write: bool,
    key: i64,
    value: i64,
    session: i64,
    transaction: i64,
}

fn parse(text: &[u8]) -> Option<Line> {
    let [kind @ (b'r' | b'w'), b'(', inside @ .., b')'] = text else { return None };
    let mut fields = inside.split(|byte| *byte == b',');
    let mut number = || integer(fields.next()?.trim_ascii());
    let (key, value, session, transaction) = (number()?, number()?, number()?, number()?);
    let line = Line { is_write: *kind == b'w', key, value, session, transaction };
    fields.next().is_none().then_some(line)
}

/// Parses a decimal number. Going through `str` would take a tenth of the time of a whole check.
fn integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        [b'-', digits @ ..] => (-1, digits),
        [b'+', digits @ ..] | digits => (1, digits),
    };
    if digits.is_empty() {
        return None;
    }

    digits.iter().try_fold(0_i64, |number, digit| {
        let digit = char::from(*digit).to_digit(10)?;
        number.checked_mul(10)?.checked_add(sign * i64::from(digit))
    })
}

/// One transaction, or one aborted write.
struct PlumeTransaction {
    client: ClientId,
    is_aborted: bool,
    /// The first and the last line.
    lines: [u64; 2],
    steps: Vec<Step>,
    results: Vec<StepReply>,
}

/// Reads a history. `initial` replaces 0 as the initial value of all registers.
///
/// # Errors
///
/// A line is malformed, or a transaction occurs in two sessions.
pub(crate) fn read(
    input: &mut dyn BufRead,
    initial: Option<&str>,
) -> Result<History, HistoryError> {
    let initial = Value::number(initial.map_or(Ok(0), |text| {
        let what = format!("--initial: expected a number for a plume history, got \"{text}\"");
        text.parse().map_err(|_| HistoryError::Incompatible { what })
    })?);
    let mut keys: FxHashMap<i64, Key> = FxHashMap::default();
    let mut indices: FxHashMap<i64, usize> = FxHashMap::default();
    let mut transactions: Vec<PlumeTransaction> = Vec::new();
    let (mut text, mut empty_lines) = (Vec::new(), 0);
    for number in 1.. {
        text.clear();
        if (&mut *input).take(LINE_MAX).read_until(b'\n', &mut text)? == 0 {
            break;
        }
        let text = text.trim_ascii();
        empty_lines = if text.is_empty() { empty_lines + 1 } else { 0 };
        if (1..=EMPTY_LINES_MAX).contains(&empty_lines) {
            continue;
        }
        let malformed = |expected: &str| {
            let line = String::from_utf8_lossy(text);
            let quoted: String = line.chars().take(QUOTED_MAX).collect();
            let more = if quoted.len() < line.len() { "..." } else { "" };
            let what = format!("expected {expected}, got \"{quoted}{more}\"");
            HistoryError::at_column(number, 1, what)
        };
        let line = parse(text).ok_or_else(|| malformed(EXPECTED))?;
        let client = u32::try_from(line.session).map(ClientId).ok();
        let client = client.filter(|client| *client != ClientId::INITIAL);
        let client = client.ok_or_else(|| malformed("a session from 0 to 4294967294"))?;
        let is_aborted = line.transaction == ABORTED;
        let index = match line.transaction {
            ..ABORTED => {
                return Err(malformed("a transaction from 0 on, or -1 for an aborted one"));
            }
            // No level constrains the reads of an aborted transaction.
            ABORTED if !line.is_write => continue,
            ABORTED => transactions.len(),
            transaction => *indices.entry(transaction).or_insert(transactions.len()),
        };
        if index == transactions.len() {
            let (lines, steps, results) = ([number; 2], Vec::new(), Vec::new());
            transactions.push(PlumeTransaction { client, is_aborted, lines, steps, results });
        }
        let transaction = &mut transactions[index];
        if transaction.client != client {
            let (session, first) = (transaction.client.0, transaction.lines[0]);
            return Err(malformed(&format!(
                "session {session}, which this transaction has in line {first}"
            )));
        }
        let key = keys.entry(line.key).or_insert_with(|| Key::new(line.key.to_string())).clone();
        let value = Value::number(line.value);
        let (step, result) = match line.is_write {
            true => (Step::Write(key, value), StepReply::Done),
            false => (Step::Read(key), StepReply::Read(Some(value))),
        };
        transaction.lines[1] = number;
        transaction.steps.push(step);
        transaction.results.push(result);
    }
    if transactions.is_empty() {
        return Err(HistoryError::NoEvent);
    }
    let opening = opening(&transactions, initial);
    let operations = opening.into_iter().chain(transactions).zip(0..).map(operation).collect();
    let header = Header { lacks_real_time: true, ..Header::new(Kind::RwRegister, 0) };
    Ok(History { header, operations: Operations::in_order(operations), complete: true })
}

/// Builds the transaction that writes the initial value to each register that was read with it.
/// Skips registers that the file initializes itself, in a transaction that starts a session and
/// writes only this value.
fn opening(transactions: &[PlumeTransaction], initial: Value) -> Option<PlumeTransaction> {
    let mut is_needed: FxHashMap<&Key, bool> = FxHashMap::default();
    let mut firsts: FxHashMap<ClientId, u64> = FxHashMap::default();
    for transaction in transactions.iter().filter(|transaction| !transaction.is_aborted) {
        let first = *firsts.entry(transaction.client).or_insert(transaction.lines[0]);
        let is_opening = |step: &Step| matches!(step, Step::Write(_, value) if *value == initial);
        if first == transaction.lines[0] && transaction.steps.iter().all(is_opening) {
            is_needed.extend(transaction.steps.iter().map(|step| (step.key(), false)));
        }
        for (step, result) in transaction.steps.iter().zip(&transaction.results) {
            if *result == StepReply::Read(Some(initial)) {
                is_needed.entry(step.key()).or_insert(true);
            }
        }
    }
    let mut keys: Vec<&Key> =
        is_needed.into_iter().filter_map(|(key, is)| is.then_some(key)).collect();
    keys.sort_unstable();
    let steps: Vec<Step> = keys.into_iter().map(|key| Step::Write(key.clone(), initial)).collect();
    let (client, results) = (ClientId::INITIAL, vec![StepReply::Done; steps.len()]);
    (!steps.is_empty()).then_some(PlumeTransaction {
        client,
        is_aborted: false,
        lines: [0; 2],
        steps,
        results,
    })
}

fn operation((transactions, id): (PlumeTransaction, u32)) -> Operation {
    let PlumeTransaction { client, is_aborted, lines, steps, results } = transactions;
    let stamp = |end: usize| Timestamp {
        seq: 2 * u64::from(id) + end as u64,
        at: Micros(1000 * lines[end]),
    };
    Operation {
        id: OperationId(id),
        client,
        node: None,
        op: Op::transaction(steps),
        is_final: false,
        via: None,
        waited: Micros(0),
        invoked: stamp(0),
        completed: Some(stamp(1)),
        outcome: match is_aborted {
            true => Outcome::Fail(Reason::new("aborted")),
            false => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
        },
    }
}
