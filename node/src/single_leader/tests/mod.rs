//! The test programs of the protocol. `docs/store.md` says what each of them shows.

mod model_check;
mod raft_rs;
mod scenarios;
mod simulation;
