//! Tests for the protocol. `node/internals.md` says what each kind of test shows.
//!
//! They all import this module with a glob.

mod model_check;
mod raft_rs;
mod scenarios;
mod simulation;

use std::sync::Arc;

use super::action::{Action, Event as Report};
use super::context::Context;
use super::disk_identity::DiskIdentity;
use super::election::Candidate;
use super::hard_state::*;
use super::log::*;
use super::message::*;
use super::status::Counters;
use super::{Core, Role, backpressure, validate};
use crate::replica::{Input, LockRequest, LockResponse};
use crate::request::*;
use crate::settings::{Bug, Bugs, Settings};
use crate::state::State;
use crate::storage::wal::Token;
use crate::types::*;

/// A shortcut for tests, which access the context constantly.
impl std::ops::Deref for Core {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.cx
    }
}

impl std::ops::DerefMut for Core {
    fn deref_mut(&mut self) -> &mut Context {
        &mut self.cx
    }
}

impl Core {
    /// The fields of `/status`.
    fn view(&self) -> serde_json::Value {
        self.status(0).fields
    }
}

fn frame(from: NodeId, message: Message) -> Input {
    Input::Frame { from, payload: crate::codec::encode(&message) }
}
