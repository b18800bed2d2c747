//! Simulated clients that acquire, renew and release locks.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::super::safety::{ClientRequest, Operation, Violation};
use super::{Event, LOAD, Schedule};
use crate::single_leader::tests::*;
use crate::state::{Answer, Change, Command, LockAction, LockCommand};

const LOCK_CLIENTS: u64 = 4;

impl Schedule {
    pub(in super::super) fn with_lock_clients(mut self) -> Self {
        for client in 0..LOCK_CLIENTS {
            self.world.after(Duration::from_millis(500 + client), Event::LockClient(client));
        }
        self
    }

    pub(super) fn lock_client(&mut self, client: u64) {
        if self.world.now() >= LOAD {
            return;
        }
        let pause = Duration::from_millis(self.world.random.random_range(1..120));
        self.world.after(pause, Event::LockClient(client));
        let name: Arc<str> = Arc::from(["k", "l"][self.world.random.random_range(0..2)]);
        let holder: Arc<str> = Arc::from(format!("c{client}"));
        let known = self.tokens.get(&(Arc::clone(&name), Arc::clone(&holder))).copied();
        let command = match (known, self.world.random.random_range(0..6)) {
            (Some(token), 0..3) => LockCommand::Renew { name, holder, token },
            (Some(token), 3) => {
                self.safety.gives_up(&name, token);
                self.tokens.remove(&(Arc::clone(&name), Arc::clone(&holder)));
                LockCommand::Release { name, holder, token }
            }
            _ => {
                let ttl_ms = self.world.random.random_range(100..400);
                LockCommand::Acquire { name, holder, ttl_ms }
            }
        };
        self.ask(ClientRequest::Write(Command::Lock(command).into()), 0);
    }

    /// Passes a granted lock to the safety checker.
    pub(super) fn lock_answer(
        &mut self,
        node: NodeId,
        operation: &Operation,
        outcome: &Outcome,
    ) -> Result<(), Violation> {
        let ClientRequest::Write(Change { command: Command::Lock(command), .. }) =
            &operation.request
        else {
            return Ok(());
        };
        let Outcome::Done { answer: Answer::Lock { done: Some((act, true)), held }, .. } = outcome
        else {
            return Ok(());
        };
        let Some(view) = held.as_ref().filter(|_| *act != LockAction::Release) else {
            return Ok(());
        };
        self.world.note(|| format!("{node} grants {} {view:?}", command.name()));
        let (name, lock) = (command.name(), &view.lock);
        self.tokens.insert((Arc::clone(name), Arc::clone(&lock.holder)), lock.token);
        self.safety.granted(name, lock, operation.begun, self.world.now())
    }
}
