//! Records calls from concurrent clients in a test, and checks that they are consistent.
//!
//! This crate makes Splitbrain's checkers available for clusters that run inside one process.
//! Checks need no runtime, clock or global state, so they work in parallel tests and under
//! simulators such as turmoil.
//!
//! 1. Give each client its own [`Recorder`] clone, and wrap each call in [`Recorder::invoke`].
//! 2. Pass the recorder to [`check`], with a [`Level`] or your own [`Model`].
//! 3. Call [`Report::assert_ok`].
//!
//! # Registers, lists and transactions
//!
//! Record a [`Request`] and its [`Response`]. Write each value only once, so that a read identifies
//! its write; most levels can't be decided otherwise.
//!
//! ```
//! use consistency_checker::{Level, Recorder, Request, Response, Verdict, check};
//!
//! let recorder = Recorder::new();
//! recorder.invoke(1, Request::write("x", 1)).ok(Response::Done);
//! recorder.invoke(1, Request::write("x", 2)).ok(Response::Done);
//!
//! // A call that is dropped, as by a timeout, may take effect at any later time or never.
//! drop(recorder.invoke(2, Request::write("x", 3)));
//!
//! // This read returns a value that was overwritten before it began.
//! recorder.invoke(3, Request::read("x")).ok(Response::Value(Some(1)));
//!
//! check(&Level::SEQUENTIAL, &recorder).assert_ok();
//!
//! let report = check(&Level::LINEARIZABLE, &recorder);
//! assert_eq!(report.verdict(), Verdict::Fail);
//! assert!(report.to_string().contains("stale-read"));
//! ```
//!
//! # Your own model
//!
//! You can also check calls for linearizability against your own [`Model`]; its documentation has
//! an example. Use [`NondeterministicModel`] if a call can lead to several states.
//!
//! # Reading the source
//!
//! Start with `check/mod.rs`, the entry point for every history, and `check/table.rs`.

// The hidden modules' docs are meant for people reading the source.
#![allow(rustdoc::private_intra_doc_links)]
// Some helpers are only used by the second checker.
#![cfg_attr(not(feature = "recheck"), allow(dead_code))]

mod api;

// The `splitbrain` command uses these modules. They are not part of the stable API.
#[doc(hidden)]
pub mod check;
#[doc(hidden)]
pub mod final_state;
#[doc(hidden)]
pub mod linearizable;
#[doc(hidden)]
pub mod listings;
#[cfg(feature = "recheck")]
#[doc(hidden)]
pub mod recheck;
#[doc(hidden)]
pub mod search;
#[doc(hidden)]
pub mod support;
#[doc(hidden)]
pub mod transactions;
#[doc(hidden)]
pub mod types;

pub use api::{
    Invocation, Model, NondeterministicModel, Recorder, Report, Request, Response, Specification,
    check, check_while,
};
pub use splitbrain_history::level::Level;
pub use splitbrain_history::verdict::{AnomalyKind, Verdict};
