//! The parts that phases, loads and observers share. Nothing here imports any of those.

pub(crate) mod adds;
pub(crate) mod clients;
pub(crate) mod context;
pub(crate) mod crash_lines;
pub(crate) mod demands;
pub(crate) mod direct_client;
pub(crate) mod fixed_ports;
pub(crate) mod history;
pub(crate) mod injection;
pub(crate) mod interrupt;
pub(crate) mod load;
pub(crate) mod nodes;
pub(crate) mod nudge;
pub(crate) mod output;
pub(crate) mod owners;
pub(crate) mod patience;
pub(crate) mod recorder;
pub(crate) mod recording;
pub(crate) mod replicas;
pub(crate) mod tolerated;
pub(crate) mod voters;
pub(crate) mod waits;
pub(crate) mod workload;
