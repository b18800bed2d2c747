//! Compares the lock checker with the brute-force checker, on small random histories.

use std::sync::LazyLock;

use anyhow::bail;
use rand::RngExt;
use splitbrain_history::operation::{
    ClientId, Consistency, Key, Op, Outcome, Reason, Reply, Token, Value,
};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId, Timestamp};

use crate::check::check_run;
use crate::recheck::testing::{complete, file, history, invoked, is_possible, stamp, stays_proven};

/// Enough cases to produce every anomaly often, within seconds.
static CASES: LazyLock<usize> = LazyLock::new(|| cases(20_000));

/// A correct lock service and the resource that it protects.
struct Service {
    held: Option<Lease>,
    next_token: u64,
    value: Option<Value>,
    greatest: u64,
    /// Whether most requests go to the resource, with arbitrary tokens.
    is_resource: bool,
}

struct Lease {
    holder: ClientId,
    token: Token,
    ttl: u64,
    until: u64,
}

impl Service {
    /// Applies a request that was sent at `sent` and takes effect at `now`.
    fn answer(&mut self, random: &mut Stream, op: &Op, (sent, now): (u64, u64)) -> Reply {
        let over = self.held.as_ref().is_some_and(|held| held.until <= now);
        if over && random.random_range(0..3) > 0 {
            self.held = None;
        }
        // The service may start the time to live at either moment.
        let from = [sent, now][random.random_range(0..2)];
        match op {
            Op::Acquire { holder, ttl_ms, .. } => {
                let ttl = u64::from(*ttl_ms);
                let next = &mut self.next_token;
                let held = self.held.get_or_insert_with(|| {
                    *next += 1;
                    Lease { holder: *holder, token: Token(*next), ttl, until: 0 }
                });
                if held.holder == *holder {
                    held.until = held.until.max(from + held.ttl);
                    return Reply::Granted { token: held.token };
                }
                Reply::Denied { holder: held.holder, token: held.token }
            }
            Op::Renew { holder, token, .. } => match &mut self.held {
                Some(held) if held.holder == *holder && held.token == *token => {
                    held.until = held.until.max(from + held.ttl);
                    Reply::WasHeld(true)
                }
                _ => Reply::WasHeld(false),
            },
            Op::Release { holder, token, .. } => {
                let is_holder = |held: &mut Lease| held.holder == *holder && held.token == *token;
                Reply::WasHeld(self.held.take_if(is_holder).is_some())
            }
            Op::WriteGuarded { value, token, .. } if token.0 >= self.greatest => {
                self.greatest = token.0;
                self.value = Some(*value);
                Reply::Written
            }
            Op::WriteGuarded { .. } => Reply::StaleToken,
            _ => Reply::Read(self.value),
        }
    }

    /// Generates the next request from a client that knows the tokens granted so far.
    fn next_request(&self, random: &mut Stream, number: u32, holders: &[(ClientId, Token)]) -> Op {
        let lock = Key::new("l0");
        let resource = Key::new("g0");
        let held = holders.get(random.random_range(0..=holders.len())).copied();
        let (holder, mut token) = held.unwrap_or((ClientId(number), Token(self.next_token)));
        if self.is_resource {
            token = Token(random.random_range(1..5));
        }
        match random.random_range(if self.is_resource { 6..10 } else { 0..10 }) {
            0..2 => {
                Op::Acquire { lock, holder: ClientId(number), ttl_ms: random.random_range(1..9) }
            }
            2..4 => Op::Acquire {
                lock,
                holder,
                ttl_ms: [3, random.random_range(1..9)][random.random_range(0..2)],
            },
            4..6 => Op::Renew { lock, holder, token },
            6 => Op::Release { lock, holder, token },
            7..9 => Op::WriteGuarded { resource, value: Value(i64::from(number) + 1), token },
            _ => Op::ReadGuarded { resource, consistency: Consistency::Linearizable },
        }
    }
}

/// Generates a correct history with at most eight operations, some with unknown outcomes. Then it
/// usually alters a response or moves an event.
fn random(random: &mut Stream) -> History {
    let count = random.random_range(3..=8);
    let mut times: Vec<u64> = (0..3 * count as u64).collect();
    // Each operation gets three nearby instants: invocation, effect and completion.
    for index in (1..times.len()).rev() {
        let other = random.random_range(index.saturating_sub(6)..=index);
        times.swap(index, other);
    }
    let mut instants: Vec<[u64; 3]> =
        times.chunks(3).map(|triple| [triple[0], triple[1], triple[2]]).collect();
    instants.iter_mut().for_each(|triple| triple.sort_unstable());
    instants.sort_unstable_by_key(|triple| triple[1]);
    let mut service = Service {
        held: None,
        next_token: 0,
        value: None,
        greatest: 0,
        is_resource: random.random_range(0..4) == 0,
    };
    let mut holders: Vec<(ClientId, Token)> = Vec::new();
    let mut operations: Vec<Operation> = Vec::new();
    for (number, [begin, effect, end]) in instants.into_iter().enumerate() {
        let number = number as u32;
        let op = service.next_request(random, number, &holders);
        let unknown = random.random_range(0..7) == 0;
        let mut outcome = Outcome::Info(Reason::new("timeout"));
        if !unknown || random.random_range(0..2) == 0 {
            let reply = service.answer(random, &op, (begin, effect));
            if let Reply::Granted { token } = reply {
                holders.push((ClientId(number), token));
            }
            if !unknown {
                outcome = Outcome::Ok(reply);
            }
        }

        operations.push(Operation {
            completed: Some(stamp(end)),
            outcome,
            ..invoked(100 + number, op, stamp(begin))
        });
    }
    if random.random_range(0..12) > 0 {
        // Try again if the chosen alteration changes nothing.
        (0..4).any(|_| alter(random, &mut operations));
    }
    complete("lock", operations)
}

/// Moves one event or alters one response. Returns whether the history changed.
fn alter(random: &mut Stream, operations: &mut [Operation]) -> bool {
    let index = random.random_range(0..operations.len());
    if random.random_range(0..3) == 0 {
        // Swap two completions, if both stay after their invocations.
        let other = random.random_range(0..operations.len());
        let (one, two) = (operations[index].completed, operations[other].completed);
        let fits = |end: Option<Timestamp>, at: usize| {
            end.is_some_and(|end| end.seq > operations[at].invoked.seq)
        };
        if index == other || !fits(one, other) || !fits(two, index) {
            return false;
        }
        operations[index].completed = two;
        operations[other].completed = one;
        return true;
    }
    let step = [1, u64::MAX][random.random_range(0..2)];
    let before = operations[index].outcome.clone();
    match &mut operations[index].outcome {
        Outcome::Ok(Reply::Granted { token }) if random.random_range(0..4) == 0 => {
            token.0 = token.0.wrapping_add(step);
        }
        Outcome::Ok(Reply::Denied { holder, .. }) if random.random_range(0..4) == 0 => {
            holder.0 = holder.0.wrapping_add(step as u32);
        }
        // Grant a held lock with a fresh token.
        Outcome::Ok(reply @ Reply::Denied { .. }) => *reply = Reply::Granted { token: Token(9) },
        Outcome::Ok(Reply::Granted { token }) => *token = Token(random.random_range(1..4)),
        Outcome::Ok(Reply::WasHeld(held)) => *held = !*held,
        Outcome::Ok(reply @ Reply::Written) => *reply = Reply::StaleToken,
        Outcome::Ok(reply @ Reply::StaleToken) => *reply = Reply::Written,
        Outcome::Ok(Reply::Read(value)) => {
            let others = [None, Some(Value(random.random_range(1..9)))];
            *value = others[random.random_range(0..2)];
        }
        outcome => *outcome = Outcome::Fail(Reason::new("no-leader")),
    }
    operations[index].outcome != before
}

#[test]
fn locks_agree_with_the_brute_force() {
    let mut stream = Seed(20_261_121).stream("locks");
    let mut kinds = std::collections::BTreeMap::new();
    let mut impossible = 0;
    for case in 0..*CASES {
        let history = random(&mut stream);
        stays_proven(&history, case).unwrap_or_else(|why| panic!("case {case}: {why}"));
        let judged = judged(&history, case).unwrap_or_else(|why| panic!("case {case}: {why}"));
        impossible += usize::from(judged);
        for judgement in &check_run(&history).judgements[..2] {
            for (kind, count) in &judgement.found {
                *kinds.entry(*kind).or_insert(0) += count;
            }
        }
    }
    assert!(impossible * 3 > *CASES && impossible * 5 < *CASES * 4, "{impossible} of {}", *CASES);
    assert!(kinds.len() >= 10, "{kinds:?}");
}

/// Compares the verdict on one random history with the brute-force checker, which must also confirm
/// a counterexample. Returns whether the history is illegal.
pub(crate) fn lock_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    judged(&random(stream), case)
}

fn judged(history: &History, case: usize) -> anyhow::Result<bool> {
    let is_impossible = !is_possible(history, false, case)?;
    let judgements = check_run(history).judgements;
    // These histories have no final reads, so skip the checkers that need them.
    let judgements = &judgements[..2];
    let fails = judgements.iter().any(|judgement| judgement.verdict == Verdict::Fail);
    let is_open = |judgement: &Judgement| {
        judgement.verdict == Verdict::Unknown
            && !judgement.summary.contains("nothing can be checked")
    };
    if fails != is_impossible || judgements.iter().any(is_open) {
        bail!("{judgements:#?}, and {is_impossible}\n{}", file(history));
    }
    for judgement in judgements {
        let listed = judgement.anomalies.len().min(3);
        let Some(anomaly) = judgement.anomalies.get(case % listed.max(1)) else { continue };
        if !anomaly.operations.contains(&anomaly.culprit) {
            bail!("{anomaly:#?}\nof\n{}", file(history));
        }
        let Ok(small) = crate::recheck::counterexample::minimal(history, judgement, anomaly) else {
            continue;
        };
        if is_possible(&small, true, case)? {
            bail!("{anomaly:#?}\n{}\nof\n{}", file(&small), file(history));
        }
    }
    Ok(is_impossible)
}

#[test]
fn every_culprit_is_named_although_only_a_hundred_are_listed() {
    let mut lines = String::from("c1 n1 1-2 acquire l0 100000 under 1\n");
    for number in 2..=150 {
        let at = number * 10;
        lines += &format!("c{number} n1 {at}-{} acquire l0 100000 under {number}\n", at + 5);
    }
    let judgement = &check_run(&history("lock", &lines)).judgements[0];
    let kind = splitbrain_history::verdict::AnomalyKind::TwoHolders;
    assert_eq!((judgement.found[&kind], judgement.anomalies.len()), (149, 100));
    assert_eq!(judgement.culprits[&kind].last(), Some(&OperationId(149)));
    let listed = judgement.anomalies.iter().map(|anomaly| anomaly.culprit).max();
    assert!(listed < Some(OperationId(149)), "{listed:?}");
}
