//! The mutation test of the harness.
//!
//! One small [`store`] has *flaws*, which must not pass, and harmless *variants*, which must not fail. The
//! [`cells`] of the matrix are generated from the registries: every workload and replication model against
//! every flaw, and every fault against every variant. [`runner`] runs them with real processes, and
//! `tests/in_memory.rs` runs those that need none.

pub mod cells;
pub mod runner;
pub mod store;
