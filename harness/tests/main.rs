//! Tests the harness against real processes, files and sockets.
//!
//! A typical test gives a small store one flaw, runs `splitbrain` on it, and checks the exit code
//! and the report. For example, a store that drops writes after a restart must fail, with "lost" in
//! the report. Start with `Toy` in `broken_stores.rs`, which many of the other tests build on.

#[macro_use]
mod machine;
mod program;

mod alongside;
mod applications;
mod architecture;
mod audit;
mod blame;
mod broken_stores;
mod by_hand;
mod bypass;
mod changes;
mod check;
mod ci;
mod ci_steps;
mod clean;
mod clocks;
mod cluster;
mod command;
mod compose;
mod convergence;
mod crash_images;
mod crashes;
mod descriptions;
mod docs;
mod etcd;
mod explore;
mod faults;
mod file_layer;
mod groups;
mod http;
mod installer;
mod isolation;
mod key_reference;
mod known_bugs;
mod layers;
mod limits;
mod listings;
mod load;
mod missed_steps;
mod network;
mod no_harm;
mod outside_systems;
mod own_files;
mod own_workload;
mod probes;
mod quoted_text;
mod readme;
mod replay;
mod rerun;
mod restricted;
mod routing;
mod safe_stops;
mod same_result;
mod schema;
mod search;
mod secrets;
mod shared_machine;
mod stalls;
mod standard;
mod start;
mod stopping;
mod stored;
mod suites;
mod surroundings;
mod targets;
mod terminal;
mod topology;
mod traced;
mod triggers;
mod typed_input;
mod untrusted_input;
mod user_checks;
mod user_commands;
mod value_sizes;
