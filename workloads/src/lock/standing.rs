//! The *standing lock*, which is never released. Its lease is renewed for the whole test, like that
//! of an elected leader or a registered service, so it is held whenever a fault hits.
//!
//! A single client can't keep it, because a client stays at one node, and gets a new ID after an
//! unknown outcome. So whichever client is free renews the lease for its holder, like a client
//! library that fails over between nodes. For example, c1 acquires `l3` at n1, and n1 is cut off.
//! c2 goes on renewing c1's lease at n2, so nobody else may be granted `l3`.

use splitbrain_history::operation::{ClientId, Key, Op, Outcome, Reply, Token};

/// One in this many operations keeps the lock.
const INTERVAL: u32 = 4;

/// If this many renewals by other clients don't succeed before the first one does, we conclude that
/// only the holder can renew a lease.
const TRIALS: u8 = 5;

/// Tracks the standing lock's lease, and decides when to renew it.
pub(super) struct StandingLock {
    pub(super) key: Key,
    ttl_ms: u32,
    /// The latest grant, until the store says that it has ended.
    lease: Option<Lease>,
    renewers: Renewers,
    /// The number of operations since the last one that kept the lock.
    waited: u32,
}

#[derive(Clone, Copy)]
struct Lease {
    holder: ClientId,
    token: Token,
}

/// Which clients can renew a lease. A driver may tie a lock to its holder's connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Renewers {
    /// This many renewals by other clients got an error, and none has succeeded.
    Unknown(u8),
    Anyone,
    OnlyHolder,
}

impl StandingLock {
    pub(super) fn new(key: Key, ttl_ms: u32) -> StandingLock {
        StandingLock { key, ttl_ms, lease: None, renewers: Renewers::Unknown(0), waited: 0 }
    }

    /// Returns a renewal if one is due, or an acquire if there is no lease to renew. Call this for
    /// every operation. A client that `has_other_lock` does not acquire a second one.
    pub(super) fn keep(&mut self, client: ClientId, has_other_lock: bool) -> Option<Op> {
        self.waited = self.waited.saturating_add(1);
        if self.waited < INTERVAL {
            return None;
        }

        let op = match self.lease {
            Some(lease) if lease.holder == client || self.renewers != Renewers::OnlyHolder => {
                self.renewal(lease)
            }
            None if !has_other_lock => self.contend(client),
            _ => return None,
        };
        self.waited = 0;
        Some(op)
    }

    /// Returns an attempt to take the lock. Its holder renews it instead, because stores disagree on
    /// what a holder's second acquire means.
    pub(super) fn contend(&self, client: ClientId) -> Op {
        match self.lease {
            Some(lease) if lease.holder == client => self.renewal(lease),
            _ => Op::Acquire { lock: self.key.clone(), holder: client, ttl_ms: self.ttl_ms },
        }
    }

    fn renewal(&self, Lease { holder, token }: Lease) -> Op {
        Op::Renew { lock: self.key.clone(), holder, token }
    }

    /// Records the outcome of an operation on this lock. An error or an unknown outcome doesn't end
    /// the lease, because the next renewal may still be in time.
    pub(super) fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        match (op, outcome) {
            // A delayed response may bring a grant that has already been superseded.
            (&Op::Acquire { holder, .. }, &Outcome::Ok(Reply::Granted { token })) => {
                let newer = self.lease.filter(|lease| lease.token > token);
                self.lease = newer.or(Some(Lease { holder, token }));
            }
            (&Op::Renew { holder, token, .. }, Outcome::Ok(Reply::WasHeld(false))) => {
                self.lease.take_if(|lease| lease.holder == holder && lease.token == token);
            }
            (&Op::Renew { holder, .. }, _) if holder != client => {
                self.renewers = self.renewers.after(outcome);
            }
            _ => {}
        }
    }
}

impl Renewers {
    /// Returns what we know after a renewal by a client other than the holder.
    fn after(self, outcome: &Outcome) -> Renewers {
        match (self, outcome) {
            (_, Outcome::Ok(_)) => Renewers::Anyone,
            (Renewers::Unknown(errors), _) if errors + 1 < TRIALS => Renewers::Unknown(errors + 1),
            (Renewers::Unknown(_), _) => Renewers::OnlyHolder,
            (known, _) => known,
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::Reason;

    use super::*;

    const HOLDER: ClientId = ClientId(1);
    const OTHER: ClientId = ClientId(2);
    const RENEWED: Outcome = Outcome::Ok(Reply::WasHeld(true));

    /// Returns a lock that `HOLDER` has acquired under token 7, and its renewal.
    fn held() -> (StandingLock, Op) {
        let mut lock = StandingLock::new(Key::new("l3"), 400);
        grant(&mut lock, HOLDER, 7);
        (lock, Op::Renew { lock: Key::new("l3"), holder: HOLDER, token: Token(7) })
    }

    fn grant(lock: &mut StandingLock, client: ClientId, token: u64) {
        let acquire = lock.contend(client);
        lock.completed(client, &acquire, &Outcome::Ok(Reply::Granted { token: Token(token) }));
    }

    fn next_due(lock: &mut StandingLock, client: ClientId) -> Option<Op> {
        (0..INTERVAL).find_map(|_| lock.keep(client, false))
    }

    #[test]
    fn renewals_go_on_after_any_number_of_unknown_outcomes() {
        let (mut lock, renewal) = held();
        lock.completed(OTHER, &renewal, &RENEWED);

        for client in (10..30).map(ClientId) {
            assert_eq!(next_due(&mut lock, client).as_ref(), Some(&renewal));
            lock.completed(client, &renewal, &Outcome::Info(Reason::new("timeout")));
        }
    }

    #[test]
    fn a_lease_that_has_ended_is_replaced() {
        let (mut lock, renewal) = held();
        lock.completed(OTHER, &renewal, &Outcome::Ok(Reply::WasHeld(false)));

        assert!(matches!(next_due(&mut lock, OTHER), Some(Op::Acquire { holder: OTHER, .. })));
    }

    #[test]
    fn late_responses_about_an_older_lease_leave_the_current_one_alone() {
        let (mut lock, renewal) = held();
        let older = Op::Renew { lock: Key::new("l3"), holder: OTHER, token: Token(5) };
        grant(&mut lock, OTHER, 5);
        lock.completed(OTHER, &older, &Outcome::Ok(Reply::WasHeld(false)));

        assert_eq!(next_due(&mut lock, OTHER), Some(renewal));
    }

    #[test]
    fn the_holder_does_not_contend_for_its_own_lock() {
        let (lock, renewal) = held();

        assert_eq!(lock.contend(HOLDER), renewal);
    }

    #[test]
    fn only_the_holder_renews_if_no_other_client_ever_could() {
        let (mut lock, renewal) = held();
        for _ in 0..TRIALS {
            lock.completed(OTHER, &renewal, &Outcome::Fail(Reason::new(Reason::UNSUPPORTED)));
        }

        assert_eq!(next_due(&mut lock, OTHER), None);
        assert_eq!(next_due(&mut lock, HOLDER), Some(renewal));
    }
}
