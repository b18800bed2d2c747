//! Each anomaly's long description, for `splitbrain explain`.

use super::AnomalyKind;

/// The shared text for cycles that need a real-time edge.
macro_rules! only_by_time {
    ($example:literal) => {
        concat!(
            "\
The cycle exists only because one transaction had ended before another one
began. So the transactions do have an order, but not a real-time order.
Serializability allows this; strict serializability does not.\n\n",
            $example
        )
    };
}

/// The shared text for cycles that need a session edge.
macro_rules! only_by_session {
    ($example:literal) => {
        concat!(
            "\
The cycle exists only because one client ran one transaction before another. So
the transactions do have an order, but not one that keeps the order of each
session. Serializability allows this; strong session serializability does
not.\n\n",
            $example
        )
    };
}

impl AnomalyKind {
    /// Returns the definition, an example and the usual cause, in lines of at most 80 columns.
    #[expect(clippy::too_many_lines, reason = "one text for each kind of anomaly")]
    pub fn explain(self) -> &'static str {
        match self {
            AnomalyKind::LostWrite => {
                "\
The store acknowledged a write. Later no read returns the value, although no
later write replaced it.

Reports show the lost writes of a run in the LOSS section.

Example   c1 writes x=7 at n1 and gets ok; n1 crashes; every later read of x
          returns 3.
Cause     the write was acknowledged before enough replicas held it; or a
          replica without it became the leader; or a disk lost data that was not
          synced.
Counted   by the checker lost-write: acknowledged writes only. For a set, the
          checker linearizable also counts unacknowledged elements that a client
          had read, and leaves out those that came back for a while.
          Under the levels eventual and regular, a write is lost only if it is
          on no node, and the conflict rule does not let the final value win."
            }
            AnomalyKind::StaleRead => {
                "\
The store guarantees that reads are current, but a read returned a value that
had been overwritten before the read began.

Example   c1 writes x=7 and gets ok; then c2 reads x and gets 3, the value
          before.
Cause     a follower, or a deposed leader, served the read
          from its own data without asking a majority."
            }
            AnomalyKind::FlipFlop => {
                "\
Reads see two values in turn, although each was written only once. So neither of
them can be the last value.

Example   three reads, one after the other: x=3, x=7, x=3.
Cause     two nodes serve different data (split brain), or a node went
          back to an older state."
            }
            AnomalyKind::FutureRead => {
                "\
A read returned a value and ended before the write of that value had begun.

Cause     a wrong clock or a wrong log position in the store. If another tool
          recorded the history, its events can be in the wrong order."
            }
            AnomalyKind::Phantom => {
                "\
A read returned a value that no client ever wrote in this run.

Cause     damaged data that was not detected; data of another cluster or of an
          earlier run; or a counter that shows a sum which no set of increments
          can give. If the value is an error message that the store sends with
          status 200, list it under `fails` in the target, or
          exclude it with `ok`."
            }
            AnomalyKind::MalformedAnswer => {
                "\
The store reported success, but the response is invalid JSON, or a field that
the operation needs is missing or has the wrong type. Other responses to the
same kind of operation were understood.

Cause     a damaged buffer, or an error that was sent as a success. If the
          response is a documented error, list it under `fails` in the target,
          or exclude it with `ok`."
            }
            AnomalyKind::AbortedRead => {
                "\
The store reported that a write had definitely failed, but a client read its
value.

Example   c1 writes x=7 and gets \"failed: no leader\"; c2 reads x=7.
Cause     the store responded \"failed\" although it could not know: it had
          already sent the write to other nodes, which committed it later."
            }
            AnomalyKind::LostUpdate => {
                "\
Two updates started from the same value, and both succeeded. So one of them
overwrote the other without having seen it. An update is a compare-and-set, an
increment of a counter, or a transaction that reads a key and writes it.

Example   x is 3; c1 swaps 3 for 7 and gets ok; c2 swaps 3 for 9 and gets ok.
Cause     two leaders at the same time; a response that was sent before the
          command was replicated; or an isolation level that lets transactions
          do this, as \"read committed\" does."
            }
            AnomalyKind::ChainOrder => {
                "\
Successful compare-and-sets form a chain of versions, because each expects the
value of the one before. Here an operation on a later version ended before an
operation on an earlier version began.

Example   x changes from 3 to 7 to 9. c1 reads 9. Only then c2 swaps 3 for 7 and
          gets ok.
Cause     a response from an old state, as with a stale read."
            }
            AnomalyKind::CyclicCas => {
                "\
Each of these successful compare-and-sets expected a value that another one of
them wrote, in a cycle. So none of them can have been the first.

Example   c1 swaps 7 for 9, c2 swaps 9 for 7, both get ok, and no other client
          wrote 7 or 9.
Cause     several nodes served compare-and-sets from different data."
            }
            AnomalyKind::SpuriousMismatch => {
                "\
A compare-and-set was refused, although the key had the expected value during
the whole request. Or a lock was refused although it was free, or a write
although its fencing token was the newest.

Cause     the condition was checked against an old state."
            }
            AnomalyKind::Duplicate => {
                "\
An element was in a list twice, was taken from a queue twice, or an ID was
issued twice.

Example   7 is appended to a list once, and a read returns [3 7 7].
Cause     a request was applied twice: the client retried it, or a node applied
          its log again after a restart. Idempotency keys prevent this, unless
          they are off or forgotten."
            }
            AnomalyKind::Resurrected => {
                "\
An element was seen, then it was missing, then it was seen again, although no
client removed it. Or, under the levels eventual and regular, a key ends with a
value that an acknowledged delete had removed.

Cause     some nodes that responded had the element and others did not; or
          a node went back to an older state and caught up again; or a tombstone
          was dropped before every replica had it."
            }
            AnomalyKind::NonLinearizable => {
                "\
Every response of a linearizable store can be explained by one order of all
operations, in which each operation takes effect at one moment between its
request and its response. Here no such order exists, and none of the more
specific anomalies fits."
            }
            AnomalyKind::Divergence => {
                "\
After the heal, when all nodes had applied all committed entries, every node was
asked for its own data. The nodes' data differs.

Cause     a replica skipped, repeated or removed something that the others have;
          or a statement gives a different result on each node, such as now() or
          rand(); or nodes that accept writes independently resolve a conflict
          differently, or stopped replicating."
            }
            AnomalyKind::OutOfOrder => {
                "\
Elements of a list or a queue are in the wrong order. One of them was added only
after the other had been acknowledged, and still comes first.

Cause     one node acknowledged the elements, and another node decided their
          order."
            }
            AnomalyKind::PollSkip => {
                "\
A consumer of a log, or a client that watches a key, gets everything in
order. Here it got what came before and after a message or a change, but not
that one.

Example   a log holds 1, 2 and 3; a consumer gets 1 and then 3.
Cause     the consumer resumed at another node, which was behind or had other
          offsets; or its position was stored before it had got everything.
Counted   a message of a log that no consumer got is a lost-write."
            }
            AnomalyKind::NonmonotonicPoll => {
                "\
A consumer gets the messages of a log in the order of their offsets, each once.
Here it got one again, or one from before its last one, although its logs had
not changed.

Example   a consumer gets the offsets 1 and 2, and then 2 and 3.
Cause     its position was lost or stored too late, so it resumed from an older
          one."
            }
            AnomalyKind::InconsistentOffsets => {
                "\
A log offset belongs to one message forever. Here two clients saw
different messages at the same offset.

Cause     two nodes took messages at the same time; or a node lost messages that
          it had acknowledged, and gave their offsets to new ones."
            }
            AnomalyKind::IncompatibleOrder => {
                "\
A list only grows, so the shorter of two reads must be a prefix of the
longer one. Here two reads share a prefix and then diverge.

Example   one read returns [1 2 3], another one [1 3].
Cause     two nodes appended to different copies of the list (split brain)."
            }
            AnomalyKind::WrongTotal => {
                "\
Money was only moved between accounts, but a read of all accounts found a total
that differs from the initial one.

Cause     a read saw only half of a transfer, or only half of it survived."
            }
            AnomalyKind::Overdraft => {
                "\
A transfer took more money from an account than it had. This bank refuses such
transfers.

Example   an account holds 5; two transfers of 4 both succeed, and it holds -3.
Cause     a transfer was compared with an old balance."
            }
            AnomalyKind::ReadYourWrites => {
                "\
A session wrote a value, got ok, and then read an older value.

Cause     the read went to a follower that was behind, and neither the client
          nor the store remembered how new the response had to be.
Term      \"read your writes\", a session guarantee (Terry et al., 1994)."
            }
            AnomalyKind::MonotonicReads => {
                "\
A session read a value, and then an older one.

Cause     the two reads went to two replicas, and the second one was behind the
          first.
Term      \"monotonic reads\", a session guarantee (Terry et al., 1994)."
            }
            AnomalyKind::MonotonicWrites => {
                "\
A session wrote twice, and another session saw the later write without the
earlier one.

Example   c1 writes x=1 and then y=2, both ok; c2 reads y=2, and then x without
          the 1.
Cause     the writes of one session were applied in a different order, or one of
          them was lost.
Term      \"monotonic writes\", a session guarantee (Terry et al., 1994)."
            }
            AnomalyKind::G0 => {
                "\
Transactions wrote the same keys in orders that contradict each other (dirty
write). Every isolation level forbids this (Adya, Liskov, O'Neil 2000)."
            }
            AnomalyKind::G1a => {
                "\
A transaction read a value from another transaction that had definitely failed
(aborted read). Read committed and stronger levels forbid this (Adya, Liskov,
O'Neil 2000)."
            }
            AnomalyKind::G1b => {
                "\
A transaction read a value that another transaction had written and then
replaced itself (intermediate read). Read committed and stronger levels forbid
this (Adya, Liskov, O'Neil 2000)."
            }
            AnomalyKind::G1c => {
                "\
Transactions depend on each other in a cycle: each of them read or replaced a
value of the next one. Read committed and stronger levels forbid this (Adya,
Liskov, O'Neil 2000)."
            }
            AnomalyKind::GSingle => {
                "\
A transaction saw some writes of another transaction and missed the others (read
skew). Snapshot isolation and stronger levels forbid this (Adya 1999).

Example   T1 writes x and y; T2 reads the new x and the old y."
            }
            AnomalyKind::G2 => {
                "\
Each of several transactions missed a write of the next one (write skew).
Serializability forbids this (Adya 1999).

Example   T1 reads x and writes y while T2 reads y and writes x; neither saw the
          other."
            }
            AnomalyKind::GNonadjacent => {
                "\
Several transactions each missed a write of another one, but two that wrote
stood between them. With two readers and two writers it is called a long fork:
the readers saw the two writes in opposite orders. Snapshot isolation forbids
this (Cerone and Gotsman 2016).

Example   T1 writes x, T2 writes y; T3 reads the new x and the old y, T4 the old
          x and the new y."
            }
            AnomalyKind::G0Process => {
                only_by_session!(
                    "Example   c1 writes x=1 and then x=2 in two transactions; in the end x is 1."
                )
            }
            AnomalyKind::G1cProcess => {
                only_by_session!(
                    "Example   c1 reads x=7 in one transaction and writes x=7 only in its next one."
                )
            }
            AnomalyKind::GSingleProcess => {
                only_by_session!(
                    "Example   c1 writes x=1; its next transaction reads x as it was before."
                )
            }
            AnomalyKind::GNonadjacentProcess | AnomalyKind::G2Process => {
                only_by_session!(
                    "Example   c1 writes x, then finds y absent; c2 writes y, then finds x absent."
                )
            }
            AnomalyKind::G0RealTime => {
                only_by_time!(
                    "Example   T1 writes x=1 and ends; then T2 writes x=2; in the end x is 1."
                )
            }
            AnomalyKind::G1cRealTime => {
                only_by_time!(
                    "Example   T1 reads x=7 and ends; only then T2 begins, which writes x=7."
                )
            }
            AnomalyKind::GSingleRealTime => {
                only_by_time!(
                    "Example   T1 writes x=1 and ends; then T2 begins and does not see x=1."
                )
            }
            AnomalyKind::G2RealTime | AnomalyKind::GNonadjacentRealTime => {
                only_by_time!(
                    "\
Example   T1 ends before T2 begins, and T3 runs at the same time as both. T2
          misses a write of T3, and T3 misses a write of T1."
                )
            }
            AnomalyKind::Internal => {
                "\
Each step of a transaction must see what the steps before it wrote and read.
Here a read returned something else.

Example   T writes x=7 and then, in the same transaction, reads x=3.
Cause     the steps of one transaction do not see each other, or they used
          different states."
            }
            AnomalyKind::TwoHolders => {
                "\
The store granted the same lock to two clients. At that time neither of them
had released it, and neither lease could have run out.

Cause     two lock servers that both believe they are the leader, or a clock
          that runs too fast."
            }
            AnomalyKind::LockLost => {
                "\
A client held a lock. It was not released, and its time to live had definitely
not expired. Yet the lock was free, or another client had it.

Cause     the grant was acknowledged before enough replicas held it, and a node
          without it became the leader."
            }
            AnomalyKind::TokenOrder => {
                "\
Every grant of a lock has a fencing token, which must grow from grant to grant.
Here a later grant has a smaller token. So the resource that the lock protects
cannot know which client is the latest holder.

Example   c1 gets the lock with token 5 and releases it; then c2 gets it with
          token 4.
Cause     a new leader did not know the latest token."
            }
            AnomalyKind::StaleToken => {
                "\
A client lost its lock, and the next holder wrote to the resource with a newer
token. The resource then accepted a write with the old one.

Cause     the resource does not check tokens, or it does not check and write in
          one step.
Term      Kleppmann, How to do distributed locking, 2016."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WIDTH: usize = 80;

    #[test]
    fn every_anomaly_is_explained_in_lines_that_fit() {
        for kind in AnomalyKind::ALL {
            let text = kind.explain();
            assert!(text.lines().count() >= 2, "{kind} is hardly explained");
            for line in text.lines() {
                assert!(line.chars().count() <= WIDTH, "{kind}: too wide: {line}");
                assert_eq!(line, line.trim_end(), "{kind}");
            }
        }
    }
}
