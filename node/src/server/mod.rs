//! The process around a replica: its arguments, its event loop, its clocks and its HTTP API.

mod api;
mod args;
mod clock;
mod identity;
mod lock_service;
mod recording;
mod runtime;

pub use args::{NodeArgs, run};
