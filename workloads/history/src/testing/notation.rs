//! Compact notations for hand-written histories, shared by the unit tests and `tests/cases`.

use crate::operation::stream::{Event, Message, Watched};
use crate::operation::{
    ClientId, Condition, Consistency, InvalidResponse, Key, Op, Outcome, Reason, Reply, RequestKey,
    Siblings, Step, StepReply, Token, Transaction, Value,
};
use crate::{Header, History, Micros, Operation, OperationId, Operations, Origin, Timestamp};

/// Parses a three-node history with one operation per line: client, node, invocation and completion
/// time in milliseconds, request and reply. No two times may be equal.
///
/// ```text
/// c1 n1 10-20 write r1=5
/// c2 n2 11-?  write r1=6                no response
/// c2 n2 11-15 write r1=7 fail           also `mismatch`, `malformed`, `non-integer`
/// c3 n1 21-25 cas r1 5>6                succeeded
/// c3 n1 21-25 cas r1 5>6 saw 9          refused
/// c3 n1 21-25 cas r1 5>6 over 9         succeeded, although it saw 9
/// c4 n3 30-31 read r1=5 within=60       may be 60 ms stale
/// c4 n3 40-41 final local list s/ 1,2,3
/// c5 n1 50-51 add n=3                   an increment by one that returned 3
/// c5 n1 50-51 add n by 4                an add without a sum
/// c5 n1 50-51 siblings k 1,2            reads siblings
/// c5 n1 50-51 put k=3 over 1,2          writes a sibling; blind without `over`
/// c5 n1 50-51 local read k no-replica
/// c5 n1 52-53 append x=4
/// c5 n1 54-55 elements x 1,2,4          reads a list
/// c5 n1 54-55 enqueue q=4
/// c5 n1 54-55 dequeue q=4               returned 4
/// c5 n1 54-55 dequeue q                 found the queue empty
/// c5 n1 54-55 queue q 1,2,4             reads a queue
/// c1 n1 10-20 acquire l0 400 under 7    granted for 400 ms, with token 7
/// c2 n1 10-20 acquire l0 400 held c1 7  denied: c1 holds the lock with token 7
/// c1 n1 30-40 renew l0 7
/// c1 n1 30-40 release l0 7 gone         the lock was no longer held
/// c2 n1 30-40 release l0 7 by=c1        c2 sent it on behalf of c1
/// c1 n1 30-40 guarded g0=5 under 7      writes to a fenced resource
/// c1 n1 30-40 guarded g0=5 under 7 stale
/// c1 n1 30-40 protected g0=5            reads a fenced resource
/// c1 n1 30-40 watch 5 5:a=1 7:a         from revision 5: a write, and a deletion at revision 7
/// c1 n1 30-40 watch 5 compacted:9
/// c1 n1 30-40 send p=7 3                it got offset 3
/// c1 n1 30-40 poll p 2 3:7 4:8          from offset 2
/// c5 n1 56-57 once q7 append x=5        with an idempotency key
/// c6 n1 60-61 txn if:x=1 w:x=2 r:y=3 d:z i:n=4 a:l=5 l:l=1,5
/// c6 n1 62-63 txn if:x=1 w:x=2 else r:x=9    the condition was false
/// ```
pub fn history(workload: &str, lines: &str) -> History {
    let lines = lines.lines().filter(|line| !line.trim().is_empty());
    let mut operations: Vec<Operation> = lines.map(operation).collect();
    let mut stamps: Vec<&mut Timestamp> = operations
        .iter_mut()
        .flat_map(|operation| [Some(&mut operation.invoked), operation.completed.as_mut()])
        .flatten()
        .collect();
    stamps.sort_by_key(|stamp| stamp.at);
    assert!(stamps.is_sorted_by(|one, next| one.at < next.at), "two events have the same time");
    stamps.into_iter().zip(0..).for_each(|(stamp, seq)| stamp.seq = seq);
    complete(workload, operations)
}

/// Builds a complete three-node history from these operations, which may be in any order.
pub fn complete(workload: &str, operations: Vec<Operation>) -> History {
    let operations = Operations::new(operations).unwrap();
    History { header: Header::new(workload, 3), operations, complete: true }
}

/// Serializes a history as JSON lines.
pub fn file(history: &History) -> String {
    String::from_utf8(crate::jsonl::write(history, Vec::new()).unwrap()).unwrap()
}

/// Expands each line `PROCESS FUNCTION [VALUE] => [TYPE] [RESULT]` to an invocation and its
/// completion, as Jepsen logs them. Other lines are left unchanged.
///
/// `TYPE` is `ok` (the default), `fail` or `info`. `RESULT` defaults to `VALUE`, and `VALUE` to
/// `nil`.
#[allow(dead_code, reason = "only the crates that import histories call it")]
pub fn jepsen_events(lines: &str) -> String {
    let expand = |line: &str| {
        let Some((call, completion)) = line.trim().split_once(" => ") else {
            return format!("{}\n", line.trim());
        };
        let (process, call) = call.split_once(' ').expect("a process");
        let (function, value) = call.split_once(' ').unwrap_or((call, "nil"));
        let (kind, result) = match completion.split_once(' ').unwrap_or((completion, value)) {
            (kind @ ("ok" | "fail" | "info"), result) => (kind, result),
            _ => ("ok", completion),
        };
        format!("{process} :invoke :{function} {value}\n{process} :{kind} :{function} {result}\n")
    };
    lines.lines().filter(|line| !line.trim().is_empty()).map(expand).collect()
}

fn operation(line: &str) -> Operation {
    let tokens: Vec<&str> = line.split_whitespace().collect();
    let [client, node, times, rest @ ..] = &tokens[..] else {
        panic!("expected a client, a node, times and an operation: {line}")
    };
    let client = ClientId(client[1..].parse().unwrap());
    let stamp =
        |ms: &str| ms.parse().ok().map(|ms: u64| Timestamp { seq: 0, at: Micros(ms * 1000) });
    let (invoked, completed) = times.split_once('-').unwrap();
    let (invoked, completed) = (stamp(invoked).unwrap(), stamp(completed));
    let (mut is_final, mut consistency, mut holder) = (false, Consistency::Linearizable, client);
    let mut outcome = completed.is_none().then(|| Outcome::Info(Reason::new("open")));
    let mut request = Vec::new();
    for token in rest {
        match token.split_once('=').unwrap_or((token, "")) {
            ("final", "") => is_final = true,
            ("local", "") => consistency = Consistency::Local,
            ("within", ms) => consistency = Consistency::Bounded(ms.parse().unwrap()),
            ("by", other) if !other.is_empty() => holder = ClientId(other[1..].parse().unwrap()),
            ("fail", "") => outcome = Some(Outcome::Fail(Reason::new("no-leader"))),
            ("mismatch", "") => outcome = Some(Outcome::Fail(Reason::new(Reason::MISMATCH))),
            ("no-replica", "") => outcome = Some(Outcome::Fail(Reason::new(Reason::NO_REPLICA))),
            ("malformed", "") => outcome = Some(Outcome::invalid(InvalidResponse::Form, "\"x\"")),
            ("non-integer", "") => {
                outcome = Some(Outcome::invalid(InvalidResponse::Value, "\"x\""))
            }
            _ => request.push(*token),
        }
    }
    let (op, reply) = request_and_reply(&request, consistency, holder);
    let (node, outcome) = (Some(node.parse().unwrap()), outcome.unwrap_or(Outcome::Ok(reply)));
    let id = OperationId(0);
    let origin = Origin::final_if(is_final);
    Operation { id, client, node, via: None, op, origin, invoked, completed, outcome }
}

#[expect(clippy::too_many_lines, reason = "one arm for each operation")]
fn request_and_reply(tokens: &[&str], consistency: Consistency, holder: ClientId) -> (Op, Reply) {
    // Parses `x=5`. Both `x` and `x=absent` mean that there's no value.
    let pair = |token: &str| {
        let (key, number) = token.split_once('=').unwrap_or((token, ""));
        (Key::new(key), value(number))
    };
    let listed = |lists: &[&str]| Reply::Listed(values(&lists.join(",")));
    let siblings = |lists: &[&str]| {
        let values = values(&lists.join(",")).into_iter().collect();
        Box::new(Siblings { values, context: String::new() })
    };
    let fencing = |token: &str| Token(token.parse().unwrap());
    let [function, argument, rest @ ..] = tokens else {
        assert_eq!(tokens, ["txn"], "expected a function and an argument");
        return transaction(&[]);
    };
    let (key, number) = pair(argument);
    match (*function, rest) {
        ("read", []) => (Op::Read { key, consistency }, Reply::Read(number)),
        ("write", []) => (Op::Write { key, value: number.unwrap() }, Reply::Written),
        ("cas", [change, reply @ ..]) => {
            let (expect, new) = change.split_once('>').unwrap();
            let (expect, new) = (value(expect), value(new).unwrap());
            let reply = match reply {
                ["over", seen] => Reply::Compared { swapped: true, observed: value(seen) },
                ["saw", seen] => Reply::Compared { swapped: false, observed: value(seen) },
                _ => Reply::Compared { swapped: true, observed: expect },
            };
            (Op::CompareAndSet { key, expect, value: new }, reply)
        }
        ("delete", []) => (Op::Delete { key }, Reply::Deleted),
        ("list", _) => (Op::List { prefix: key, consistency }, listed(rest)),
        ("add", []) => {
            (Op::Increment { key, by: 1 }, Reply::Incremented(number.unwrap_or(Value(0))))
        }
        ("add", ["by", by]) => (Op::Add { key, by: by.parse().unwrap() }, Reply::Written),
        ("siblings", _) => (Op::ReadSiblings { key, consistency }, Reply::Siblings(siblings(rest))),
        ("put", [] | ["over", _]) => (
            Op::WriteSiblings { key, value: number.unwrap(), seen: siblings(rest) },
            Reply::Written,
        ),
        ("append", []) => (Op::Append { key, value: number.unwrap() }, Reply::Appended),
        ("elements", _) => (Op::ReadList { key, consistency }, listed(rest)),
        ("enqueue", []) => {
            (Op::Enqueue { queue: key, value: number.unwrap(), at: 0 }, Reply::Enqueued)
        }
        ("dequeue", []) => (Op::Dequeue { queue: key, at: 0 }, Reply::Dequeued(number)),
        ("queue", _) => (Op::ReadQueue { queue: key, consistency }, listed(rest)),
        ("acquire", [ttl, reply @ ..]) => {
            let reply = match reply {
                ["held", other, token] => {
                    let holder = ClientId(other[1..].parse().unwrap());
                    Reply::Denied { holder, token: fencing(token) }
                }
                ["under", token] => Reply::Granted { token: fencing(token) },
                _ => Reply::Granted { token: Token(0) },
            };
            (Op::Acquire { lock: key, holder, ttl_ms: ttl.parse().unwrap() }, reply)
        }
        ("renew" | "release", [token, reply @ ..]) => {
            let op = match *function {
                "renew" => Op::Renew { lock: key, holder, token: fencing(token) },
                _ => Op::Release { lock: key, holder, token: fencing(token) },
            };
            (op, Reply::WasHeld(reply != ["gone"]))
        }
        ("guarded", ["under", token, reply @ ..]) => {
            let (value, token) = (number.unwrap(), fencing(token));
            let reply = if reply == ["stale"] { Reply::StaleToken } else { Reply::Written };
            (Op::WriteGuarded { resource: key, value, token }, reply)
        }
        ("protected", []) => (Op::ReadGuarded { resource: key, consistency }, Reply::Read(number)),
        ("watch", _) => {
            let mut watched = Watched::default();
            for token in rest {
                match token.split_once(':').unwrap() {
                    ("compacted", oldest) => watched.compacted = oldest.parse().ok(),
                    (revision, change) => {
                        let (key, value) = pair(change);
                        watched.events.push(Event {
                            revision: revision.parse().unwrap(),
                            key,
                            value,
                        });
                    }
                }
            }
            let op =
                Op::Watch { prefix: Key::new(""), from: argument.parse().unwrap(), wait_ms: 0 };
            (op, Reply::Watched(Box::new(watched)))
        }
        ("send", _) => {
            let offset = rest.first().map_or(0, |offset| offset.parse().unwrap());
            (Op::Send { log: key, value: number.unwrap() }, Reply::Sent { offset })
        }
        ("poll", [from, messages @ ..]) => {
            let message = |token: &&str| {
                let (offset, number) = token.split_once(':').unwrap();
                Message { offset: offset.parse().unwrap(), value: value(number).unwrap() }
            };
            let messages = messages.iter().map(message).collect();
            (Op::Poll { log: key, from: from.parse().unwrap() }, Reply::Polled(messages))
        }
        ("once", _) => {
            let (op, reply) = request_and_reply(rest, consistency, holder);
            let request = RequestKey(argument[1..].parse().unwrap());
            (Op::Once { request, op: Box::new(op) }, reply)
        }
        ("txn", _) => transaction(&tokens[1..]),
        _ => panic!("cannot parse the operation {tokens:?}"),
    }
}

/// Parses steps such as `a:x=5`.
fn transaction(tokens: &[&str]) -> (Op, Reply) {
    let (mut transaction, mut results, mut succeeded) = (Transaction::default(), Vec::new(), true);
    for token in tokens {
        if *token == "else" {
            succeeded = false;
            results.clear();
            continue;
        }
        let (kind, argument) = token.split_once(':').unwrap();
        let (key, numbers) = argument.split_once('=').unwrap_or((argument, ""));
        let (key, number) = (Key::new(key), value(numbers));
        let (step, result) = match kind {
            "if" => {
                transaction.conditions.push(Condition(key, number));
                continue;
            }
            "r" => (Step::Read(key), StepReply::Read(number)),
            "w" => (Step::Write(key, number.unwrap()), StepReply::Done),
            "d" => (Step::Delete(key), StepReply::Done),
            "a" => (Step::Append(key, number.unwrap()), StepReply::Done),
            "i" => (Step::Increment(key, 1), StepReply::Incremented(number.unwrap_or(Value(0)))),
            "l" => (Step::ReadList(key), StepReply::Listed(values(numbers))),
            _ => panic!("cannot parse the step {token}"),
        };
        results.push(result);
        if succeeded { &mut transaction.then } else { &mut transaction.otherwise }.push(step);
    }
    (Op::Transaction(Box::new(transaction)), Reply::Transacted { succeeded, results })
}

fn value(number: &str) -> Option<Value> {
    number.parse().ok().map(Value)
}

fn values(numbers: &str) -> Vec<Value> {
    numbers.split(',').filter_map(value).collect()
}
