//! The tests of faults that need real processes, but no store.

mod effects;
