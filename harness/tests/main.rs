//! Tests the harness against real processes, files and sockets. Each folder has one subject.
//!
//! A typical test gives a small store one flaw, runs `splitbrain` on it, and checks the exit code
//! and the findings. For example, a store that drops writes after a restart must fail for a
//! `lost-write`. Start with `verdicts/audit.rs`, and with `Toy` in `support/toy.rs`, which many tests
//! build on. `programs/` has the stores, drivers and other programs that the tests start.

#[macro_use]
mod support;

mod campaigns;
mod cli;
mod faults;
mod file_layer;
mod hosts;
mod input;
mod network;
mod repository;
mod safety;
mod stored;
mod targets;
mod verdicts;
mod workloads;
