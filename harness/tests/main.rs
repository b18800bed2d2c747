//! Tests of the harness against real processes, files and sockets.

mod again;
mod architecture;
mod broken_stores;
mod check;
mod ci;
mod clean;
mod cluster;
mod command;
mod disk_and_clock;
mod docs;
mod etcd;
mod faketime;
mod load;
mod namespaces;
mod nemesis;
mod network;
mod power_cut;
mod replay;
mod schema;
mod start;
mod stopping;
mod suites;
mod targets;
mod terminal;
