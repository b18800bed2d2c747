//! The harness's mutation test, which checks that the harness fails broken stores and doesn't blame
//! correct ones.
//!
//! One small [`store`] has *flaws*, which must not pass, and harmless *variants*, which must not
//! fail. For example, with the flaw `never-syncs`, a power failure loses acknowledged writes, and
//! the harness must notice. With the variant `slow-start`, a killed node takes 12 s to come back,
//! and the harness must not call that a bug.
//!
//! We generate the matrix [`cells`] from the registries: every workload and replication model
//! against every flaw, and every fault against every variant. [`runner`] runs the cells with real
//! processes, and `tests/in_memory.rs` runs the cells that need no processes.

pub mod cells;
pub mod runner;
pub mod store;
