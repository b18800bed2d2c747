//! The lock service for `election=lease`. It sits on the simulated network, never crashes, knows
//! the true time, and expires locks as early as allowed.

use std::sync::Arc;
use std::time::Duration;

use super::{Event, Schedule};
use crate::single_leader::tests::*;
use crate::state::{Answer, Command, LockCommand, State};
use crate::testing::simulation::SERVICE;

#[derive(Default)]
pub(super) struct LockService {
    state: State,
    ends: Now,
}

impl LockService {
    fn tell(&mut self, command: LockCommand) -> (bool, Option<u64>) {
        let index = self.state.applied() + 1;
        match self.state.apply(index, Command::Lock(command).into()) {
            Answer::Lock { done: Some((_, done)), held } => {
                (done, held.map(|view| view.lock.token))
            }
            other => unreachable!("a lock command is answered with a lock, not {other:?}"),
        }
    }

    fn ask(&mut self, now: Now, holder: &str, ttl: Duration, ask: LockRequest) -> LockResponse {
        let (name, holder): (Arc<str>, Arc<str>) = (Arc::from("leader"), Arc::from(holder));
        if now >= self.ends
            && let Some(renewed) = self.state.lock(&name).map(|lock| lock.renewed)
        {
            self.tell(LockCommand::Expire { name: Arc::clone(&name), renewed });
        }
        let ttl_ms = u32::try_from(ttl.as_millis()).unwrap_or(u32::MAX);
        let begins = !matches!(ask, LockRequest::Release { .. });
        let (done, token) = self.tell(match ask {
            LockRequest::Acquire => LockCommand::Acquire { name, holder, ttl_ms },
            LockRequest::Renew { token } => LockCommand::Renew { name, holder, token },
            LockRequest::Release { token } => LockCommand::Release { name, holder, token },
        });
        if done && begins {
            self.ends = now + ttl;
        }
        match token {
            Some(token) if done => LockResponse::Held { token },
            _ => LockResponse::NotHeld,
        }
    }
}

impl Schedule {
    /// The request may be lost.
    pub(super) fn ask_lock_service(&mut self, from: NodeId, number: u64, ask: LockRequest) {
        let process = self.world.process(from);
        self.world.send_own(from, SERVICE, Event::LockAsked { from, process, number, ask });
    }

    /// The service responds immediately, but the response may be lost.
    pub(super) fn lock_asked(&mut self, from: NodeId, process: u32, number: u64, ask: LockRequest) {
        let holder = format!("{from}/{process}");
        let ttl = self.world.model.settings.lock_ttl;
        let answer = self.lock_service.ask(self.world.now(), &holder, ttl, ask);

        self.world.note(|| format!("lock service: {holder} asks to {ask:?}: {answer:?}"));
        self.world.send_own(
            SERVICE,
            from,
            Event::LockAnswered { to: from, process, number, answer },
        );
    }
}
