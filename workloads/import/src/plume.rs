//! The text format that Plume, PolySI and AWDIT use, with one register read or write per line.
//!
//! ```text
//! w(3,17,0,5)      write key 3, value 17, in session 0 and transaction 5
//! r(3,17,1,6)      a read of that value
//! w(3,18,1,-1)     a write in an aborted transaction
//! ```
//!
//! Every register is initially 0. A session's transactions are ordered by their first lines.
//! Different sessions are unordered, so the history has [`Header::lacks_real_time`].

use std::io::{BufRead, Read as _};

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{
    ClientId, Key, Op, Outcome, Reason, Reply, Step, StepReply, Value,
};
use splitbrain_history::{
    Header, History, HistoryError, Kind, Micros, Operation, OperationId, Operations, Origin,
    Timestamp,
};

/// The transaction ID that all aborted writes share.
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
    let line = Line {
        is_write: *kind == b'w',
        key: number()?,
        value: number()?,
        session: number()?,
        transaction: number()?,
    };
    fields.next().is_none().then_some(line)
}

/// Parses a decimal number. We do this by hand, because going through `str` would account for a
/// tenth of the total check time.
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
    first_line: u64,
    last_line: u64,
    steps: Vec<Step>,
    results: Vec<StepReply>,
}

/// Reads a history. `initial` overrides the registers' initial value, which is 0 by default.
///
/// # Errors
///
/// Fails if a line is malformed, or a transaction occurs in two sessions.
pub(crate) fn read(
    input: &mut dyn BufRead,
    initial: Option<&str>,
) -> Result<History, HistoryError> {
    let initial = initial_value(initial)?;
    let transactions = read_transactions(input)?;
    if transactions.is_empty() {
        return Err(HistoryError::NoEvent);
    }

    let all = opening(&transactions, initial).into_iter().chain(transactions);
    let operations = all.zip(0..).map(|(transaction, id)| operation(transaction, id)).collect();
    let header = Header { lacks_real_time: true, ..Header::new(Kind::RwRegister, 0) };
    Ok(History { header, operations: Operations::in_order(operations), complete: true })
}

/// Parses the `--initial` argument.
fn initial_value(text: Option<&str>) -> Result<Value, HistoryError> {
    let Some(text) = text else { return Ok(Value::number(0)) };
    text.parse().map(Value::number).map_err(|_| {
        let what = format!("--initial: expected a number for a plume history, got \"{text}\"");
        HistoryError::incompatible(what)
    })
}

/// Reads all lines. Returns the transactions in the order of their first lines.
fn read_transactions(input: &mut dyn BufRead) -> Result<Vec<PlumeTransaction>, HistoryError> {
    let mut collector = TransactionCollector::default();
    let mut buffer = Vec::new();
    let mut empty_lines = 0;
    for number in 1.. {
        buffer.clear();
        if (&mut *input).take(LINE_MAX).read_until(b'\n', &mut buffer)? == 0 {
            break;
        }

        // Beyond the limit, an empty line is parsed like any other, and rejected.
        let text = buffer.trim_ascii();
        empty_lines = if text.is_empty() { empty_lines + 1 } else { 0 };
        if (1..=EMPTY_LINES_MAX).contains(&empty_lines) {
            continue;
        }

        let line = parse(text).ok_or_else(|| malformed(number, text, EXPECTED))?;
        collector
            .add(&line, number)
            .map_err(|expected| malformed(number, text, &expected.to_string()))?;
    }
    Ok(collector.transactions)
}

/// Returns the error for the line with this number and text.
fn malformed(number: u64, text: &[u8], expected: &str) -> HistoryError {
    let line = String::from_utf8_lossy(text);
    let quoted: String = line.chars().take(QUOTED_MAX).collect();
    let more = if quoted.len() < line.len() { "..." } else { "" };
    let what = format!("expected {expected}, got \"{quoted}{more}\"");
    HistoryError::at_column(number, 1, what)
}

/// What a well-formed line must also have.
#[derive(Debug, thiserror::Error)]
enum Expected {
    #[error("a session from 0 to 4294967294")]
    Session,
    #[error("session {session}, which this transaction has in line {first_line}")]
    SameSession { session: u32, first_line: u64 },
    #[error("a non-negative transaction number, or -1 for an aborted one")]
    Transaction,
}

/// Groups lines into transactions.
#[derive(Default)]
struct TransactionCollector {
    transactions: Vec<PlumeTransaction>,
    /// The index in `transactions` for each transaction ID.
    indices: FxHashMap<i64, usize>,
    /// The interned keys.
    keys: FxHashMap<i64, Key>,
}

impl TransactionCollector {
    /// Adds the line with this number to its transaction. The error says what was expected.
    fn add(&mut self, line: &Line, number: u64) -> Result<(), Expected> {
        let client = match u32::try_from(line.session).map(ClientId) {
            Ok(client) if client != ClientId::INITIAL => client,
            _ => return Err(Expected::Session),
        };
        // `None` means a read in an aborted transaction, which we ignore.
        let Some(index) = self.find_or_begin(line, client, number)? else { return Ok(()) };

        let transaction = &mut self.transactions[index];
        if transaction.client != client {
            let session = transaction.client.0;
            let first = transaction.first_line;
            return Err(Expected::SameSession { session, first_line: first });
        }

        let key = self.keys.entry(line.key).or_insert_with(|| Key::new(line.key.to_string()));
        let value = Value::number(line.value);
        if line.is_write {
            transaction.steps.push(Step::Write(key.clone(), value));
            transaction.results.push(StepReply::Done);
        } else {
            transaction.steps.push(Step::Read(key.clone()));
            transaction.results.push(StepReply::Read(Some(value)));
        }
        transaction.last_line = number;
        Ok(())
    }

    /// Returns the index in `transactions` for `line`'s transaction, adding the transaction if it's
    /// new. `number` is the line number. Returns `None` if the line should be ignored. If the
    /// transaction ID is invalid, the error says what we expected.
    fn find_or_begin(
        &mut self,
        line: &Line,
        client: ClientId,
        number: u64,
    ) -> Result<Option<usize>, Expected> {
        let new_index = self.transactions.len();
        let index = match line.transaction {
            id if id < ABORTED => {
                return Err(Expected::Transaction);
            }
            // No isolation level constrains an aborted transaction's reads.
            ABORTED if !line.is_write => return Ok(None),
            // All aborted transactions have the same ID, so we make each aborted write its own
            // transaction.
            ABORTED => new_index,
            id => *self.indices.entry(id).or_insert(new_index),
        };

        if index == new_index {
            self.transactions.push(PlumeTransaction {
                client,
                is_aborted: line.transaction == ABORTED,
                first_line: number,
                last_line: number,
                steps: Vec::new(),
                results: Vec::new(),
            });
        }
        Ok(Some(index))
    }
}

/// Builds the transaction that writes the initial value to each register that was read with it.
/// Returns `None` if there is no such register.
fn opening(transactions: &[PlumeTransaction], initial: Value) -> Option<PlumeTransaction> {
    let keys = keys_to_initialize(transactions, initial);
    if keys.is_empty() {
        return None;
    }

    let steps: Vec<Step> = keys.into_iter().map(|key| Step::Write(key.clone(), initial)).collect();
    Some(PlumeTransaction {
        client: ClientId::INITIAL,
        is_aborted: false,
        first_line: 0,
        last_line: 0,
        results: vec![StepReply::Done; steps.len()],
        steps,
    })
}

/// Returns the registers that were read with the initial value, sorted. Skips registers that the
/// file initializes itself, in a transaction that starts a session and writes only this value.
fn keys_to_initialize(transactions: &[PlumeTransaction], initial: Value) -> Vec<&Key> {
    let writes_initial = |step: &Step| matches!(step, Step::Write(_, value) if *value == initial);
    let mut sessions: FxHashSet<ClientId> = FxHashSet::default();
    let mut initialized: FxHashSet<&Key> = FxHashSet::default();
    let mut read: FxHashSet<&Key> = FxHashSet::default();

    for transaction in transactions.iter().filter(|transaction| !transaction.is_aborted) {
        let starts_session = sessions.insert(transaction.client);
        if starts_session && transaction.steps.iter().all(writes_initial) {
            initialized.extend(transaction.steps.iter().map(Step::key));
        }
        for (step, result) in transaction.steps.iter().zip(&transaction.results) {
            if *result == StepReply::Read(Some(initial)) {
                read.insert(step.key());
            }
        }
    }

    let mut keys: Vec<&Key> = read.difference(&initialized).copied().collect();
    keys.sort_unstable();
    keys
}

/// Converts a transaction. We use its line numbers as its times, in milliseconds.
fn operation(transaction: PlumeTransaction, id: u32) -> Operation {
    let PlumeTransaction { client, is_aborted, first_line, last_line, steps, results } =
        transaction;
    let seq = 2 * u64::from(id);
    let outcome = if is_aborted {
        Outcome::Fail(Reason::new("aborted"))
    } else {
        Outcome::Ok(Reply::Transacted { succeeded: true, results })
    };

    Operation {
        id: OperationId(id),
        client,
        node: None,
        op: Op::transaction(steps),
        origin: Origin::LOAD,
        via: None,

        invoked: Timestamp { seq, at: Micros(1000 * first_line) },
        completed: Some(Timestamp { seq: seq + 1, at: Micros(1000 * last_line) }),
        outcome,
    }
}
