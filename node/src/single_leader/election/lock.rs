//! `election=lease`: the leader is whichever node holds a lock in an external lock service
//! (Burrows, "The Chubby lock service", 2006; Kubernetes' leader election).
//!
//! The lock's fencing token becomes the epoch. With `majority`, the holder still needs votes in
//! that epoch. If a token isn't above all known epochs, we release it, because the next token will
//! be higher. That way epochs keep growing even if the lock service is replaced.
//!
//! We count the lock's lifetime from the request, not the response. The leader renews after a third
//! of `lock-ttl`, and stops serving `lock-margin` before expiry. For example, with a 3 s TTL and a
//! 1 s margin, a leader whose last successful renewal was sent at 10 s steps down at 12 s. With
//! `lock-margin=off`, it never checks its clock, so after a pause it can serve alongside its
//! successor.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Candidate;
use crate::replica::{LockRequest, LockResponse};
use crate::settings::Election;
use crate::single_leader::action::{Action, Event};
use crate::single_leader::{Core, Role};
use crate::types::{Now, millis};

#[derive(Debug, Default)]
pub(crate) struct LeaderLock {
    next_request: u64,
    /// The requests awaiting a response, by number.
    pending: BTreeMap<u64, PendingLockRequest>,
    held: Option<HeldLock>,
    renew_at: Now,
    highest_released: u64,
}

#[derive(Debug)]
struct PendingLockRequest {
    request: LockRequest,
    sent: Now,
}

#[derive(Clone, Copy, Debug)]
struct HeldLock {
    /// The lock's fencing token.
    token: u64,
    expiry: Now,
}

impl LeaderLock {
    fn has_token(&self, token: u64) -> bool {
        self.held.is_some_and(|held| held.token == token)
    }

    /// Responses can be reordered, so a renewal never moves the expiry earlier.
    fn extend_until(&mut self, expiry: Now) {
        if let Some(held) = &mut self.held {
            held.expiry = held.expiry.max(expiry);
        }
    }
}

impl Core {
    pub(super) fn needs_lock(&self) -> bool {
        self.cx.settings.election == Election::Lease && self.lock.held.is_none()
    }

    pub(super) fn request_lock(&mut self) {
        self.become_candidate(Candidate::Locking);
        self.call_lock_service(LockRequest::Acquire);
    }

    fn call_lock_service(&mut self, request: LockRequest) {
        let Core { cx, lock, .. } = self;
        let number = lock.next_request;
        lock.next_request += 1;

        lock.pending.retain(|_, pending| pending.sent + cx.settings.lock_ttl >= cx.now);
        lock.pending.insert(number, PendingLockRequest { request, sent: cx.now });

        cx.counters.election_messages += 1;
        cx.actions.push(Action::Lock { number, request });
    }

    pub(crate) fn on_lock_response(&mut self, number: u64, response: LockResponse) {
        let Some(pending) = self.lock.pending.remove(&number) else { return };
        let expiry = pending.sent + self.cx.settings.lock_ttl;

        match pending.request {
            LockRequest::Acquire => self.on_acquire_response(response, expiry),
            LockRequest::Renew { token } if self.lock.has_token(token) => {
                self.on_renew_response(response, expiry);
            }
            LockRequest::Renew { .. } | LockRequest::Release { .. } => {}
        }
    }

    fn on_acquire_response(&mut self, response: LockResponse, expiry: Now) {
        let is_waiting = matches!(self.role, Role::Candidate(Candidate::Locking));
        match response {
            LockResponse::Held { token } if self.lock.has_token(token) => {}
            LockResponse::Held { token } if is_waiting => self.on_lock_granted(token, expiry),
            LockResponse::Held { token } => self.release_token(token),
            LockResponse::NotHeld if is_waiting => self.become_idle("another holds the lock"),
            LockResponse::NotHeld | LockResponse::Unknown => {}
        }
    }

    fn on_renew_response(&mut self, response: LockResponse, expiry: Now) {
        match response {
            LockResponse::Held { .. } => self.lock.extend_until(expiry),
            LockResponse::NotHeld => {
                self.lock.held = None;
                self.become_idle("its lock is gone");
            }
            LockResponse::Unknown => {}
        }
    }

    fn on_lock_granted(&mut self, token: u64, expiry: Now) {
        let epoch = self.cx.hard.epoch();
        if token <= epoch.max(self.lock.highest_released) {
            self.cx.report(Event::StaleToken { token, epoch });
            return self.release_token(token);
        }

        self.lock.held = Some(HeldLock { token, expiry });
        self.lock.renew_at = self.cx.now;
        if self.cx.settings.majority { self.start_vote(token) } else { self.start_own_epoch(token) }
    }

    fn release_token(&mut self, token: u64) {
        self.lock.highest_released = self.lock.highest_released.max(token);
        self.call_lock_service(LockRequest::Release { token });
    }

    pub(crate) fn release_lock(&mut self) {
        if let Some(HeldLock { token, .. }) = self.lock.held.take() {
            self.release_token(token);
        }
    }

    /// Must run before any input is handled, because the process may have been paused.
    pub(crate) fn check_lock_expiry(&mut self) {
        if self.stop_serving_at().is_some_and(|at| self.cx.now >= at) {
            self.become_idle("its lease has run out");
        }
    }

    fn stop_serving_at(&self) -> Option<Now> {
        let held = self.lock.held?;
        let margin = self.cx.settings.lock_margin?;
        Some(held.expiry.saturating_sub(margin))
    }

    pub(crate) fn renew_lock(&mut self) {
        if let Some(HeldLock { token, .. }) = self.lock.held
            && self.is_leader()
            && self.cx.now >= self.lock.renew_at
        {
            self.lock.renew_at = self.cx.now + self.cx.settings.lock_ttl / 3;
            self.call_lock_service(LockRequest::Renew { token });
        }
    }

    pub(crate) fn lock_timer(&self) -> Option<Now> {
        let must_renew = self.lock.held.is_some() && self.is_leader();
        let renew_at = must_renew.then_some(self.lock.renew_at);
        [self.stop_serving_at(), renew_at].into_iter().flatten().min()
    }

    /// The `lease` field in `/status`.
    pub(crate) fn lock_status(&self) -> Option<Value> {
        if self.cx.settings.election != Election::Lease {
            return None;
        }

        let token = self.lock.held.map(|held| held.token);
        let expiry = self.lock.held.map_or(Now::ZERO, |held| held.expiry);
        let left = expiry.saturating_sub(self.cx.now);
        Some(json!({ "held": token.is_some(), "token": token, "left_ms": millis(left) }))
    }
}
