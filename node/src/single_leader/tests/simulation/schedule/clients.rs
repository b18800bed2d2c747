//! Simulated clients: their requests and their retries.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::super::safety::{ClientRequest, ONCE, Violation};
use super::{CLIENT_PATIENCE, Event, LOAD, RETRIES_MAX, Schedule};
use crate::single_leader::tests::*;
use crate::state::{Change, Command, Query};
use crate::testing::simulation::WALL_CLOCK;

impl Schedule {
    pub(super) fn client(&mut self, client: u64) {
        if self.world.now() >= LOAD {
            return;
        }
        let pause = Duration::from_millis(self.world.random.random_range(1..60));
        self.world.after(pause, Event::Client(client));
        let number = self.next_request;
        let key: Arc<str> = Arc::from(["a", "b", "c"][self.world.random.random_range(0..3)]);
        let value: Arc<str> = Arc::from(number.to_string());
        let asked = match self.world.random.random_range(0..6) {
            0 | 1 => ClientRequest::Read(Query::Get { key }),
            2 => {
                let expect = self.world.random.random_range(0..number.max(1)).to_string();
                let expect = Some(Arc::from(expect));
                ClientRequest::Write(Command::CompareAndSet { key, expect, value }.into())
            }
            3 => {
                let command = Command::Increment { key: format!("{ONCE}{number}").into(), by: 1 };
                ClientRequest::Write(Change { command, key: Some(value) })
            }
            _ if self.statements => {
                let statement = match number % 5 {
                    0 => {
                        format!("set stamp = now() where now() < {}", WALL_CLOCK + number * 40_000)
                    }
                    1 => "set dice = rand()".to_string(),
                    2 => "set name = uuid()".to_string(),
                    3 => "set time = now()".to_string(),
                    _ => "counter hits".to_string(),
                };
                let command = Command::Statement(statement.parse().expect("it is a statement"));
                ClientRequest::Write(Change { command, key: Some(value) })
            }
            _ => ClientRequest::Write(Command::Put { key, value }.into()),
        };
        let asked = match asked {
            ClientRequest::Read(query) if self.parameters.reads_anywhere => {
                self.read_anywhere(query)
            }
            asked => asked,
        };
        self.ask(asked, 0);
    }

    /// Turns a read into a bounded or a session read.
    fn read_anywhere(&mut self, query: Query) -> ClientRequest {
        if self.world.random.random_range(0..2) == 0 {
            let bound = [60, 120, 400][self.world.random.random_range(0..3)];
            return ClientRequest::Bounded(query, Duration::from_millis(bound));
        }
        let count = self.safety.acknowledged.len();
        let number = self.world.random.random_range(0..count.max(1));
        match self.safety.acknowledged_entry(number) {
            Some(id) => ClientRequest::After(query, id),
            None => ClientRequest::Read(query),
        }
    }

    pub(super) fn ask(&mut self, asked: ClientRequest, retries: u32) {
        let to = self.world.any_node();
        let id = self.next_request;
        self.next_request += 1;
        if self.core(to).is_none() {
            self.try_again(asked, retries);
            return;
        }
        let request = match &asked {
            ClientRequest::Write(change) => Request::Write(change.clone()),
            ClientRequest::Read(query) => Request::Read(query.clone()),
            ClientRequest::Bounded(query, bound) => {
                // The node's clock may be slow, so the bound is shortened by the drift.
                let drift = 1.0 - f64::from(self.parameters.drift) / 100.0;
                let max_staleness_ms = bound.mul_f64(drift).as_millis() as u64;
                Request::ReadBounded { query: query.clone(), max_staleness_ms }
            }
            ClientRequest::After(query, after) => {
                Request::ReadAfter { query: query.clone(), after: *after }
            }
        };
        if retries == 0 {
            // Some clients retry without waiting for the response.
            let hasty = asked.clone();
            if self.world.random.random_range(0..4) == 0 {
                self.try_again(hasty, retries);
            }
        }
        let operation = self.safety.begin(asked, retries, self.world.now());
        self.open.insert(id, (operation, to));
        self.world.request(to, id, request, CLIENT_PATIENCE);
    }

    /// Only writes with an idempotency key are retried.
    fn try_again(&mut self, asked: ClientRequest, retries: u32) {
        if retries < RETRIES_MAX
            && matches!(&asked, ClientRequest::Write(Change { key: Some(_), .. }))
        {
            let pause = Duration::from_millis(self.world.random.random_range(1..300));
            self.world.after(pause, Event::Ask(asked, retries + 1));
        }
    }

    pub(super) fn answer(&mut self, id: u64, outcome: Outcome) -> Result<(), Violation> {
        let Some((operation, node)) = self.open.remove(&id) else { return Ok(()) };
        self.lock_answer(node, &operation, &outcome)?;
        match outcome {
            Outcome::Answered(_) => unreachable!("a single leader names its source"),
            Outcome::Done { answer, source } => {
                self.world
                    .note(|| format!("{node} answers {:?} {}", operation.request, source.index));
                let anywhere = matches!(
                    operation.request,
                    ClientRequest::Bounded(..) | ClientRequest::After(..)
                );
                self.read_at_followers +=
                    usize::from(anywhere && source.role == RoleName::Follower);
                self.safety.answered(self.world.now(), &operation, source.index, &answer)
            }
            Outcome::Failed(failure) => {
                self.safety.failed(&operation, failure.definite);
                if !failure.definite {
                    self.try_again(operation.request, operation.retries);
                }
                Ok(())
            }
        }
    }
}
