//! Compares the session checker with a naive check over all operation pairs, on random histories.

use rand::RngExt;
use splitbrain_history::level::Level;
use splitbrain_history::operation::{
    ClientId, Consistency, Key, Op, Outcome, Reason, Reply, Value,
};
use splitbrain_history::seed::Stream;
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::{History, Operation};

use super::fuzz::agree;
use crate::check::level as consistency;
use crate::recheck::testing::{compare_verdict, complete, key, stays_proven, three_clients};
use crate::search::Budget;
use crate::transactions::sessions;

#[test]
fn sessions_agree_with_a_check_of_all_pairs() {
    agree("sessions", cases(5000), sessions_case);
}

/// Judges one random history in which each client writes two keys of its own and reads any key.
pub(crate) fn sessions_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let mut written: Vec<(u32, Key, Value)> = Vec::new();
    let staleness = stream.random_range(2..4);
    let operations = three_clients(stream, |stream, client| {
        let own = |client: u32, which: usize| {
            key([["0p", "0q"], ["1p", "1q"], ["2p", "2q"]][client as usize][which])
        };
        if stream.random_range(0..3) == 0 {
            let value = Value(written.len() as i64 + 1);
            let key = own(client, stream.random_range(0..2));
            written.push((client, key.clone(), value));
            let outcome = match stream.random_range(0..6) {
                0 => Outcome::Fail(Reason::new("no-leader")),
                _ => Outcome::Ok(Reply::Written),
            };
            if matches!(outcome, Outcome::Fail(_)) {
                written.pop();
                // Reserve the value, so that none is written twice.
                written.push((u32::MAX, Key::new(""), value));
            }
            return (Op::Write { key, value }, outcome);
        }
        // Concentrate the reads on a few keys, so that they constrain each other.
        let owner = [client, client, (client + 1) % 3, 0][stream.random_range(0..4)];
        let of = own(owner, stream.random_range(0..2));
        let all = written.iter().filter(|entry| entry.1 == of).map(|entry| entry.2);
        let all: Vec<Option<Value>> = [None].into_iter().chain(all.map(Some)).collect();
        // Usually the newest value; sometimes an older one, or one never written to this key.
        let seen = match stream.random_range(0..staleness) {
            0 => all[stream.random_range(0..all.len())],
            1 if stream.random_range(0..6) == 0 => Some(Value(stream.random_range(1..5))),
            _ => *all.last().expect("absence at least"),
        };
        let consistency = match stream.random_range(0..6) {
            0 => Consistency::Local,
            _ => Consistency::Linearizable,
        };
        (Op::Read { key: of, consistency }, Outcome::Ok(Reply::Read(seen)))
    });
    let history = complete("sessions", operations);
    stays_proven(&history, case)?;
    let guarantee = case % 4;
    let is_broken = breaks_session(&history, guarantee);
    let judgement = match guarantee {
        0 => sessions::check(&history, Budget::default()),
        1 => consistency::judge(&history, Level::named("read-your-writes"), Budget::default()),
        2 => consistency::judge(&history, Level::named("monotonic-reads"), Budget::default()),
        _ => consistency::judge(&history, Level::named("monotonic-writes"), Budget::default()),
    };
    compare_verdict(&history, judgement.verdict, is_broken, &judgement)
}

/// Returns whether a read contradicts an earlier operation in its session. `guarantee` is 0 for all
/// guarantees, 1 for read your writes, 2 for monotonic reads, and 3 for monotonic writes.
fn breaks_session(history: &History, guarantee: usize) -> bool {
    // All writes that may have taken effect, in order of invocation.
    let writes: Vec<&Operation> = history
        .operations
        .iter()
        .filter(|write| {
            matches!(write.op, Op::Write { .. }) && !matches!(write.outcome, Outcome::Fail(_))
        })
        .collect();
    let value_of = |write: &Operation| match write.op {
        Op::Write { value, .. } => Some(value),
        _ => None,
    };
    // Returns a key's writer, and a value's position among that client's writes; `None` for a
    // phantom.
    let place = |key: &Key, seen: Option<Value>| -> Option<(Option<ClientId>, usize)> {
        let writer = writes.iter().find(|write| write.op.key() == key).map(|write| write.client);
        let Some(value) = seen else { return Some((writer, 0)) };
        let own = writes.iter().filter(|write| Some(write.client) == writer).enumerate();
        let mut matching =
            own.filter(|(_, write)| write.op.key() == key && value_of(write) == Some(value));
        matching.next().map(|(place, _)| (writer, place + 1))
    };
    history.operations.iter().any(|read| {
        let (Op::Read { key, .. }, Some(Reply::Read(seen))) = (&read.op, read.reply()) else {
            return false;
        };
        let Some((writer, seen)) = place(key, *seen) else { return true };
        let Some(writer) = writer else { return false };
        let by_writer = writes.iter().filter(|write| write.client == writer);
        let write = seen.checked_sub(1).and_then(|at| by_writer.clone().nth(at));
        if guarantee == 0 && write.is_some_and(|write| Some(write.invoked.seq) > read.ended()) {
            return true;
        }
        let all: Vec<&&Operation> = by_writer.collect();
        // Returns where this key was last written, among the writer's first `known` writes.
        let least = |known: usize| {
            (0..known.min(all.len()))
                .rev()
                .find(|at| all[*at].op.key() == key)
                .map_or(0, |at| at + 1)
        };
        let earlier = history
            .operations
            .iter()
            .filter(|other| other.client == read.client && other.id < read.id);
        earlier.filter(|other| matches!(other.outcome, Outcome::Ok(_))).any(|before| {
            let known = match (&before.op, before.reply()) {
                (Op::Write { .. }, _) if before.client == writer => {
                    let at = all.iter().position(|write| write.id == before.id);
                    let counts = match guarantee {
                        0 => !read.op.is_local(),
                        1 => before.op.key() == key,
                        _ => false,
                    };
                    at.filter(|_| counts).map(|at| at + 1)
                }
                (Op::Read { key: other, .. }, Some(Reply::Read(value))) => {
                    let counts = match guarantee {
                        0 => before.op.is_local() == read.op.is_local(),
                        1 => false,
                        2 => other == key,
                        _ => other != key,
                    };
                    place(other, *value)
                        .filter(|(of, _)| *of == Some(writer) && counts)
                        .map(|(_, at)| at)
                }
                _ => None,
            };
            known.is_some_and(|known| least(known) > seen)
        })
    })
}
