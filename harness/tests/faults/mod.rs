//! Tests the faults that need a real store or the whole program. The tests of each fault's evidence are
//! in `harness/faults/tests/`.

mod applications;
mod causes;
mod clocks;
mod disk;
mod lasting_changes;
mod missed_steps;
mod overlaps;
mod stalls;
mod triggers;
mod user_commands;
