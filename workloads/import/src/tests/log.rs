//! Compares the log checker with a naive check that looks at all pairs of operations. The histories
//! come from a simulated broker with at most one bug. For example, bug 1 gives two messages the
//! same offset, and both checks must agree on whether the history shows that.

use anyhow::bail;
use consistency_checker::check::ModelHistory;
use consistency_checker::types::log::*;
use rand::RngExt;
use splitbrain_history::operation::Value;
use splitbrain_history::seed::Stream;
use splitbrain_history::testing;
use splitbrain_history::verdict::Verdict;

use super::jepsen;
use crate::{ModelName, ParsedHistory};

/// The broker's bugs are numbered from 1, and are below this number. 0 means no bug.
const BUGS: u32 = 9;

/// A broker with two logs, and its clients' events.
struct Broker {
    logs: [Vec<(u64, u32)>; 2],
    /// The bug that happens once, if any.
    bug: u32,
    sent: u32,
    events: String,
}

/// An open transaction: its outcome, its steps, and its results once it has executed.
type OpenTransaction = (&'static str, Vec<String>, Option<Vec<String>>);

/// A client with one consumer.
#[derive(Clone, Default)]
struct Client {
    process: usize,
    /// The next message's index in each assigned log.
    positions: [Option<usize>; 2],
    open: Option<OpenTransaction>,
}

impl Broker {
    /// Returns whether `bug` triggers now. It triggers at most once.
    fn has(&mut self, bug: u32, stream: &mut Stream) -> bool {
        let happens = self.bug == bug && stream.random_range(0..2) == 0;
        self.bug = if happens { 0 } else { self.bug };
        happens
    }

    fn event(&mut self, client: &Client, kind: &str, function: &str, steps: &[String]) {
        let steps = steps.join(" ");
        self.events += &format!("{} :{kind} :{function} [{steps}]\n", client.process);
    }

    /// Stores a message and returns its offset.
    fn store(&mut self, log: usize, value: u32, stream: &mut Stream) -> u64 {
        let last = self.logs[log].last().map_or(0, |(offset, _)| *offset);
        let mut offset = last + stream.random_range(1..3);
        if self.has(1, stream) && last > 0 {
            offset = last;
        }
        if self.has(2, stream)
            && last > 1
            && !self.logs[log].iter().any(|entry| entry.0 == last - 1)
        {
            offset = last - 1;
        }
        self.logs[log].push((offset, value));
        if self.has(3, stream) {
            self.logs[log].push((offset + 1, value));
        }
        self.logs[log].sort_unstable();
        offset
    }

    fn send(&mut self, step: &str, stream: &mut Stream) -> String {
        let numbers: Vec<u32> =
            step.split([' ', ']']).filter_map(|token| token.parse().ok()).collect();
        let offset = self.store(numbers[0] as usize, numbers[1], stream);
        match stream.random_range(0..8) {
            0 => step.to_string(),
            _ => format!("[:send {} [{offset} {}]]", numbers[0], numbers[1]),
        }
    }

    fn poll(&mut self, client: &mut Client, stream: &mut Stream) -> String {
        let mut logs = String::new();
        for (log, position) in client.positions.iter_mut().enumerate() {
            let Some(position) = position else { continue };
            if self.has(4, stream) {
                *position += 1;
            }
            if self.has(5, stream) {
                *position = position.saturating_sub(1);
            }
            let mut messages = String::new();
            for _ in 0..stream.random_range(0..3) {
                if let Some((offset, value)) = self.logs[log].get(*position) {
                    messages += &format!("[{offset} {value}]");
                    *position += 1;
                }
            }
            logs += &format!("{log} [{messages}] ");
        }
        format!("[:poll {{{logs}}}]")
    }

    fn step(&mut self, client: &mut Client, stream: &mut Stream) {
        match client.open.take() {
            None if stream.random_range(0..10) == 0 => {
                let log = stream.random_range(0..2_usize);
                let from = stream.random_range(0..=self.logs[log].len());
                let kept = client.positions[log];
                client.positions = [None, None];
                client.positions[log] = kept.or(Some(from));
                self.event(client, "invoke", "assign", &[log.to_string()]);
                self.event(client, "ok", "assign", &[log.to_string()]);
            }
            None => {
                let mut steps = Vec::new();
                for _ in 0..[1, 1, 2][stream.random_range(0..3)] {
                    steps.push(match stream.random_range(0..2) {
                        0 => "[:poll]".to_string(),
                        _ => {
                            self.sent += 1;
                            format!("[:send {} {}]", stream.random_range(0..2), self.sent)
                        }
                    });
                }
                self.event(client, "invoke", "txn", &steps);
                client.open = Some(("ok", steps, None));
            }
            Some((_, steps, None)) => {
                let kind = ["ok", "ok", "ok", "ok", "fail", "info"][stream.random_range(0..6)];
                let is_done = kind == "ok" || kind == "info" && stream.random_range(0..2) == 0;
                let is_done = is_done || self.has(6, stream);
                let kept = client.positions;
                // Polls run first, so that a transaction does not see its own messages.
                let mut answers = steps.clone();
                let is_dirty = self.has(7, stream);
                for polls in [!is_dirty, is_dirty] {
                    for (answer, step) in answers.iter_mut().zip(&steps) {
                        if step.starts_with("[:poll") == polls {
                            *answer = if polls {
                                self.poll(client, stream)
                            } else if is_done {
                                self.send(step, stream)
                            } else {
                                step.clone()
                            };
                        }
                    }
                }
                if kind != "ok" {
                    client.positions = kept;
                }
                if self.has(8, stream) {
                    let log = &mut self.logs[stream.random_range(0..2)];
                    log.pop();
                }
                client.open = Some((kind, steps, Some(answers)));
            }
            Some((kind, _, Some(answers))) => {
                self.event(client, kind, "txn", &answers);
                if kind == "info" {
                    // Continue as a new client, whose consumer starts at the first message.
                    client.process += 10;
                    client.positions = [Some(0), Some(0)];
                }
            }
        }
    }
}

/// Returns whether the history has a violation, by comparing all pairs of operations.
fn is_broken(history: &History) -> bool {
    let all = &history.operations;
    let sender = |message: Message| {
        let sent = |operation: &&Operation| {
            operation
                .what
                .sent()
                .any(|(log, value, _)| (log, value) == (message.log, message.value))
        };
        all.iter().find(sent)
    };
    let is_polled = |log, value| {
        all.iter()
            .any(|operation| operation.what.polled().any(|at| (at.log, at.value) == (log, value)))
    };
    let is_done = |operation: &Operation| {
        operation.is_done()
            || operation.is_unknown()
                && operation.what.sent().any(|(log, value, _)| is_polled(log, value))
    };
    // The messages whose offsets are known.
    let mut stored: Vec<Message> =
        all.iter().flat_map(|operation| operation.what.polled()).collect();
    for (log, value, offset) in all
        .iter()
        .filter(|operation| is_done(operation))
        .flat_map(|operation| operation.what.sent())
    {
        stored.extend(offset.map(|offset| Message { log, offset, value }));
    }
    let is_twice =
        |a: &Message, b: &Message| a.log == b.log && (a.offset == b.offset) != (a.value == b.value);
    if stored.iter().any(|a| stored.iter().any(|b| is_twice(a, b))) {
        return true;
    }
    // For each operation, the earliest event after which it can commit, and how long the dependency
    // chain since then is. A chain longer than the history must be a cycle.
    let mut earliest: Vec<(u64, usize)> =
        all.iter().map(|operation| (operation.began, 0)).collect();
    for _ in 0..=2 * all.len() {
        let before = earliest.clone();
        for (index, operation) in all.iter().enumerate() {
            for message in operation.what.polled() {
                let Some(by) = sender(message).filter(|other| !other.is_failed) else {
                    return true;
                };
                let by = all.iter().position(|other| std::ptr::eq(other, by)).unwrap();
                let (event, others) = earliest[by];
                earliest[index] = earliest[index].max((event, others + 1));
                if others >= all.len() || operation.ended.is_some_and(|ended| ended < event) {
                    return true;
                }
            }
        }
        if earliest == before {
            break;
        }
    }
    let offset = |log, value| {
        stored
            .iter()
            .find(|message| (message.log, message.value) == (log, value))
            .map(|message| message.offset)
    };
    let done = all.iter().filter(|operation| is_done(operation));
    let sends = done.flat_map(|operation| {
        operation.what.sent().zip(0..).map(move |(sent, step)| (operation, step, sent))
    });
    let sends: Vec<_> = sends.collect();
    for (one, first, (log, a, _)) in &sends {
        for (other, second, (of, b, _)) in &sends {
            let is_before = one.is_before(other) || std::ptr::eq(*one, *other) && first < second;
            let (a, b) = (offset(*log, *a), offset(*of, *b));
            if log == of && is_before && a.is_some() && b.is_some() && a > b {
                return true;
            }
        }
    }
    is_consumed_wrongly(history, &stored, is_polled)
}

/// Returns whether a consumer skipped or repeated a message.
fn is_consumed_wrongly(
    history: &History,
    stored: &[Message],
    is_polled: impl Fn(LogId, Value) -> bool,
) -> bool {
    let clients = history.operations.iter().map(|operation| operation.client);
    // A poll without a response may have consumed any messages.
    let is_empty = |step: &Step| matches!(step, Step::Poll(messages) if messages.is_empty());
    let is_certain = !history
        .operations
        .iter()
        .any(|operation| operation.is_unknown() && operation.what.steps().iter().any(is_empty));
    let began = |message: &Message| {
        let is_sender = |operation: &&Operation| {
            operation
                .what
                .sent()
                .any(|(log, value, _)| (log, value) == (message.log, message.value))
        };
        history.operations.iter().find(is_sender).unwrap().began
    };
    clients.into_iter().any(|client| {
        // Each log's last polled offset, or `None` if the consumer may start anywhere.
        let mut last: [Option<i64>; 2] = [Some(-1).filter(|_| is_certain); 2];
        // Even a consumer that may start anywhere must get the messages sent after this time.
        let mut chosen = u64::MAX;
        history.operations.iter().filter(|other| other.client == client).any(|operation| {
            if let Action::Assign { logs, .. } = &operation.what {
                for (log, last) in last.iter_mut().enumerate() {
                    let is_kept = logs.contains(&(log as u32)) && *last != Some(-1);
                    *last = last.filter(|_| is_kept);
                }
                chosen = operation.ended.filter(|_| is_certain).unwrap_or(u64::MAX);
            }
            let mut now = last;
            let is_wrong = operation.what.polled().any(|at| {
                let before = now[at.log as usize].replace(at.offset as i64);
                let is_between = |message: &&Message| {
                    let before = before.unwrap_or(-1);
                    message.log == at.log
                        && (message.offset as i64) > before
                        && message.offset < at.offset
                };
                let is_missed = |message: &Message| match before {
                    Some(0..) => true,
                    Some(_) => !is_polled(message.log, message.value),
                    None => !is_polled(message.log, message.value) && began(message) > chosen,
                };
                before >= Some(at.offset as i64) || stored.iter().filter(is_between).any(is_missed)
            });
            if operation.is_done() {
                last = now;
            }
            is_wrong
        })
    })
}

/// Checks one random history. Returns whether it is illegal, or how the two checks disagree.
fn log_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let bug = if case.is_multiple_of(3) { 0 } else { stream.random_range(1..BUGS) };
    let mut broker = Broker { logs: Default::default(), bug, sent: 0, events: String::new() };
    let mut clients: Vec<Client> = (0..3)
        .map(|process| Client { process, positions: [Some(0), Some(0)], open: None })
        .collect();
    for _ in 0..stream.random_range(30..90) {
        let client = stream.random_range(0..clients.len());
        broker.step(&mut clients[client], stream);
    }
    if stream.random_range(0..3) > 0 {
        let mut last = Client { process: 9, positions: [Some(0), Some(0)], open: None };
        for _ in 0..12 {
            let answer = broker.poll(&mut last, stream);
            broker.event(&last, "invoke", "poll", &["[:poll]".to_string()]);
            broker.event(&last, "ok", "poll", &[answer]);
        }
    }
    if broker.events.is_empty() {
        return Ok(false);
    }
    let (recording, judgement) = jepsen::judge(&broker.events, ModelName::Log);
    let ParsedHistory::Model(ModelHistory::Log(history)) = &recording else { unreachable!() };
    let is_failed = judgement.verdict == Verdict::Fail;
    let events = &broker.events;
    if is_failed && bug == 0 {
        bail!("a right broker fails: {judgement:#?}\n{events}");
    }
    if is_failed != is_broken(history) {
        bail!("{is_failed} with bug {bug}, but not pair by pair: {judgement:#?}\n{events}");
    }
    Ok(is_failed)
}

#[test]
fn random_histories_agree_with_a_check_of_all_pairs() {
    let mut case = 0;
    testing::try_all("log", |stream| {
        case += 1;
        log_case(stream, case).unwrap_or_else(|why| panic!("{why}"))
    });
}
