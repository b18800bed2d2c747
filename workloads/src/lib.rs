//! The workloads that generate histories, the readers of other tools' histories, and their judge.
//!
//! The crate has no processes, sockets, clock or async code. The modules from [`checker`] to [`operation`] are
//! those of the crate `consistency-checker`. Each module imports only those below it:
//!
//! | module | contents |
//! |---|---|
//! | [`judge`] | the entry point from a history to its verdict |
//! | [`workload`] | generators of operations |
//! | [`import`] | readers for the history formats of other tools |
//! | [`checker`] | the checking algorithms, and which of them apply to each kind of history |
//! | [`model`] | sequential specifications |
//! | [`verdict`] | verdicts and anomalies |
//! | [`history`] | histories, their file format, and consistency levels |
//! | [`operation`] | requests and replies |
//! | [`seed`] | reproducible random streams |
//!
//! ```
//! use splitbrain_workloads::history::jsonl;
//! use splitbrain_workloads::judge::{Options, judge};
//! use splitbrain_workloads::verdict::{AnomalyKind, Verdict};
//!
//! let file = r#"{"history":1,"workload":"register","nodes":3}
//! {"seq":0,"us":1000,"client":1,"node":"n1","invoke":{"write":{"key":"x","value":1}}}
//! {"seq":1,"us":2000,"client":1,"ok":"written"}
//! {"seq":2,"us":3000,"client":1,"node":"n1","invoke":{"write":{"key":"x","value":2}}}
//! {"seq":3,"us":4000,"client":1,"ok":"written"}
//! {"seq":4,"us":9000,"client":2,"node":"n2","invoke":{"read":{"key":"x"}}}
//! {"seq":5,"us":9500,"client":2,"ok":{"read":1}}
//! {"end":{"events":6}}
//! "#;
//! let mut history = jsonl::read(file.as_bytes())?;
//!
//! // The read returned a value that was overwritten before the read began.
//! let assessment = judge(&history, Options::default());
//! assert_eq!(assessment.verdict, Verdict::Fail);
//! assert_eq!(assessment.judgements[0].anomalies[0].kind, AnomalyKind::StaleRead);
//!
//! // That is allowed if the store only promises reads that are at most 5 ms old.
//! history.header.consistency = Some("bounded-staleness=5ms".parse()?);
//! assert_eq!(judge(&history, Options::default()).judgements[0].verdict, Verdict::Pass);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod import;
pub mod judge;
#[cfg(test)]
mod long_tests;
pub mod seed;
#[cfg(test)]
#[path = "../consistency-checker/src/checker/testing/mod.rs"]
#[expect(dead_code, unused_imports, reason = "these tests use only a part")]
mod testing;
#[cfg(test)]
mod tests;
pub mod workload;

pub use consistency_checker::{checker, history, model, operation, verdict};
